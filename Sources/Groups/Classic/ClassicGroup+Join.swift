// JoinGroup in a classic group: for new, known and static members (KIP-345), in each state of the group. A new dynamic member
// first gets a member id, and joins with it (KIP-394).

import Basics
import Bytes
package import Coordination
package import WireProtocol

extension JoinGroupResponse {
    /// A response with an error.
    package static func error(_ memberId: String, _ code: ErrorCode) -> JoinGroupResponse {
        JoinGroupResponse {
            $0.memberId = memberId
            $0.errorCode = code
            $0.protocolName = nil
        }
    }
}

extension ClassicGroup {
    /// The first version in which a new member gets MEMBER_ID_REQUIRED with its id, and joins with it.
    static let firstVersionRequiringMemberId: Int16 = 4
    /// The first version in which the response can tell the leader to skip the assignment (KIP-814).
    private static let firstVersionWithSkipAssignment: Int16 = 9

    /// Decides a JoinGroup request. The response may come much later.
    package mutating func join(
        _ request: JoinGroupRequest, _ client: GroupClient, _ token: ReplyToken<JoinGroupResponse>, _ context: GroupContext,
        _ result: inout GroupResult
    ) {
        let memberId = request.memberId
        if !accepts(memberId, context) {
            remove(memberId)
            return result.answer(token, .error("", .groupMaxSizeReached))
        }
        guard supports(request.protocolType, request.protocols) else {
            return result.answer(token, .error(memberId, .inconsistentGroupProtocol))
        }
        if memberId.isEmpty {
            joinNew(request, client, token, context, &result)
        } else if pendingMembers.contains(memberId), request.groupInstanceId == nil {
            add(request, memberId, client, token, context, &result)
        } else {
            rejoin(request, client, token, context, &result)
        }
    }

    /// Whether the group has room.
    private func accepts(_ memberId: String, _ context: GroupContext) -> Bool {
        let max = context.settings.sizeMax
        if memberId.isEmpty, pendingMembers.count >= ClassicGroup.pendingMax { return false }
        switch state {
        case .empty: return true
        case .preparingRebalance: return members[memberId]?.joining != nil || joiningCount < max
        case .completingRebalance, .stable: return members[memberId] != nil || members.count < max
        }
    }

    private mutating func joinNew(
        _ request: JoinGroupRequest, _ client: GroupClient, _ token: ReplyToken<JoinGroupResponse>, _ context: GroupContext,
        _ result: inout GroupResult
    ) {
        let memberId = "\(request.groupInstanceId ?? client.id)-\(client.newMemberId.hexadecimal)"
        if let instance = request.groupInstanceId {
            guard let old = staticMembers[instance].flatMap({ members[$0] }) else {
                return add(request, memberId, client, token, context, &result)
            }
            return replaceStaticMember(old, memberId, request, client, token, context, &result)
        }
        guard client.version >= ClassicGroup.firstVersionRequiringMemberId else {
            return add(request, memberId, client, token, context, &result)
        }
        pendingMembers.insert(memberId)
        expectHeartbeat(memberId, within: .milliseconds(Int64(request.sessionTimeoutMs)), context.moment)
        result.answer(token, .error(memberId, .memberIdRequired))
    }

    private mutating func add(
        _ request: JoinGroupRequest, _ memberId: String, _ client: GroupClient, _ token: ReplyToken<JoinGroupResponse>,
        _ context: GroupContext, _ result: inout GroupResult
    ) {
        var member = ClassicMember(request, id: memberId, client: client, order: newOrder())
        member.joining = (token, client.version)
        if state == .preparingRebalance, previousState == .empty { hasNewMember = true }
        if members.isEmpty { protocolType = request.protocolType }
        insert(member)
        recordJoin(of: member, request.reason, context.moment)
        // The member has no generation yet, so it cannot send heartbeats. If its client gives up, it joins again as another
        // member.
        expectHeartbeat(memberId, within: ClassicGroup.newMemberTimeout, context.moment)
        rebalanceOrCompleteJoin(context, &result)
    }

