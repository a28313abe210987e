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
        return .answering(token, response, isImmediate: true)
    }

    private func listed(_ groupId: String) -> ListGroupsResponse.ListedGroup? {
        switch committedGroup(groupId) {
        case .missing: return nil
        case .consumer(let group): return group.listed
        case .share(let group): return group.listed
        case .streams(let group): return group.listed
        case .classic(let group):
            return .init(groupId, type: "classic", protocolType: group.protocolType ?? "", state: group.state.rawValue)
        }
    }

    /// Decides the part of a DescribeGroups request for one group, which must be classic.
    package mutating func describeGroup(
        _ groupId: String, _ client: GroupClient, _ token: ReplyToken<DescribeGroupsResponse.DescribedGroup>, _ moment: Moment
    ) -> GroupResult {
        var described = DescribeGroupsResponse.DescribedGroup()
        described.groupId = groupId
        let group = committedGroup(groupId)
        if case .classic(let group) = group {
            group.describe(&described)
        } else {
            // Before version 6 an unknown group has the state Dead and no error (KIP-1043).
            if client.version >= 6 { described = group.notFound(groupId, as: "classic") }
            described.groupState = "Dead"
        }
        return .answering(token, described, isImmediate: true)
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

extension ListGroupsResponse.ListedGroup {
    /// All groups but classic ones have their type as their protocol type.
    init(_ groupId: String, type: String, protocolType: String? = nil, state: String) {
        self.init()
        (self.groupId, groupType, self.protocolType, groupState) = (groupId, type, protocolType ?? type, state)
    }
}

/// The description of a group, or why there is none.
package protocol GroupDescription: WireStruct {
    var groupId: String { get set }
    var errorCode: ErrorCode { get set }
    var errorMessage: String? { get set }
    var authorizedOperations: Int32 { get set }
}

extension DescribeGroupsResponse.DescribedGroup: GroupDescription {}
extension ConsumerGroupDescribeResponse.DescribedGroup: GroupDescription {}
extension ShareGroupDescribeResponse.DescribedGroup: GroupDescription {}
extension StreamsGroupDescribeResponse.DescribedGroup: GroupDescription {}

extension GroupDescription {
    package init(_ groupId: String, _ code: ErrorCode, _ message: String? = nil) {
        self.init()
        (self.groupId, errorCode, errorMessage) = (groupId, code, message)
    }
}

extension FormerGroup {
    /// The description for somebody who has asked for a group of another `kind`.
    func notFound<Described: GroupDescription>(_ groupId: String, as kind: String) -> Described {
        if case .missing = self { return Described(groupId, .groupIdNotFound, "Group \(groupId) not found.") }
        return Described(groupId, .groupIdNotFound, GroupError.otherKind(groupId, than: kind).message)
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
