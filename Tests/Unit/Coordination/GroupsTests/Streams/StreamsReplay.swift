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

    /// The scenarios were recorded side by side, and Kafka never ran long enough to look for groups that have expired.
    private(set) var coordinator = TestCoordinator(topics: []) { $0.offsetsRetentionCheckInterval = .seconds(86_400) }
    /// The exchanges that were compared, and those that differ with the kinds of their differences.
    private(set) var count = 0
    private(set) var differences: [StreamsDifference: [String]] = [:]
    private(set) var unexplained: [String] = []
    private let topics: [String: RecordedStreams.Description.Topic]
    /// The topics that each group has asked for.
    private var creations: [String: [CreateTopicsRequest.CreatableTopic]] = [:]
    /// The heartbeat that each member would repeat, and when it sent its last one.
    private var idle: [String: (request: Heartbeat, client: GroupClient, at: Instant)] = [:]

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

    /// Lets the time pass. Members that Kafka still knows later have sent heartbeats meanwhile.
    private func wait(until end: Instant, before rest: ArraySlice<Exchange>) throws {
        while let (key, next) = idle.min(by: { ($0.value.at, $0.key) < ($1.value.at, $1.key) }),
            next.at + .seconds(40) < end
        {
            coordinator.advance(max(.zero, next.at + .seconds(40) - coordinator.now))
            let later = try rest.filter { $0.name.hasPrefix("88") }.map { try $0.decoded(Heartbeat.self) }.first {
                ($0.request.groupId, $0.request.memberId) == (next.request.groupId, next.request.memberId)
            }
            idle[key] = nil
            guard let later, later.request.memberEpoch != 0, later.response.errorCode != .unknownMemberId else {
                continue
            }
            try coordinator.send(next.request, by: next.client)
            idle[key] = (next.request, next.client, coordinator.now)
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
                var found = try coordinator.describeStreams(groupId, inWords: request.includeTopologyDescription)
                // Version 0 has no such field.
                if client.version == 0 { found.assignorName = nil }
                compare(exchange, found, recorded.ordered, StreamsDifference.normalize)
            }
        case .offsetCommit, .offsetFetch, .offsetDelete, .deleteGroups: try offsets(exchange, header.apiKey, client)
        case .joinGroup:
            let (request, response) = try exchange.decoded(JoinGroupRequest.self)
            let found: JoinGroupResponse = try coordinator.ask {
                $0.joinGroup(request, client: client, token: $1, moment: $2)
            }
            compare(exchange, found.errorCode, response.errorCode)
        case .describeGroups:
            let (request, response) = try exchange.decoded(DescribeGroupsRequest.self)
            compare(exchange, request.groups.map { coordinator.describe($0) }, response.groups)
        case .consumerGroupDescribe:
            let (request, response) = try exchange.decoded(ConsumerGroupDescribeRequest.self)
            compare(
                exchange,
                try request.groupIds.map { id in
                    try coordinator.ask { $0.describeConsumerGroup(id, token: $1, moment: $2) }
                },
                response.groups)
        default: break
        }
    }

    private func heartbeat(_ exchange: Exchange, _ client: GroupClient) throws {
        let (request, recorded) = try exchange.decoded(Heartbeat.self)
        // The broker gave these responses without its coordinator, which was loading at the second kind.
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
        // A program with the classic protocol ran before and after those of this scenario.
        if exchange.name == "88v1-83" { _ = coordinator.join("upgrade", session: 6000, rebalance: 6000, version: 3) }
        defer {
            if exchange.name == "88v1-95" {
                _ = coordinator.join("upgrade", session: 6000, rebalance: 6000, version: 3)
            }
        }
        let reply = try coordinator.send(request, by: client)
        if !reply.topicsToCreate.isEmpty { creations[request.groupId] = reply.topicsToCreate }
        var found = reply.response
        // Version 0 has no such field.
        if client.version == 0 { found.acceptableRecoveryLag = -1 }
        compare(exchange, found.ordered, recorded.ordered, StreamsDifference.normalize)
        guard recorded.errorCode == .none else { return }
        let next = Heartbeat {
            $0.groupId = request.groupId
            $0.memberId = request.memberId
            $0.instanceId = request.instanceId
            $0.memberEpoch = found.memberEpoch
            $0.endpointInformationEpoch = found.endpointInformationEpoch
        }
        idle["\(request.groupId) \(request.memberId)"] = request.memberEpoch < 0 ? nil : (next, client, coordinator.now)
    }

    /// Compares the errors: the offsets themselves came with commits that were not all kept.
    private func offsets(_ exchange: Exchange, _ key: ApiKey?, _ client: GroupClient) throws {
        switch key {
        case .offsetCommit:
            let (request, response) = try exchange.decoded(OffsetCommitRequest.self)
            let topics = request.topics.map { topic in
                // Only the repartition topic of `counts` was gone when the ids of topics were recorded.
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
            let found: [OffsetCommit.Topic] = try coordinator.ask {
                $0.commitOffsets(commit, client: client, token: $1, moment: $2)
            }
            compare(
                exchange, found.flatMap(\.partitions).map(\.error),
                response.topics.flatMap(\.partitions).map(\.errorCode))
        case .offsetFetch:
            let (request, response) = try exchange.decoded(OffsetFetchRequest.self)
            let found = try request.groups.map { group in
                try coordinator.ask { $0.fetchOffsets(group, requiresStable: false, token: $1, moment: $2) }
            }
            compare(exchange, found.map(\.errorCode), response.groups.map(\.errorCode))
        case .offsetDelete:
            // This request has no flexible version.
            var asked = ByteReader(ByteSlice(Array(exchange.request)))
            var answered = ByteReader(ByteSlice(Array(exchange.response)))
            _ = try RequestHeader(from: &asked)
            _ = try ResponseHeader(from: &answered, version: 0)
            let request = try OffsetDeleteRequest(checking: &asked, version: 0)
            let found: OffsetDeleteResponse = try coordinator.ask {
                $0.deleteOffsets(request, client: client, token: $1, moment: $2)
            }
            compare(exchange, found, try OffsetDeleteResponse(checking: &answered, version: 0))
        default:
            let (request, response) = try exchange.decoded(DeleteGroupsRequest.self)
            let found = try request.groupsNames.map { id in
                try coordinator.ask { $0.deleteGroup(id, token: $1, moment: $2) }
            }
            compare(exchange, found, response.results.map { .finished($0.errorCode) })
        }
    }

    /// `normalize` removes one kind of difference from the recorded value.
    private func compare<Value: Equatable>(
        _ exchange: Exchange, _ found: Value, _ recorded: Value,
        _ normalize: (StreamsDifference, inout Value, Value) -> Void = { _, _, _ in }
    ) {
        count += 1
        var expected = recorded
        for kind in StreamsDifference.allCases where expected != found {
            let before = expected
            normalize(kind, &expected, found)
            if expected != before { differences[kind, default: []].append(exchange.name) }
        }
        if expected != found { unexplained.append("\(exchange.name): \(contrast(found, expected))") }
    }
}

/// The place at which the descriptions of two values begin to differ.
func contrast(_ found: some Any, _ recorded: some Any) -> String {
    let ours = "\(found)"
    let theirs = "\(recorded)"
    let start = max(0, zip(ours, theirs).prefix { $0 == $1 }.count - 40)
    return "\(ours.dropFirst(start).prefix(150)), but Kafka: \(theirs.dropFirst(start).prefix(150))"
}

extension StreamsGroupHeartbeatResponse {
    /// Kafka lists endpoints and their topics in the order of hash tables.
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
    /// Kafka lists members and offsets in the order of hash tables. The handler of the request sets the operations.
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
