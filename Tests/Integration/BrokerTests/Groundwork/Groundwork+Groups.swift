// Creates the groups that a single recorded request needs: with the member that sends it, with another member that has
// its static id, during a rebalance, with the offsets in the response, or with a coordinator on another broker.

import Bytes
import KafkaProtocol

extension Groundwork {
    private static let notCoordinator: Int64 = 16

    /// Creates `__consumer_offsets` and the groups.
    mutating func makeGroups(for exchange: Exchange) throws {
        let groups = exchange.groups
        var places = [[Int32]](repeating: [1], count: 4)
        for (group, errors) in groups where errors.contains(Self.notCoordinator) {
            places[Self.hash(group) % places.count] = [Self.other]
        }
        try make("__consumer_offsets", places)
        // The coordinators have loaded their logs then.
        while try peer.call(ListGroupsRequest(), version: 5).errorCode == .coordinatorLoadInProgress {}
        try bringGroups(for: exchange)
    }

    /// Creates the state of the groups that the request needs.
    mutating func bringGroups(for exchange: Exchange) throws {
        switch exchange.key {
        case .joinGroup: try beforeJoin(exchange)
        case .syncGroup:
            let request = try exchange.request(SyncGroupRequest.self)
            try beforeMember(request.groupId, request.memberId, request.groupInstanceId, exchange.errors)
        case .heartbeat:
            let request = try exchange.request(HeartbeatRequest.self)
            try beforeMember(request.groupId, request.memberId, request.groupInstanceId, exchange.errors)
        case .leaveGroup: try beforeLeave(exchange)
        case .offsetCommit:
            let request = try exchange.request(OffsetCommitRequest.self)
            guard request.generationIdOrMemberEpoch >= 0 else {
                if exchange.errors.contains(25) { try join(request.groupId) }
                return
            }
            try beforeMember(request.groupId, request.memberId, request.groupInstanceId, exchange.errors)
        case .consumerGroupHeartbeat: try beforeConsumerHeartbeat(exchange)
        case .offsetFetch: try beforeOffsetFetch(exchange)
        case .offsetDelete: try beforeOffsetDelete(exchange)
        case .shareGroupHeartbeat, .shareGroupDescribe, .describeShareGroupOffsets, .alterShareGroupOffsets,
            .deleteShareGroupOffsets, .shareFetch:
            try beforeShares(exchange)
        case .streamsGroupHeartbeat, .streamsGroupDescribe: try beforeStreams(exchange)
        default: try beforeQuestion(exchange)
        }
    }

    /// Returns the partition of a group as Kafka does, by the hash of Java strings.
    private static func hash(_ group: String) -> Int {
        Int(group.utf16.reduce(Int32(0)) { $0 &* 31 &+ Int32($1) }.magnitude)
    }

    // MARK: Members

    /// Joins a member that has the id `recorded` in the exchange. The coordinator makes new ids from the client id or
    /// static id.
    private mutating func join(
        _ group: String, as recorded: String = "", instance: String? = nil, topics: [String] = [],
        protocols: [String] = ["range"]
    ) throws {
        guard living[group] == nil else { return }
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
        living[group] = (response.memberId, response.generationId)
        rewriting.adopt(recorded, as: response.memberId, in: group, response.generationId)
    }

    /// Joins a member of the consumer protocol, which chooses its own id.
    private mutating func consume(
        _ group: String, as member: String, instance: String? = nil, rack: String? = nil, topics: [String] = [],
        matching expression: String? = nil
    ) throws {
        guard living[group] == nil else { return }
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
        living[group] = (member, response.memberEpoch)
        rewriting.adopt("", as: "", in: group, response.memberEpoch)
    }

    /// Another member joins, and waits for the present ones.
    private mutating func rebalance(_ group: String) throws {
        let newcomer = try Peer(port: broker.clientPort)
        let id = try newcomer.call(Peer.join(group, sessionTimeout: 30_000), version: 9).memberId
        newcomer.send(Peer.join(group, id, sessionTimeout: 30_000), version: 9)
        waiting.append(newcomer)
        while try peer.describeGroup(group).groupState != "PreparingRebalance" {}
    }

    /// Creates the member `id`, another member with its static id, or a member with an old epoch.
    private mutating func beforeMember(_ group: String, _ id: String, _ instance: String?, _ errors: Set<Int64>) throws
    {
        if !errors.isDisjoint(with: [Self.notCoordinator, 24, 30]) { return }
        if errors.contains(25) { return try join(group) }
        // Members of the consumer protocol have ids of 16 bytes in base 64.
        if errors.contains(113) || (id.utf8.count == 22 && !errors.contains(82)) {
            return try consume(group, as: id, instance: instance)
        }
        if errors.contains(82) { return try join(group, instance: instance) }
        try join(group, as: id, instance: instance)
        if errors.contains(27) { try rebalance(group) }
    }

    private mutating func beforeJoin(_ exchange: Exchange) throws {
        let request = try exchange.request(JoinGroupRequest.self)
        if exchange.errors.contains(23) { return try join(request.groupId) }
        if exchange.errors.contains(82) { return try join(request.groupId, instance: request.groupInstanceId) }
        guard exchange.errors == [0], !request.memberId.isEmpty else { return }
        try join(
            request.groupId, as: request.memberId, instance: request.groupInstanceId,
            protocols: request.protocols.map(\.name))
        if try exchange.response(JoinGroupResponse.self).members.count > 1 { try rebalance(request.groupId) }
    }

