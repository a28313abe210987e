// Replays recorded Kafka Streams scenarios in order against a coordinator that uses the recording's clock. The replay
// simulates the rest of the cluster: it creates topics when Kafka had them and repeats heartbeats omitted from the
// recording.

import Acl
import Basics
import Bytes
import ClusterImage
import CoordinatorKit
import Groups
import KafkaProtocol

final class StreamsReplay {
    typealias Exchange = RecordedStreams.Exchange

    /// Group expiry is deferred, because the scenarios were recorded concurrently and Kafka never ran long enough to
    /// check for expired groups.
    private(set) var coordinator = TestCoordinator(topics: []) { $0.offsetsRetentionCheckInterval = .seconds(86_400) }
    /// The number of exchanges compared.
    private(set) var count = 0
    /// The names of the exchanges that show each known difference.
    private(set) var differences: [StreamsDifference: [String]] = [:]
    private(set) var unexplained: [String] = []
    private let topics: [String: RecordedStreams.Description.Topic]
    /// Pending topic creations by group ID.
    private var creations: [String: [CreateTopicsRequest.CreatableTopic]] = [:]
    /// Each member's next periodic heartbeat, and the time of its last heartbeat.
    private var periodicHeartbeats: [String: (request: Heartbeat, client: GroupClient, at: Instant)] = [:]
    /// How far each member's endpoint epoch is ahead of the recording; see `StreamsDifference.departedEndpoint`.
    private var endpointEpochLeads: [String: Int32] = [:]

    init() throws {
        topics = try RecordedStreams.description.topics
        for name in ["in", "words", "two", "three", "poisoned", "many"] { create(name, topics[name]?.partitions ?? 0) }
        for group in ["counts", "tags", "restart", "threads"] {
            coordinator.configure(group, "streams.num.standby.replicas", "1")
        }
        coordinator.configure("tags", "streams.rack.aware.assignment.tags", "zone")
        let all = try RecordedStreams.exchanges
        var start = coordinator.now
        for (index, exchange) in all.enumerated() {
            if index > 0, all[index - 1].scenario != exchange.scenario { start = coordinator.now }
            try wait(
                until: start + .milliseconds(exchange.ms),
                before: all[index...].prefix { $0.scenario == exchange.scenario })
            try play(exchange)
        }
    }

    private func create(_ name: String, _ count: Int32) {
        coordinator.createTopic(name, count, id: topics[name].flatMap { Uuid($0.id) })
    }

    /// Advances the clock. Sends the omitted heartbeats of members that later exchanges show to be still in the group.
    private func wait(until end: Instant, before rest: ArraySlice<Exchange>) throws {
        while let (key, next) = periodicHeartbeats.min(by: { ($0.value.at, $0.key) < ($1.value.at, $1.key) }),
            next.at + .seconds(40) < end
        {
            coordinator.advance(max(.zero, next.at + .seconds(40) - coordinator.now))
            let later = try rest.filter { $0.name.hasPrefix("88") }.map { try $0.decoded(Heartbeat.self) }.first {
                ($0.request.groupId, $0.request.memberId) == (next.request.groupId, next.request.memberId)
            }
            periodicHeartbeats[key] = nil
            guard let later, later.request.memberEpoch != 0, later.response.errorCode != .unknownMemberId else {
                continue
            }
            try coordinator.send(next.request, by: next.client)
            periodicHeartbeats[key] = (next.request, next.client, coordinator.now)
        }
        coordinator.advance(max(.zero, end - coordinator.now))
    }

