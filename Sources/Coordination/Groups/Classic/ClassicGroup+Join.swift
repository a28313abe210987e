// JoinGroup in a classic group: for new, known and static members (KIP-345), in each state of the group. A new dynamic
// member first gets a member ID, and joins with it (KIP-394).
//
// A request is parked when its reply token is saved so that the response can be sent later. A pending member has
// received its ID but has not joined with it yet. `result` collects responses and `__consumer_offsets` records.

import Basics
import Bytes
package import CoordinatorKit
package import KafkaProtocol

extension JoinGroupResponse {
    /// A response with an error.
    package static func error(_ memberId: String, code: ErrorCode) -> JoinGroupResponse {
        JoinGroupResponse {
            $0.memberId = memberId
            $0.errorCode = code
            $0.protocolName = nil
        }
    }
}

extension ClassicGroup {
    /// The first version in which a new member gets MEMBER_ID_REQUIRED with its ID, and joins with it.
    static let firstVersionRequiringMemberId: Int16 = 4
    /// The first version in which the response can tell the leader to skip the assignment (KIP-814).
    private static let firstVersionWithSkipAssignment: Int16 = 9

    /// Handles a JoinGroup request. The response may be deferred until the join phase ends.
    package mutating func join(
        _ request: JoinGroupRequest, client: GroupClient, token: ReplyToken<JoinGroupResponse>, context: GroupContext,
        result: inout GroupResult
    ) {
        let memberId = request.memberId
        if !accepts(memberId, context: context) {
            remove(memberId)
            return result.respond(token, reply: .error("", code: .groupMaxSizeReached))
        }
        guard supports(request.protocolType, protocols: request.protocols) else {
            return result.respond(token, reply: .error(memberId, code: .inconsistentGroupProtocol))
        }
        if memberId.isEmpty {
            joinNew(request, client: client, token: token, context: context, result: &result)
        } else if pendingMembers.contains(memberId), request.groupInstanceId == nil {
            add(request, memberId: memberId, client: client, token: token, context: context, result: &result)
        } else {
            rejoin(request, client: client, token: token, context: context, result: &result)
        }
    }

    /// Whether the group's size limits admit this member.
    private func accepts(_ memberId: String, context: GroupContext) -> Bool {
        let max = context.settings.maxSize
        if memberId.isEmpty, pendingMembers.count >= ClassicGroup.maxPending { return false }
        switch state {
        case .empty: return true
        case .preparingRebalance: return members[memberId]?.parkedJoin != nil || joiningCount < max
        case .completingRebalance, .stable: return members[memberId] != nil || members.count < max
        }
    }

    private mutating func joinNew(
        _ request: JoinGroupRequest, client: GroupClient, token: ReplyToken<JoinGroupResponse>, context: GroupContext,
        result: inout GroupResult
    ) {
        let memberId = "\(request.groupInstanceId ?? client.id)-\(client.newMemberId.hexadecimal)"
        if let instance = request.groupInstanceId {
            guard let old = staticMembers[instance].flatMap({ members[$0] }) else {
                return add(request, memberId: memberId, client: client, token: token, context: context, result: &result)
            }
            return replaceStaticMember(
                old, memberId: memberId, request: request, client: client, token: token, context: context,
                result: &result)
        }
        guard client.version >= ClassicGroup.firstVersionRequiringMemberId else {
            return add(request, memberId: memberId, client: client, token: token, context: context, result: &result)
        }
        pendingMembers.insert(memberId)
        restartSessionTimer(memberId, within: .milliseconds(Int64(request.sessionTimeoutMs)), moment: context.moment)
        result.respond(token, reply: .error(memberId, code: .memberIdRequired))
    }

    private mutating func add(
        _ request: JoinGroupRequest, memberId: String, client: GroupClient, token: ReplyToken<JoinGroupResponse>,
        context: GroupContext, result: inout GroupResult
    ) {
        var member = ClassicMember(request, id: memberId, client: client, joinOrder: newOrder())
        member.parkedJoin = (token, client.version)
        if state == .preparingRebalance, previousState == .empty { hasNewMember = true }
        if members.isEmpty { protocolType = request.protocolType }
        insert(member)
        recordJoin(of: member, reason: request.reason, moment: context.moment)
        // The member has no generation yet, so it cannot send heartbeats. If its client gives up, it rejoins as another
        // member.
        restartSessionTimer(memberId, within: ClassicGroup.newMemberTimeout, moment: context.moment)
        rebalanceOrCompleteJoin(context, result: &result)
    }

