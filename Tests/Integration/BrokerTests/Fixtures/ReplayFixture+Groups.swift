// Recreates the group state that a recorded request needs: the sending member, another member with the same static ID,
// a rebalance in progress, committed offsets, or a coordinator on another broker.

import Bytes
import KafkaProtocol

extension ReplayFixture {
    private static let notCoordinator: Int64 = 16

    /// Creates `__consumer_offsets` and the groups.
    mutating func makeGroups(for exchange: RecordedExchange) throws {
        let groups = exchange.groups
        var replicaLists = [[Int32]](repeating: [1], count: 4)
        for (group, errors) in groups where errors.contains(Self.notCoordinator) {
            replicaLists[Self.hash(group) % replicaLists.count] = [Self.otherBrokerId]
        }
        try createTopic("__consumer_offsets", replicaLists)
        // Wait until the coordinators have loaded their logs.
        while try peer.call(ListGroupsRequest(), version: 5).errorCode == .coordinatorLoadInProgress {}
        try prepareGroupState(for: exchange)
    }

    /// Creates the group state that the request needs.
    mutating func prepareGroupState(for exchange: RecordedExchange) throws {
        switch exchange.key {
        case .joinGroup: try prepareJoin(exchange)
        case .syncGroup:
            let request = try exchange.request(SyncGroupRequest.self)
            try prepareMember(request.groupId, request.memberId, request.groupInstanceId, exchange.errors)
        case .heartbeat:
            let request = try exchange.request(HeartbeatRequest.self)
            try prepareMember(request.groupId, request.memberId, request.groupInstanceId, exchange.errors)
        case .leaveGroup: try prepareLeave(exchange)
        case .offsetCommit:
            let request = try exchange.request(OffsetCommitRequest.self)
            guard request.generationIdOrMemberEpoch >= 0 else {
                if exchange.errors.contains(25) { try join(request.groupId) }
                return
            }
            try prepareMember(request.groupId, request.memberId, request.groupInstanceId, exchange.errors)
        case .consumerGroupHeartbeat: try prepareConsumerHeartbeat(exchange)
        case .offsetFetch: try prepareOffsetFetch(exchange)
        case .offsetDelete: try prepareOffsetDelete(exchange)
        case .shareGroupHeartbeat, .shareGroupDescribe, .describeShareGroupOffsets, .alterShareGroupOffsets,
            .deleteShareGroupOffsets, .shareFetch:
            try prepareShareGroup(exchange)
        case .streamsGroupHeartbeat, .streamsGroupDescribe: try prepareStreamsGroup(exchange)
        default: try prepareAdminRequest(exchange)
        }
    }

    /// The absolute Java string hash of a group ID, from which Kafka derives the coordinator partition.
    private static func hash(_ group: String) -> Int {
        Int(group.utf16.reduce(Int32(0)) { $0 &* 31 &+ Int32($1) }.magnitude)
    }

    // MARK: Members

    /// Joins a classic member that stands in for the member ID `recorded`. The coordinator derives new member IDs from
    /// the client ID or static ID.
    private mutating func join(
        _ group: String, as recorded: String = "", instance: String? = nil, topics: [String] = [],
        protocols: [String] = ["range"]
    ) throws {
        guard activeMembers[group] == nil else { return }
        let client = recorded.utf8.count > 37 ? String(recorded.dropLast(37)) : "test"
        var request = Peer.join(group, instance: instance, sessionTimeout: 30_000)
        let subscription = ConsumerProtocolSubscription { $0.topics = topics }
        request.protocols = protocols.map { name in
            JoinGroupRequest.JoinGroupRequestProtocol {
                $0.name = name
                $0.metadata = ByteSlice([0, 0] + subscription.encoded(version: 0).array)
            }
        }
        var response = try peer.call(request, version: 9, clientId: client)
        if response.errorCode == .memberIdRequired {
            request.memberId = response.memberId
            response = try peer.call(request, version: 9, clientId: client)
        }
        guard response.errorCode == .none else { throw TestFailure("cannot join \(group): \(response.errorCode)") }
        var sync = Peer.sync(group, response.memberId, response.generationId, [response.memberId: "all"])
        sync.protocolName = response.protocolName
        guard try peer.call(sync, version: 5).errorCode == .none else { throw TestFailure("cannot sync \(group)") }
        activeMembers[group] = (response.memberId, response.generationId)
        rewriter.mapMember(recorded, as: response.memberId, in: group, response.generationId)
    }