    private func play(_ exchange: Exchange) throws {
        let header = try exchange.header
        var client = coordinator.client(header.requestApiVersion, header.clientId ?? "")
        // This application had no permission to create topics.
        if client.id.hasPrefix("denied-3") {
            client.subject = AccessSubject(.anonymous, address: nil, policy: AuthorizerSettings())
        }
        switch header.apiKey {
        case .streamsGroupHeartbeat: try heartbeat(exchange, client)
        case .streamsGroupDescribe:
            let (request, response) = try exchange.decoded(StreamsGroupDescribeRequest.self)
            for (groupId, recorded) in zip(
                request.groupIds.sorted(), response.groups.sorted { $0.groupId < $1.groupId })
            {
                var actual = try coordinator.describeStreams(
                    groupId, includeTopologyDescription: request.includeTopologyDescription)
                // Version 0 has no such field.
                if client.version == 0 { actual.assignorName = nil }
                compare(exchange, actual, recorded.ordered, StreamsDifference.normalize)
            }
        case .offsetCommit, .offsetFetch, .offsetDelete, .deleteGroups:
            try replayOffsetRequest(exchange, header.apiKey, client)
        case .joinGroup:
            let (request, response) = try exchange.decoded(JoinGroupRequest.self)
            let actual: JoinGroupResponse = try coordinator.perform {
                $0.joinGroup(request, client: client, token: $1, moment: $2)
            }
            compare(exchange, actual.errorCode, response.errorCode)
        case .describeGroups:
            let (request, response) = try exchange.decoded(DescribeGroupsRequest.self)
            compare(exchange, request.groups.map { coordinator.describe($0) }, response.groups)
        case .consumerGroupDescribe:
            let (request, response) = try exchange.decoded(ConsumerGroupDescribeRequest.self)
            compare(
                exchange,
                try request.groupIds.map { id in
                    try coordinator.perform { $0.describeConsumerGroup(id, token: $1, moment: $2) }
                },
                response.groups)
        default: break
        }
    }

    private func heartbeat(_ exchange: Exchange, _ client: GroupClient) throws {
        var (request, recorded) = try exchange.decoded(Heartbeat.self)
        let key = "\(request.groupId) \(request.memberId)"
        if let lead = endpointEpochLeads[key], request.memberEpoch >= 0, recorded.errorCode == .none {
            request.endpointInformationEpoch += lead
            recorded.endpointInformationEpoch += lead
        }
        recorded.partitionsByUserEndpoint = recorded.partitionsByUserEndpoint.map(StreamsDifference.merged)
        // Kafka sent these errors without consulting the coordinator, which was still loading in the NOT_COORDINATOR
        // case.
        if [.topicAuthorizationFailed, .notCoordinator].contains(recorded.errorCode) { return }
        if recorded.errorCode == .coordinatorLoadInProgress {
            coordinator = coordinator.reloaded()
            return
        }
        let codes = (recorded.status ?? []).map(\.statusCode)
        if recorded.errorCode == .none, request.memberEpoch >= 0, !codes.contains(3) {
            for topic in creations.removeValue(forKey: request.groupId) ?? [] {
                create(topic.name, topic.numPartitions)
            }
        }
        if exchange.name == "88v1-350" { create("later-topic", 2) }
        // A classic-protocol application ran before and after the applications in this scenario.
        if exchange.name == "88v1-83" { _ = coordinator.join("upgrade", session: 6000, rebalance: 6000, version: 3) }
        defer {
            if exchange.name == "88v1-95" {
                _ = coordinator.join("upgrade", session: 6000, rebalance: 6000, version: 3)
            }
        }
        let reply = try coordinator.send(request, by: client)
        if !reply.topicsToCreate.isEmpty { creations[request.groupId] = reply.topicsToCreate }
        var actual = reply.response
        // Version 0 has no such field.
        if client.version == 0 { actual.acceptableRecoveryLag = -1 }
        compare(exchange, actual.ordered, recorded.ordered, StreamsDifference.normalize)
        guard recorded.errorCode == .none else { return }
        endpointEpochLeads[key, default: 0] += max(
            0, actual.endpointInformationEpoch - recorded.endpointInformationEpoch)
        let next = Heartbeat {
            $0.groupId = request.groupId
            $0.memberId = request.memberId
            $0.instanceId = request.instanceId
            $0.memberEpoch = actual.memberEpoch
            $0.endpointInformationEpoch = actual.endpointInformationEpoch
        }
        periodicHeartbeats[key] = request.memberEpoch < 0 ? nil : (next, client, coordinator.now)
    }