    private mutating func beforeLeave(_ exchange: Exchange) throws {
        let request = try exchange.request(LeaveGroupRequest.self)
        if exchange.turn.version < 3 {
            return try beforeMember(request.groupId, request.memberId, nil, exchange.errors)
        }
        // A member that leaves twice, or whose static id another member has, exists once.
        let answers = try exchange.response(LeaveGroupResponse.self).members
        guard let living = zip(request.members, answers).first(where: { $1.errorCode != .unknownMemberId }) else {
            return
        }
        let isOthers = living.1.errorCode == .fencedInstanceId
        try join(request.groupId, as: isOthers ? "" : living.0.memberId, instance: living.0.groupInstanceId)
    }

    private mutating func beforeConsumerHeartbeat(_ exchange: Exchange) throws {
        let request = try exchange.request(ConsumerGroupHeartbeatRequest.self)
        if exchange.errors.contains(111) {
            try consume(request.groupId, as: "another", instance: request.instanceId)
        } else if exchange.errors.contains(25) {
            try consume(request.groupId, as: "another")
        } else if exchange.errors == [0], request.memberEpoch > 0 {
            let owned = (request.topicPartitions ?? []).compactMap { topics.names[$0.topicId] }
            try consume(
                request.groupId, as: request.memberId, instance: request.instanceId,
                topics: request.subscribedTopicNames ?? owned, matching: request.subscribedTopicRegex)
        }
    }

    // MARK: Offsets

    /// Commits as the active member, if there is one.
    private func commit(_ group: String, _ topic: String, _ partition: Int32, _ offset: Int64) throws {
        let member = living[group] ?? ("", -1)
        let code = try peer.commit(
            group, topic, offset, generation: member.1, member: member.0, partition: partition)
        // Skips topics that the conversation has deleted.
        guard code == .none || code == .unknownTopicOrPartition else {
            throw TestFailure("cannot commit for \(group): \(code)")
        }
    }

    private mutating func beforeOffsetFetch(_ exchange: Exchange) throws {
        let request = try exchange.request(OffsetFetchRequest.self)
        let answer = try exchange.response(OffsetFetchResponse.self)
        for topic in answer.topics {
            for partition in topic.partitions where partition.committedOffset >= 0 {
                try commit(request.groupId, topic.name, partition.partitionIndex, partition.committedOffset)
            }
        }
        for group in answer.groups {
            if group.errorCode == .staleMemberEpoch {
                let asking = request.groups.first { $0.groupId == group.groupId }?.memberId
                try consume(group.groupId, as: asking ?? "")
            }
            for topic in group.topics {
                let name = topics.names[topic.topicId] ?? topic.name
                for partition in topic.partitions where partition.committedOffset >= 0 {
                    try commit(group.groupId, name, partition.partitionIndex, partition.committedOffset)
                }
            }
        }
    }

    private mutating func beforeOffsetDelete(_ exchange: Exchange) throws {
        let request = try exchange.request(OffsetDeleteRequest.self)
        guard exchange.errors.contains(0) else { return }
        for topic in request.topics where topics.partitions[topic.name] != nil {
            try commit(request.groupId, topic.name, 0, 1)
        }
        if exchange.errors.contains(86) { try join(request.groupId, topics: request.topics.map(\.name)) }
    }

    // MARK: Descriptions

    /// Creates groups that tools describe: with members, empty, or of the consumer protocol.
    private mutating func beforeQuestion(_ exchange: Exchange) throws {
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
                try consume(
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

    /// The only member of a group of the consumer protocol leaves.
    private mutating func leave(_ group: String) throws {
        let request = ConsumerGroupHeartbeatRequest {
            $0.groupId = group
            $0.memberId = "member"
            $0.memberEpoch = -1
        }
        _ = try peer.call(request, version: 1)
        living[group] = ("", -1)
    }

    /// Creates a group whose member has left.
    private mutating func makeEmpty(_ group: String) throws {
        guard living[group] == nil else { return }
        try join(group)
        guard let member = living[group]?.member, try peer.leave(group, member) == .none else {
            throw TestFailure("cannot leave \(group)")
        }
        living[group] = ("", -1)
    }
}

extension Exchange {
    /// APIs for groups.
    static let ofGroups: Set<ApiKey> = [
        .joinGroup, .syncGroup, .heartbeat, .leaveGroup, .offsetCommit, .offsetFetch, .offsetDelete,
        .consumerGroupHeartbeat,
        .describeGroups, .consumerGroupDescribe, .deleteGroups, .listGroups, .findCoordinator,
        .shareGroupHeartbeat, .shareGroupDescribe, .describeShareGroupOffsets, .alterShareGroupOffsets,
        .deleteShareGroupOffsets,
        .shareFetch, .streamsGroupHeartbeat, .streamsGroupDescribe,
    ]

    /// Returns the groups in the exchange with their errors in the response.
    var groups: [String: Set<Int64>] {
        var found: [String: Set<Int64>] = [:]
        fields.collectGroups { group, errors in found[group, default: []].formUnion(errors) }
        if found.isEmpty { requestFields?.collectGroups { group, _ in found[group] = errors } }
        return found
    }

    private var requestFields: FieldDump? { try? readRequest(ByteSlice([UInt8](turn.frame)), key, turn.version) }
}

extension FieldDump {
    fileprivate func collectGroups(_ take: (String, Set<Int64>) -> Void) {
        for entry in entries {
            if entry.name == "groupId", case .text(let group) = entry.value { take(group, errors) }
            guard case .array(let elements) = entry.value else { continue }
            for case .object(let inner) in elements { inner.collectGroups(take) }
        }
    }
}
