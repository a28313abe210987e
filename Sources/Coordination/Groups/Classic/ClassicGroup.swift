// A classic group: one member is the leader and assigns the partitions; the coordinator passes the assignments on. This
// file has the state of a group and its members. The protocol is in `ClassicGroup+Join`, `ClassicGroup+Rebalance` and
// `ClassicGroup+Sync`.
//
// The last record of the group has the members of a generation and their assignments. As in Kafka, the state between
// two generations is in memory only: a member whose generation is lost rejoins.

package import Basics
import Bytes
package import CoordinatorKit
package import KafkaProtocol
import Records

/// A group of the classic protocol.
package struct ClassicGroup: Sendable {
    package enum State: String, Sendable {
        case empty = "Empty"
        case preparingRebalance = "PreparingRebalance"
        case completingRebalance = "CompletingRebalance"
        case stable = "Stable"
    }

    enum Deadline: Hashable, Sendable {
        /// The session of a member, or the time for a new member to join with its ID.
        case member(String)
        /// The end of the join phase.
        case joining
        /// The end of the sync phase.
        case syncing
        /// The end of the group's pause.
        case pause
    }

    /// The longest time that the JoinGroup of a new member can be parked.
    static let newMemberTimeout: Duration = .seconds(300)
    /// The maximum number of member IDs that have been issued but not yet used to join.
    static let maxPending = 10_000

    package let id: String
    package internal(set) var state: State
    var previousState: State
    /// When the group entered its state; nil after a record of an old version.
    package internal(set) var stateSince: Timestamp?
    package internal(set) var generation: Int32 = 0 {
        didSet { precondition(generation > oldValue || oldValue == .max, "the generation of a group rises") }
    }
    /// Nil for a group that only stores offsets.
    package internal(set) var protocolType: String?
    package internal(set) var protocolName: String?
    package internal(set) var leader: String?
    package private(set) var members: [String: ClassicMember] = [:]
    /// Member IDs by instance ID.
    private(set) var staticMembers: [String: String] = [:]
    var pendingMembers: Set<String> = []
    var pendingSync: Set<String> = []
    /// The number of members with a parked JoinGroup request: `0 <= joiningCount <= members.count`.
    private(set) var joiningCount = 0 {
        didSet { precondition(joiningCount >= 0, "only a member that waits stops to wait") }
    }
    /// The number of members that support each protocol.
    private var supported: [String: Int] = [:]
    /// The topics that the members subscribe to; nil if unknown.
    package internal(set) var subscribedTopics: Set<String>?
    var deadlines = DeadlineQueue<Deadline>()
    /// The initial rebalance delay of a new group: the length of the current wait, and the time left for further ones.
    var initialDelay: (step: Duration, remaining: Duration)?
    var hasNewMember = false
    private var nextOrder: UInt64 = 0
    package internal(set) var history = GroupHistory()
    /// Whether the group's configuration pauses it, when last checked.
    var isPaused = false

    /// Creates a group without members and without a protocol.
    package init(id: String, moment: Moment) {
        self.id = id
        state = .empty
        previousState = .empty
        stateSince = moment.wallClock
    }

    /// Creates the group from its record.
    package init(id: String, value: GroupMetadataValue) {
        self.id = id
        state = value.members.isEmpty ? .empty : .stable
        previousState = state
        stateSince = value.currentStateTimestamp < 0 ? nil : Timestamp(milliseconds: value.currentStateTimestamp)
        generation = value.generation
        protocolType = value.protocolType.isEmpty ? nil : value.protocolType
        protocolName = value.protocol
        leader = value.leader
        for member in value.members {
            insert(ClassicMember(member, protocolName: value.protocol, order: newOrder()))
        }
        subscribedTopics = knownSubscriptions()
    }

    // MARK: Members

    package var isEmpty: Bool { state == .empty }
    var memberCount: Int { members.count }
    var hasAllJoined: Bool { joiningCount == members.count && pendingMembers.isEmpty }

    /// The members in the order in which they joined.
    package var sortedMembers: [ClassicMember] { members.values.sorted { $0.order < $1.order } }

    mutating func newOrder() -> UInt64 {
        nextOrder += 1
        return nextOrder
    }

    /// The longest rebalance timeout of the members.
    var rebalanceTimeout: Duration {
        .milliseconds(Int64(members.values.reduce(0) { max($0, $1.rebalanceTimeout) }))
    }

    mutating func insert(_ member: ClassicMember) {
        if let name = member.instanceId { staticMembers[name] = member.id }
        if leader == nil { leader = member.id }
        count(member.protocols, change: 1)
        if member.joining != nil { joiningCount += 1 }
        members[member.id] = member
        pendingMembers.remove(member.id)
    }

    /// Removes a member, or a member ID that was not used yet. The caller has responded to its parked requests.
    mutating func remove(_ memberId: String) {
        if let member = members.removeValue(forKey: memberId) {
            count(member.protocols, change: -1)
            if member.joining != nil { joiningCount -= 1 }
            if let name = member.instanceId, staticMembers[name] == memberId { staticMembers[name] = nil }
        }
        if leader == memberId { leader = members.values.min { $0.order < $1.order }?.id }
        pendingMembers.remove(memberId)
        pendingSync.remove(memberId)
        deadlines.set(.member(memberId), instant: nil)
        history.forget(memberId)
    }

    /// Replaces the static member `old` by `new`.
    mutating func replace(_ old: ClassicMember, with new: ClassicMember) {
        let led = leader == old.id
        remove(old.id)
        insert(new)
        if led { leader = new.id }
    }

    /// Changes a member in place.
    mutating func update(_ memberId: String, change: (inout ClassicMember) -> Void) {
        guard var member = members.removeValue(forKey: memberId) else { return }
        if member.joining != nil { joiningCount -= 1 }
        change(&member)
        if member.joining != nil { joiningCount += 1 }
        members[memberId] = member
    }

    /// Applies the protocols and timeouts of a new JoinGroup request.
    mutating func update(_ memberId: String, from request: JoinGroupRequest) {
        setProtocols(memberId, protocols: request.namedProtocols)
        update(memberId) { member in
            member.rebalanceTimeout = request.effectiveRebalanceTimeout
            member.sessionTimeout = request.sessionTimeoutMs
        }
    }

    /// Sets the protocols of a member, the preferred one first.
    mutating func setProtocols(_ memberId: String, protocols: [MemberProtocol]) {
        count(members[memberId]?.protocols ?? [], change: -1)
        count(protocols, change: 1)
        update(memberId) { $0.protocols = protocols }
    }

    private mutating func count(_ protocols: [MemberProtocol], change: Int) {
        for entry in protocols { supported.adjustCount(entry.name, change: change) }
    }

    /// Starts the session of a member: it ends after `timeout` without a heartbeat.
    mutating func expectHeartbeat(_ memberId: String, within timeout: Duration, moment: Moment) {
        deadlines.set(.member(memberId), instant: moment.now + timeout)
    }

    mutating func expectHeartbeat(_ memberId: String, moment: Moment) {
        guard let member = members[memberId] else { return }
        expectHeartbeat(memberId, within: .milliseconds(Int64(member.sessionTimeout)), moment: moment)
    }

    /// Why a request of this member is rejected; nil if it is a member.
    func memberError(_ memberId: String, instance: String?) -> ErrorCode? {
        if let instance {
            guard let known = staticMembers[instance] else { return .unknownMemberId }
            if known != memberId { return .fencedInstanceId }
        }
        return members.index(forKey: memberId) == nil ? .unknownMemberId : nil
    }

    // MARK: Protocols

    /// Whether a member with these protocols can join.
    func supports(_ type: String, protocols: [JoinGroupRequest.JoinGroupRequestProtocol]) -> Bool {
        if isEmpty { return !type.isEmpty && !protocols.isEmpty }
        // During the initial rebalance delay all members may have left.
        return protocolType == type && protocols.contains { supported[$0.name] ?? 0 == members.count }
    }

    /// The protocol with the most votes among those that all members support. The first member's preference breaks
    /// ties.
    func electedProtocol() -> String? {
        let candidates = Set(supported.filter { $0.value == members.count }.keys)
        let sorted = sortedMembers
        var votes: [String: Int] = [:]
        for member in sorted {
            if let vote = member.vote(candidates) { votes[vote, default: 0] += 1 }
        }
        let most = votes.values.max() ?? 0
        return sorted.first?.protocols.first { votes[$0.name] == most }?.name
            ?? votes.filter { $0.value == most }.keys.min()
    }

    var usesConsumerProtocol: Bool { protocolType == "consumer" }

    /// The topics that the members subscribe to (KIP-496); nil if a subscription cannot be decoded.
    func knownSubscriptions() -> Set<String>? {
        guard usesConsumerProtocol else { return nil }
        if members.isEmpty { return [] }
        guard let protocolName else { return nil }
        var topics: Set<String> = []
        for member in members.values {
            guard let subscription = ConsumerProtocol.topics(member.metadata(protocolName)) else { return nil }
            topics.formUnion(subscription)
        }
        return topics
    }

    /// Whether the group may use the offsets of `topic`. With unknown subscriptions, a group of consumers may use all.
    package func isSubscribed(to topic: String) -> Bool {
        subscribedTopics.map { $0.contains(topic) } ?? usesConsumerProtocol
    }

    // MARK: State

    mutating func enter(_ next: State, moment: Moment) {
        previousState = state
        state = next
        stateSince = moment.wallClock
    }

    /// The next time to call `tick`; nil if no timeout is pending.
    package var nextDeadline: Instant? { deadlines.earliest }

    /// Starts the sessions of all members after the group was loaded.
    package mutating func loaded(_ context: GroupContext, result: inout GroupResult) {
        if !members.isEmpty { history.recordLoadedMembers(context.moment) }
        for member in sortedMembers {
            expectHeartbeat(member.id, moment: context.moment)
            history.recordHeartbeat(member.id, moment: context.moment)
        }
        if members.count > context.settings.maxSize { prepareRebalance(context, result: &result) }
    }

    /// Handles all expired timeouts.
    package mutating func tick(_ context: GroupContext, result: inout GroupResult) {
        while let due = deadlines.popDue(context.moment.now) {
            switch due {
            case .member(let id): expire(id, context: context, result: &result)
            case .joining: handleJoinTimeout(context, result: &result)
            case .syncing: handleSyncTimeout(context, result: &result)
            case .pause: applyPause(context, result: &result)
            }
        }
    }

    // MARK: Records

    /// Writes the group with these assignments, and sets them.
    mutating func emit(_ assignments: [String: ByteSlice], result: inout GroupResult) {
        let value = value(assignments)
        for (id, assignment) in assignments { update(id) { $0.assignment = assignment } }
        result.records.append(.classicGroup(GroupMetadataKey { $0.group = id }, value))
    }

    func value(_ assignments: [String: ByteSlice]) -> GroupMetadataValue {
        GroupMetadataValue {
            $0.protocolType = protocolType ?? ""
            $0.generation = generation
            $0.protocol = protocolName
            $0.leader = leader
            $0.currentStateTimestamp = stateSince?.milliseconds ?? -1
            $0.members = sortedMembers.map { $0.record(protocolName, assignment: assignments[$0.id] ?? .empty) }
        }
    }

    /// Writes a new group before its first generation.
    func emitCreation(_ result: inout GroupResult) {
        let value = GroupMetadataValue {
            $0.protocol = nil
            $0.leader = nil
            $0.currentStateTimestamp = stateSince?.milliseconds ?? -1
        }
        result.records.append(.classicGroup(GroupMetadataKey { $0.group = id }, value))
    }
}