    /// Compares only error codes. Offsets cannot be compared, because the recording omits some commits.
    private func replayOffsetRequest(_ exchange: Exchange, _ key: ApiKey?, _ client: GroupClient) throws {
        switch key {
        case .offsetCommit:
            let (request, response) = try exchange.decoded(OffsetCommitRequest.self)
            let topics = request.topics.map { topic in
                // The only topic deleted before the topic IDs were recorded is the repartition topic of the group
                // "counts".
                let nameOfId = coordinator.core.image.topics[topic.topicId]?.name ?? "counts-by-word-repartition"
                return OffsetCommit.Topic(
                    topic.name.isEmpty ? nameOfId : topic.name, id: topic.topicId,
                    partitions: topic.partitions.map {
                        .init(
                            $0.partitionIndex, offset: $0.committedOffset, leaderEpoch: $0.committedLeaderEpoch,
                            metadata: $0.committedMetadata)
                    })
            }
            let commit = OffsetCommit(
                topics, of: request.groupId, by: request.memberId, instance: request.groupInstanceId,
                epoch: request.generationIdOrMemberEpoch, retentionMs: request.retentionTimeMs)
            let actual: [OffsetCommit.Topic] = try coordinator.perform {
                $0.commitOffsets(commit, client: client, token: $1, moment: $2)
            }
            compare(
                exchange, actual.flatMap(\.partitions).map(\.error),
                response.topics.flatMap(\.partitions).map(\.errorCode), StreamsDifference.normalize)
        case .offsetFetch:
            let (request, response) = try exchange.decoded(OffsetFetchRequest.self)
            let actual = try request.groups.map { group in
                try coordinator.perform { $0.fetchOffsets(group, requiresStable: false, token: $1, moment: $2) }
            }
            compare(exchange, actual.map(\.errorCode), response.groups.map(\.errorCode))
        case .offsetDelete:
            // This request has no flexible version.
            var requestReader = ByteReader(ByteSlice(Array(exchange.request)))
            var responseReader = ByteReader(ByteSlice(Array(exchange.response)))
            _ = try RequestHeader(from: &requestReader)
            _ = try ResponseHeader(from: &responseReader, version: 0)
            let request = try OffsetDeleteRequest(checking: &requestReader, version: 0)
            let actual: OffsetDeleteResponse = try coordinator.perform {
                $0.deleteOffsets(request, client: client, token: $1, moment: $2)
            }
            compare(exchange, actual, try OffsetDeleteResponse(checking: &responseReader, version: 0))
        default:
            let (request, response) = try exchange.decoded(DeleteGroupsRequest.self)
            let actual = try request.groupsNames.map { id in
                try coordinator.perform { $0.deleteGroup(id, token: $1, moment: $2) }
            }
            compare(exchange, actual, response.results.map { .finished($0.errorCode) })
        }
    }

    /// `normalize` removes one kind of difference from the recorded value.
    private func compare<Value: Equatable>(
        _ exchange: Exchange, _ actual: Value, _ recorded: Value,
        _ normalize: (StreamsDifference, inout Value, Value) -> Void = { _, _, _ in }
    ) {
        count += 1
        var expected = recorded
        for kind in StreamsDifference.allCases where expected != actual {
            let before = expected
            normalize(kind, &expected, actual)
            if expected != before { differences[kind, default: []].append(exchange.name) }
        }
        if expected != actual { unexplained.append("\(exchange.name): \(describeDifference(actual, expected))") }
    }
}

/// Returns excerpts of two values' descriptions around their first difference.
func describeDifference(_ actual: some Any, _ recorded: some Any) -> String {
    let ours = "\(actual)"
    let theirs = "\(recorded)"
    let start = max(0, zip(ours, theirs).prefix { $0 == $1 }.count - 40)
    return "\(ours.dropFirst(start).prefix(150)), but Kafka: \(theirs.dropFirst(start).prefix(150))"
}

extension StreamsGroupHeartbeatResponse {
    /// The response with sorted endpoints and topics, which Kafka lists in hash table order.
    fileprivate var ordered: StreamsGroupHeartbeatResponse {
        var response = self
        response.partitionsByUserEndpoint = partitionsByUserEndpoint?.map { endpoint in
            var sorted = endpoint
            sorted.activePartitions.sort { $0.topic < $1.topic }
            sorted.standbyPartitions.sort { $0.topic < $1.topic }
            return sorted
        }.sorted { "\($0)" < "\($1)" }
        return response
    }
}

extension StreamsGroupDescribeResponse.DescribedGroup {
    /// The group with sorted members and offsets, which Kafka lists in hash table order. Authorized operations are
    /// cleared because the request handler sets them, not the coordinator.
    fileprivate var ordered: Self {
        var group = self
        group.authorizedOperations = .min
        group.members.sort { $0.memberId < $1.memberId }
        for index in group.members.indices {
            group.members[index].taskOffsets.sort {
                ($0.subtopologyId, $0.partition) < ($1.subtopologyId, $1.partition)
            }
            group.members[index].taskEndOffsets.sort {
                ($0.subtopologyId, $0.partition) < ($1.subtopologyId, $1.partition)
            }
        }
        return group
    }
}