    /// Joins a consumer protocol (KIP-848) member, which chooses its own ID.
    private mutating func joinConsumerGroup(
        _ group: String, as member: String, instance: String? = nil, rack: String? = nil, topics: [String] = [],
        matching expression: String? = nil
    ) throws {
        guard activeMembers[group] == nil else { return }
        let request = ConsumerGroupHeartbeatRequest {
            $0.groupId = group
            $0.memberId = member
            $0.instanceId = instance
            $0.rackId = rack
            $0.rebalanceTimeoutMs = 60_000
            $0.subscribedTopicNames = topics
            $0.subscribedTopicRegex = expression
            $0.topicPartitions = []
        }
        let response = try peer.call(request, version: 1)
        guard response.errorCode == .none else { throw TestFailure("cannot join \(group): \(response.errorCode)") }
        activeMembers[group] = (member, response.memberEpoch)
        rewriter.mapMember("", as: "", in: group, response.memberEpoch)
    }

    /// Starts a rebalance by adding a member, which then waits for the existing members to rejoin.
    private mutating func rebalance(_ group: String) throws {
        let newcomer = try Peer(port: broker.clientPort)
        let id = try newcomer.call(Peer.join(group, sessionTimeout: 30_000), version: 9).memberId
        newcomer.send(Peer.join(group, id, sessionTimeout: 30_000), version: 9)
        rebalancingMembers.append(newcomer)
        while try peer.describeGroup(group).groupState != "PreparingRebalance" {}
    }

    /// Depending on the recorded errors, creates the member `id`, another member with its static ID, or a member with a
    /// stale epoch.
    private mutating func prepareMember(_ group: String, _ id: String, _ instance: String?, _ errors: Set<Int64>) throws
    {
        if !errors.isDisjoint(with: [Self.notCoordinator, 24, 30]) { return }
        if errors.contains(25) { return try join(group) }
        // Consumer protocol member IDs are 16 bytes in Base64, or 22 characters.
        if errors.contains(113) || (id.utf8.count == 22 && !errors.contains(82)) {
            return try joinConsumerGroup(group, as: id, instance: instance)
        }
        if errors.contains(82) { return try join(group, instance: instance) }
        try join(group, as: id, instance: instance)
        if errors.contains(27) { try rebalance(group) }
    }

    private mutating func prepareJoin(_ exchange: RecordedExchange) throws {
        let request = try exchange.request(JoinGroupRequest.self)
        if exchange.errors.contains(23) { return try join(request.groupId) }
        if exchange.errors.contains(82) { return try join(request.groupId, instance: request.groupInstanceId) }
        guard exchange.errors == [0], !request.memberId.isEmpty else { return }
        try join(
            request.groupId, as: request.memberId, instance: request.groupInstanceId,
            protocols: request.protocols.map(\.name))
        if try exchange.response(JoinGroupResponse.self).members.count > 1 { try rebalance(request.groupId) }
    }

    private mutating func prepareLeave(_ exchange: RecordedExchange) throws {
        let request = try exchange.request(LeaveGroupRequest.self)
        if exchange.requestFrame.version < 3 {
            return try prepareMember(request.groupId, request.memberId, nil, exchange.errors)
        }
        // Create one member, even if the request lists it twice or its static ID belongs to another member.
        let results = try exchange.response(LeaveGroupResponse.self).members
        guard let existing = zip(request.members, results).first(where: { $1.errorCode != .unknownMemberId }) else {
            return
        }
        let isFenced = existing.1.errorCode == .fencedInstanceId
        try join(request.groupId, as: isFenced ? "" : existing.0.memberId, instance: existing.0.groupInstanceId)
    }

    private mutating func prepareConsumerHeartbeat(_ exchange: RecordedExchange) throws {
        let request = try exchange.request(ConsumerGroupHeartbeatRequest.self)
        if exchange.errors.contains(111) {
            try joinConsumerGroup(request.groupId, as: "another", instance: request.instanceId)
        } else if exchange.errors.contains(25) {
            try joinConsumerGroup(request.groupId, as: "another")
        } else if exchange.errors == [0], request.memberEpoch > 0 {
            let owned = (request.topicPartitions ?? []).compactMap { topics.names[$0.topicId] }
            try joinConsumerGroup(
                request.groupId, as: request.memberId, instance: request.instanceId,
                topics: request.subscribedTopicNames ?? owned, matching: request.subscribedTopicRegex)
        }
    }

    // MARK: Offsets

    /// Commits as the active member, if there is one.
    private func commit(_ group: String, _ topic: String, _ partition: Int32, _ offset: Int64) throws {
        let member = activeMembers[group] ?? ("", -1)
        let code = try peer.commit(
            group, topic, offset, generation: member.1, member: member.0, partition: partition)
        // Ignore topics that the recorded session has deleted.
        guard code == .none || code == .unknownTopicOrPartition else {
            throw TestFailure("cannot commit for \(group): \(code)")
        }
    }