    private mutating func rejoin(
        _ request: JoinGroupRequest, client: GroupClient, token: ReplyToken<JoinGroupResponse>, context: GroupContext,
        result: inout GroupResult
    ) {
        let memberId = request.memberId
        if let error = memberError(memberId, instance: request.groupInstanceId) {
            return result.respond(token, reply: .error(memberId, code: error))
        }
        history.recordHeartbeat(memberId, moment: context.moment)
        let isUnchanged = members[memberId].map { request.matches($0) } ?? false
        switch state {
        case .preparingRebalance: break
        // The member probably missed the JoinGroup response for this generation.
        case .completingRebalance where isUnchanged:
            return result.respond(token, reply: joinResponse(memberId, asLeader: leader == memberId))
        case .stable where isUnchanged && leader != memberId:
            return result.respond(token, reply: joinResponse(memberId, asLeader: false))
        case .completingRebalance, .stable: break
        case .empty: return result.respond(token, reply: .error(memberId, code: .unknownMemberId))
        }
        recordSubscriptionChange(of: memberId, request: request, moment: context.moment)
        update(memberId, from: request)
        parkJoin(memberId, token: token, client: client, result: &result)
        rebalanceOrCompleteJoin(context, result: &result)
    }

    /// Parks the member's JoinGroup. An earlier one that is still parked gets an error.
    private mutating func parkJoin(
        _ memberId: String, token: ReplyToken<JoinGroupResponse>, client: GroupClient, result: inout GroupResult
    ) {
        if let earlier = members[memberId]?.parkedJoin {
            result.respond(earlier.token, reply: .error(memberId, code: .rebalanceInProgress))
        }
        update(memberId) { $0.parkedJoin = (token, client.version) }
    }

    // MARK: Static members

    /// Replaces a static member that has restarted and has no member ID. The old member ID is fenced.
    private mutating func replaceStaticMember(
        _ old: ClassicMember, memberId: String, request: JoinGroupRequest, client: GroupClient,
        token: ReplyToken<JoinGroupResponse>, context: GroupContext, result: inout GroupResult
    ) {
        let formerLeader = leader
        if let joining = old.parkedJoin {
            result.respond(joining.token, reply: .error(old.id, code: .fencedInstanceId))
        }
        if let syncing = old.parkedSync {
            result.respond(syncing, reply: SyncGroupResponse { $0.errorCode = .fencedInstanceId })
        }
        var new = old
        new.id = memberId
        new.parkedJoin = nil
        new.parkedSync = nil
        let wasPendingSync = pendingSync.contains(old.id)
        replace(old, with: new)
        history.recordHeartbeat(memberId, moment: context.moment)
        history.record(
            .memberJoined, member: memberId, reason: "it replaced static member \(old.id)", moment: context.moment)
        if wasPendingSync { pendingSync.insert(memberId) }
        restartSessionTimer(memberId, moment: context.moment)
        update(memberId, from: request)
        switch state {
        case .stable where electedProtocol() == protocolName:
            keepGeneration(memberId, formerLeader: formerLeader, client: client, token: token, result: &result)
        case .stable, .completingRebalance:
            parkJoin(memberId, token: token, client: client, result: &result)
            prepareRebalance(context, result: &result)
        case .preparingRebalance, .empty:
            parkJoin(memberId, token: token, client: client, result: &result)
            completeJoinIfAllJoined(context, result: &result)
        }
    }

    /// Responds without a rebalance: the member keeps the assignment of its former incarnation.
    private mutating func keepGeneration(
        _ memberId: String, formerLeader: String?, client: GroupClient, token: ReplyToken<JoinGroupResponse>,
        result: inout GroupResult
    ) {
        emit(members.mapValues(\.assignment), result: &result)
        var response = joinResponse(memberId, asLeader: false)
        if client.version >= ClassicGroup.firstVersionWithSkipAssignment {
            if leader == memberId {
                response = joinResponse(memberId, asLeader: true)
                response.skipAssignment = true
            }
        } else {
            // An older client computes an assignment whenever it is the leader. Report the previous member ID as leader
            // to prevent that.
            response.leader = formerLeader ?? ""
        }
        result.respond(token, reply: response)
    }

    // MARK: Responses

    /// Builds the member's JoinGroup response for the current generation.
    func joinResponse(_ memberId: String, asLeader: Bool) -> JoinGroupResponse {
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
