// ListGroups, DescribeGroups and DeleteGroups. Lists and descriptions have the committed state only.

import Basics
import Bytes
package import Coordination
package import WireProtocol

extension GroupCoordinator {
    /// Decides a ListGroups request. The case of states and types does not matter.
    package mutating func listGroups(
        _ request: ListGroupsRequest, _ token: ReplyToken<ListGroupsResponse>, _ moment: Moment
    ) -> GroupResult {
        let states = Set(request.statesFilter.map { $0.lowercased() })
        let types = Set(request.typesFilter.map { $0.lowercased() })
        var response = ListGroupsResponse()
        for groupId in Set(groupIds).union(view.changedGroups).sorted() {
            guard let listed = listed(groupId), states.isEmpty || states.contains(listed.groupState.lowercased()),
                types.isEmpty || types.contains(listed.groupType)
            else { continue }
            response.groups.append(listed)
        }
        var result = GroupResult()
        result.isImmediate = true
        result.answer(token, response)
        return result
    }

    private func listed(_ groupId: String) -> ListGroupsResponse.ListedGroup? {
        switch committedGroup(groupId) {
        case .missing: return nil
        case .consumer(let group): return group.listed
        case .share(let group): return group.listed
        case .streams(let group): return group.listed
        case .classic(let group):
            return ListGroupsResponse.ListedGroup {
                $0.groupId = groupId
                $0.protocolType = group.protocolType ?? ""
                $0.groupState = group.state.rawValue
                $0.groupType = "classic"
            }
        }
    }

    /// Decides the part of a DescribeGroups request for one group, which must be classic.
    package mutating func describeGroup(
        _ groupId: String, _ client: GroupClient, _ token: ReplyToken<DescribeGroupsResponse.DescribedGroup>, _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        result.isImmediate = true
        var described = DescribeGroupsResponse.DescribedGroup()
        described.groupId = groupId
        let group = committedGroup(groupId)
        if case .classic(let group) = group {
            group.describe(&described)
        } else {
            described.groupState = "Dead"
            // Before version 6 an unknown group has the state Dead and no error (KIP-1043).
            if client.version >= 6 {
                described.errorCode = .groupIdNotFound
                if case .missing = group {
                    described.errorMessage = "Group \(groupId) not found."
                } else {
                    described.errorMessage = "Group \(groupId) is not a classic group."
                }
            }
        }
        result.answer(token, described)
        return result
    }

    /// Decides the part of a DeleteGroups request for one group. For a share group with states the reply has their partitions,
    /// and the caller asks again when these are deleted.
    package mutating func deleteGroup(_ groupId: String, _ token: ReplyToken<GroupDeletion>, _ moment: Moment) -> GroupResult {
        if let group = share[groupId], group.isEmpty, !group.partitions.isEmpty {
            return beginShareDeletion(groupId, nil, token, moment)
        }
        var result = GroupResult()
        let isEmpty = classic[groupId]?.isEmpty ?? consumer[groupId]?.isEmpty
        if let isEmpty = isEmpty ?? share[groupId]?.isEmpty ?? streams[groupId]?.isEmpty {
            if isEmpty { remove(groupId, &result, moment) }
            result.answer(token, .finished(isEmpty ? .none : .nonEmptyGroup))
        } else {
            result.answer(token, .finished(.groupIdNotFound))
        }
        return result
    }

    /// Writes tombstones for the group and its offsets.
    mutating func remove(_ groupId: String, _ result: inout GroupResult, _ moment: Moment) {
        for id in offsets.partitions(of: groupId) { removeOffset(groupId, id, &result, moment) }
        removeRecord(groupId, &result, moment)
    }

    /// Writes tombstones for a group without members and offsets.
    mutating func removeRecord(_ groupId: String, _ result: inout GroupResult, _ moment: Moment) {
        if consumer[groupId] != nil {
            removeEmptyConsumerGroup(groupId, &result)
        } else if share[groupId] != nil {
            removeEmptyShareGroup(groupId, &result)
        } else if streams[groupId] != nil {
            removeEmptyStreamsGroup(groupId, &result)
        } else {
            emit(.classicGroup(GroupMetadataKey { $0.group = groupId }, nil), &result, moment)
        }
        handleGroupChange(groupId)
    }
}

extension ClassicGroup {
    /// Fills the description. The metadata of members is valid only in a stable group.
    fileprivate func describe(_ described: inout DescribeGroupsResponse.DescribedGroup) {
        described.groupState = state.rawValue
        described.protocolType = protocolType ?? ""
        described.protocolData = state == .stable ? protocolName ?? "" : ""
        described.members = sortedMembers.map { member in
            DescribeGroupsResponse.DescribedGroupMember {
                $0.memberId = member.id
                $0.groupInstanceId = member.instanceId
                $0.clientId = member.clientId
                $0.clientHost = member.clientHost
                $0.memberMetadata = state == .stable ? member.metadata(protocolName) : .empty
                $0.memberAssignment = member.assignment
            }
        }
    }
}