    private mutating func rejoin(
        _ request: JoinGroupRequest, _ client: GroupClient, _ token: ReplyToken<JoinGroupResponse>, _ context: GroupContext,
        _ result: inout GroupResult
    ) {
        let memberId = request.memberId
        if let error = memberError(memberId, instance: request.groupInstanceId) {
            return result.answer(token, .error(memberId, error))
        }
        history.recordHeartbeat(memberId, context.moment)
        let isUnchanged = members[memberId].map { request.matches($0) } ?? false
        switch state {
        case .preparingRebalance: break
        // The member has probably lost the response with the generation.
        case .completingRebalance where isUnchanged:
            return result.answer(token, joined(memberId, asLeader: leader == memberId))
        case .stable where isUnchanged && leader != memberId:
            return result.answer(token, joined(memberId, asLeader: false))
        case .completingRebalance, .stable: break
        case .empty: return result.answer(token, .error(memberId, .unknownMemberId))
        }
        recordChange(of: memberId, request, context.moment)
        update(memberId, from: request)
        wait(memberId, token, client, &result)
        rebalanceOrCompleteJoin(context, &result)
    }

    /// Parks the member's JoinGroup. An earlier one that is still parked gets an error.
    private mutating func wait(
        _ memberId: String, _ token: ReplyToken<JoinGroupResponse>, _ client: GroupClient, _ result: inout GroupResult
    ) {
        if let earlier = members[memberId]?.joining {
            result.answer(earlier.token, .error(memberId, .rebalanceInProgress))
        }
        update(memberId) { $0.joining = (token, client.version) }
    }

    // MARK: Static members

    /// Replaces a static member that has restarted and has no member id. The old member id is fenced.
    private mutating func replaceStaticMember(
        _ old: ClassicMember, _ memberId: String, _ request: JoinGroupRequest, _ client: GroupClient,
        _ token: ReplyToken<JoinGroupResponse>, _ context: GroupContext, _ result: inout GroupResult
    ) {
        let formerLeader = leader
        if let joining = old.joining {
            result.answer(joining.token, .error(old.id, .fencedInstanceId))
        }
        if let syncing = old.syncing {
            result.answer(syncing, SyncGroupResponse { $0.errorCode = .fencedInstanceId })
        }
        var new = old
        new.id = memberId
        new.joining = nil
        new.syncing = nil
        let wasToSync = pendingSync.contains(old.id)
        replace(old, with: new)
        history.recordHeartbeat(memberId, context.moment)
        history.record(.memberJoined, member: memberId, "it replaces the static member \(old.id)", context.moment)
        if wasToSync { pendingSync.insert(memberId) }
        expectHeartbeat(memberId, context.moment)
        update(memberId, from: request)
        switch state {
        case .stable where electedProtocol() == protocolName:
            keepGeneration(memberId, formerLeader, client, token, &result)
        case .stable, .completingRebalance:
            wait(memberId, token, client, &result)
            prepareRebalance(context, &result)
        case .preparingRebalance, .empty:
            wait(memberId, token, client, &result)
            completeJoinIfAll(context, &result)
        }
    }

    /// Responds without a rebalance: the member keeps the assignment of its former incarnation.
    private mutating func keepGeneration(
        _ memberId: String, _ formerLeader: String?, _ client: GroupClient, _ token: ReplyToken<JoinGroupResponse>,
        _ result: inout GroupResult
    ) {
        emit(members.mapValues(\.assignment), &result)
        var response = joined(memberId, asLeader: false)
        if client.version >= ClassicGroup.firstVersionWithSkipAssignment {
            if leader == memberId {
                response = joined(memberId, asLeader: true)
                response.skipAssignment = true
            }
        } else {
            // An old client assigns partitions whenever the response says that it leads. So the response has the old member id as
            // the leader.
            response.leader = formerLeader ?? ""
        }
        result.answer(token, response)
    }

    // MARK: Responses

    /// The response with the present generation for this member.
    func joined(_ memberId: String, asLeader: Bool) -> JoinGroupResponse {
        JoinGroupResponse {
            $0.memberId = memberId
            $0.generationId = generation
            $0.protocolType = protocolType
            $0.protocolName = protocolName
            $0.leader = leader ?? ""
            guard asLeader else { return }
            $0.members = sortedMembers.map { member in
                JoinGroupResponse.JoinGroupResponseMember {
                    $0.memberId = member.id
                    $0.groupInstanceId = member.instanceId
                    $0.metadata = member.metadata(protocolName)
                }
            }
        }
    }
}

extension Uuid {
    /// The text form of RFC 9562: five groups of hexadecimal digits.
    fileprivate var hexadecimal: String {
        let digits = Array("0123456789abcdef".utf8)
        var text: [UInt8] = []
        for index in 0..<32 {
            if index == 8 || index == 12 || index == 16 || index == 20 { text.append(UInt8(ascii: "-")) }
            let word = index < 16 ? high : low
            text.append(digits[Int(word >> UInt64(60 - 4 * (index % 16)) & 15)])
        }
        return String(decoding: text, as: UTF8.self)
    }
}