    private mutating func prepareOffsetFetch(_ exchange: RecordedExchange) throws {
        let request = try exchange.request(OffsetFetchRequest.self)
        let response = try exchange.response(OffsetFetchResponse.self)
        for topic in response.topics {
            for partition in topic.partitions where partition.committedOffset >= 0 {
                try commit(request.groupId, topic.name, partition.partitionIndex, partition.committedOffset)
            }
        }
        for group in response.groups {
            if group.errorCode == .staleMemberEpoch {
                let memberId = request.groups.first { $0.groupId == group.groupId }?.memberId
                try joinConsumerGroup(group.groupId, as: memberId ?? "")
            }
            for topic in group.topics {
                let name = topics.names[topic.topicId] ?? topic.name
                for partition in topic.partitions where partition.committedOffset >= 0 {
                    try commit(group.groupId, name, partition.partitionIndex, partition.committedOffset)
                }
            }
        }
    }

    private mutating func prepareOffsetDelete(_ exchange: RecordedExchange) throws {
        let request = try exchange.request(OffsetDeleteRequest.self)
        guard exchange.errors.contains(0) else { return }
        for topic in request.topics where topics.partitions[topic.name] != nil {
            try commit(request.groupId, topic.name, 0, 1)
        }
        if exchange.errors.contains(86) { try join(request.groupId, topics: request.topics.map(\.name)) }
    }

    // MARK: Admin requests

    /// Creates the classic, empty or consumer protocol groups that an admin request describes, lists or deletes.
    private mutating func prepareAdminRequest(_ exchange: RecordedExchange) throws {
        switch exchange.key {
        case .describeGroups:
            for group in try exchange.response(DescribeGroupsResponse.self).groups where group.errorCode == .none {
                if let member = group.members.first { try join(group.groupId, instance: member.groupInstanceId) }
                if group.groupState == "Empty" { try makeEmpty(group.groupId) }
            }
        case .consumerGroupDescribe:
            for group in try exchange.response(ConsumerGroupDescribeResponse.self).groups where group.errorCode == .none
            {
                let member = group.members.first
                try joinConsumerGroup(
                    group.groupId, as: "member", instance: member?.instanceId, rack: member?.rackId,
                    topics: member?.subscribedTopicNames ?? [])
                if member == nil { try leave(group.groupId) }
            }
        case .deleteGroups:
            for group in try exchange.response(DeleteGroupsResponse.self).results {
                if group.errorCode == .nonEmptyGroup { try join(group.groupId) }
                if group.errorCode == .none { try makeEmpty(group.groupId) }
            }
        case .listGroups where try !exchange.response(ListGroupsResponse.self).groups.isEmpty:
            try makeEmpty("empty")
        default: break
        }
    }

    /// Removes the only member of a consumer protocol group.
    private mutating func leave(_ group: String) throws {
        let request = ConsumerGroupHeartbeatRequest {
            $0.groupId = group
            $0.memberId = "member"
            $0.memberEpoch = -1
        }
        _ = try peer.call(request, version: 1)
        activeMembers[group] = ("", -1)
    }

    /// Creates a group whose member has left.
    private mutating func makeEmpty(_ group: String) throws {
        guard activeMembers[group] == nil else { return }
        try join(group)
        guard let member = activeMembers[group]?.member, try peer.leave(group, member) == .none else {
            throw TestFailure("cannot leave \(group)")
        }
        activeMembers[group] = ("", -1)
    }
}

extension RecordedExchange {
    /// The APIs that need group state.
    static let groupApis: Set<ApiKey> = [
        .joinGroup, .syncGroup, .heartbeat, .leaveGroup, .offsetCommit, .offsetFetch, .offsetDelete,
        .consumerGroupHeartbeat, .describeGroups, .consumerGroupDescribe, .deleteGroups, .listGroups, .findCoordinator,
        .shareGroupHeartbeat, .shareGroupDescribe, .describeShareGroupOffsets, .alterShareGroupOffsets,
        .deleteShareGroupOffsets, .shareFetch, .streamsGroupHeartbeat, .streamsGroupDescribe,
    ]

    /// The groups named in the exchange, each with its error codes from the recorded response.
    var groups: [String: Set<Int64>] {
        var found: [String: Set<Int64>] = [:]
        fields.collectGroups { group, errors in found[group, default: []].formUnion(errors) }
        if found.isEmpty { requestFields?.collectGroups { group, _ in found[group] = errors } }
        return found
    }

    private var requestFields: FieldDump? {
        try? readRequest(ByteSlice([UInt8](requestFrame.frame)), key, requestFrame.version)
    }
}

extension FieldDump {
    fileprivate func collectGroups(_ visit: (String, Set<Int64>) -> Void) {
        for entry in entries {
            if entry.name == "groupId", case .text(let group) = entry.value { visit(group, errors) }
            guard case .array(let elements) = entry.value else { continue }
            for case .object(let inner) in elements { inner.collectGroups(visit) }
        }
    }
}
