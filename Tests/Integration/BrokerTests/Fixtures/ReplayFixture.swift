// Prepares a test broker for replaying requests recorded from a Kafka cluster. The required state (topics with records,
// fetch sessions, partitions led by other brokers) is inferred from each recorded request and response. Extensions set
// up groups, transactions and admin state.

import Basics
import Bytes
import Foundation
import KafkaProtocol

struct ReplayFixture {
    let broker: TestBroker
    let topics: RecordedTopics
    /// A dedicated connection for setup requests.
    let peer: Peer
    /// Whether the test has registered simulated brokers 2 to 4, which lead the partitions that were remote in the
    /// recording.
    let hasOtherBrokers: Bool
    var rewriter: RequestRewriter
    /// The member that may commit offsets for each group created here.
    var activeMembers: [String: (member: String, generation: Int32)] = [:]
    /// The connections of members that are waiting for a rebalance.
    var rebalancingMembers: [Peer] = []

    static let otherBrokerId: Int32 = 2

    init(_ broker: TestBroker, _ topics: RecordedTopics, hasOtherBrokers: Bool = false) throws {
        self.broker = broker
        self.topics = topics
        self.hasOtherBrokers = hasOtherBrokers
        peer = try Peer(port: broker.clientPort)
        rewriter = RequestRewriter(directory: broker.directory, isSingleBroker: !hasOtherBrokers)
    }

    /// Deletes all topics, then creates those that the exchanges need, with some records in each partition.
    mutating func prepare(_ exchanges: [RecordedExchange]) throws {
        let before = try peer.call(MetadataRequest { $0.topics = nil }, version: 9).topics.compactMap(\.name)
        if !before.isEmpty { _ = try peer.call(DeleteTopicsRequest { $0.topicNames = before }, version: 4) }
        var remotePartitions: Set<String> = []
        var replicas: [Int32] = [1]
        if hasOtherBrokers {
            for exchange in exchanges {
                remotePartitions.formUnion(exchange.fields.partitions(with: 6, topics.names))
                if exchange.key == .fetch, let follower = try exchange.follower { replicas.append(follower) }
                if try ReplayFixture.needsAnotherLeader(exchange) { replicas = [1, ReplayFixture.otherBrokerId] }
                if exchange.key == .alterPartitionReassignments, let count = try exchange.replicaCount {
                    replicas = Array([1, 3, 4].prefix(count))
                }
            }
        }
        for name in try requiredTopics(exchanges).sorted() {
            let count = try partitions(of: name, exchanges)
            let replicaLists = (0..<count).map {
                remotePartitions.contains("\(name)-\($0)") ? [ReplayFixture.otherBrokerId] : replicas
            }
            try createTopic(name, replicaLists, RecordedTopics.settings[name] ?? [:])
            // Use small batches, because some topics have a low `max.message.bytes`.
            for index in 0..<count where replicaLists[index][0] == 1 && !name.hasPrefix("__") {
                for _ in 0..<RequestRewriter.initialRecordCount / 10 { try fill(name, Int32(index), records: 10) }
            }
        }
        try mapTopicIds()
    }

    private mutating func mapTopicIds() throws {
        for topic in try peer.call(MetadataRequest { $0.topics = nil }, version: 12).topics {
            for (id, name) in topics.names where name == topic.name { rewriter.ids.append((id, topic.topicId)) }
        }
    }

    /// Creates a topic with one replica list per partition.
    func createTopic(_ name: String, _ replicaLists: [[Int32]], _ settings: [String: String] = [:]) throws {
        let request = CreateTopicsRequest {
            $0.timeoutMs = 10_000
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = name
                    $0.numPartitions = -1
                    $0.replicationFactor = -1
                    $0.assignments = replicaLists.enumerated().map { index, brokers in
                        CreateTopicsRequest.CreatableReplicaAssignment {
                            $0.partitionIndex = Int32(index)
                            $0.brokerIds = brokers
                        }
                    }
                    $0.configs = settings.sorted { $0.key < $1.key }.map { key, value in
                        CreateTopicsRequest.CreatableTopicConfig {
                            $0.name = key
                            $0.value = value
                        }
                    }
                }
            ]
        }
        let code = try peer.call(request, version: 7).topics[0].errorCode
        guard code == .none else { throw TestFailure("\(name) was not made: \(code)") }
    }

    /// Appends records to a partition. Retries like a client, because the broker may not lead a new partition yet.
    func fill(_ name: String, _ index: Int32, records: Int) throws {
        var request = Peer.produceRequest(try batch(count: records), to: name, acks: 1)
        request.topicData[0].partitionData[0].index = index
        let deadline = ContinuousClock.now + .seconds(30)
        while true {
            let code = try peer.call(request, version: 9).responses[0].partitionResponses[0].errorCode
            if code == .none { return }
            guard code.isRetriable, ContinuousClock.now < deadline else {
                throw TestFailure("cannot fill \(name): \(code)")
            }
        }
    }

    // MARK: Topics

    /// Returns the topics that must exist beforehand: those named in the requests or responses, except the ones the
    /// requests create.
    private func requiredTopics(_ exchanges: [RecordedExchange]) throws -> Set<String> {
        var named: Set<String> = []
        var created: Set<String> = []
        for exchange in exchanges {
            let frame = exchange.requestFrame.frame
            // With TOPIC_ALREADY_EXISTS (36), the topic must exist beforehand.
            if exchange.key == .createTopics, !exchange.errors.contains(36) {
                created.formUnion(try exchange.request(CreateTopicsRequest.self).topics.map(\.name))
                continue
            }
            if try exchange.isForAllTopics {
                let all = topics.partitions.keys.filter { !$0.hasPrefix("__") }.sorted()
                named.formUnion(all.prefix(RecordedTopics.sampleSize))
            }
            for name in topics.partitions.keys where !name.hasPrefix("__") {
                if frame.range(of: Data(name.utf8)) != nil { named.insert(name) }
            }
            for (id, name) in topics.names where frame.range(of: Data(RequestRewriter.bytes(id))) != nil {
                named.insert(name)
            }
            named.formUnion(try topicsInResponse(exchange))
        }
        return named.subtracting(created)
    }

    /// Returns the topics that existed according to the response. Short-lived topics appear in no recorded Metadata
    /// response.
    private func topicsInResponse(_ exchange: RecordedExchange) throws -> Set<String> {
        switch exchange.key {
        case .deleteTopics:
            let results = try exchange.response(DeleteTopicsResponse.self).responses
            return Set(results.filter { $0.errorCode == .none }.compactMap(\.name))
        case .alterConfigs:
            let results = try exchange.response(AlterConfigsResponse.self).responses
            return Set(results.filter { $0.errorCode == .none && $0.resourceType == 2 }.map(\.resourceName))
        case .electLeaders:
            let results = try exchange.response(ElectLeadersResponse.self).replicaElectionResults
            return Set(results.filter { $0.partitionResult.contains { $0.errorCode == .none } }.map(\.topic))
        case .describeTopicPartitions:
            let results = try exchange.response(DescribeTopicPartitionsResponse.self).topics
            return Set(results.filter { $0.errorCode == .none }.compactMap(\.name))
        case .createPartitions: return Set(try exchange.partitionsBefore.keys)
        case .fetch:
            let results = try exchange.response(FetchResponse.self).responses
            return Set(results.compactMap { topics.names[$0.topicId] })
        case .consumerGroupHeartbeat:
            let response = try exchange.response(ConsumerGroupHeartbeatResponse.self)
            return Set((response.assignment?.topicPartitions ?? []).compactMap { topics.names[$0.topicId] })
        case .consumerGroupDescribe:
            let members = try exchange.response(ConsumerGroupDescribeResponse.self).groups.compactMap(\.members.first)
            return Set(members.flatMap(\.assignment.topicPartitions).map(\.topicName))
        case .shareGroupDescribe:
            let members = try exchange.response(ShareGroupDescribeResponse.self).groups.flatMap(\.members)
            return Set(members.flatMap(\.subscribedTopicNames))
        case .describeShareGroupOffsets:
            let results = try exchange.response(DescribeShareGroupOffsetsResponse.self).groups.flatMap(\.topics)
            return Set(results.filter { $0.topicId != .zero }.map(\.topicName))
        case .offsetFetch:
            let response = try exchange.response(OffsetFetchResponse.self)
            let grouped = response.groups.flatMap(\.topics).map { topics.names[$0.topicId] ?? $0.name }
            return Set(response.topics.map(\.name) + grouped).subtracting([""])
        default: return []
        }
    }

    private func partitions(of name: String, _ exchanges: [RecordedExchange]) throws -> Int {
        for exchange in exchanges where exchange.key == .createPartitions && exchange.requestFrame.session == 0 {
            if let count = try exchange.partitionsBefore[name] { return count }
        }
        return topics.partitions[name] ?? 1
    }
}

extension RecordedExchange {
    /// Whether the request is for all topics.
    fileprivate var isForAllTopics: Bool {
        get throws {
            switch key {
            case .metadata:
                let topics = try request(MetadataRequest.self).topics
                return topics == nil || (requestFrame.version == 0 && topics?.isEmpty == true)
            case .describeLogDirs: return try request(DescribeLogDirsRequest.self).topics == nil
            case .electLeaders: return try request(ElectLeadersRequest.self).topicPartitions == nil
            default: return false
            }
        }
    }

    /// The ID of the fetching follower, or nil if it is not one of the simulated brokers.
    fileprivate var follower: Int32? {
        get throws {
            let request = try request(FetchRequest.self)
            let id = max(request.replicaId, request.replicaState.replicaId)
            return (2...4).contains(id) ? id : nil
        }
    }

    /// The replication factor that the reassignment must preserve, or nil if it may change.
    fileprivate var replicaCount: Int? {
        get throws {
            let request = try request(AlterPartitionReassignmentsRequest.self)
            return request.allowReplicationFactorChange ? nil : request.topics.first?.partitions.first?.replicas?.count
        }
    }

    /// The partition count of each topic before a CreatePartitions request, inferred from the response.
    fileprivate var partitionsBefore: [String: Int] {
        get throws {
            var found: [String: Int] = [:]
            let results = try response(CreatePartitionsResponse.self).results
            for topic in try request(CreatePartitionsRequest.self).topics {
                switch results.first(where: { $0.name == topic.name })?.errorCode {
                case ErrorCode.none, .invalidReplicaAssignment:
                    found[topic.name] = Int(topic.count) - max(1, topic.assignments?.count ?? 1)
                case .invalidPartitions: found[topic.name] = Int(topic.count) + 1
                default: break
                }
            }
            return found
        }
    }
}

extension FieldDump {
    /// Returns the partitions, as `topic-index`, for which the response has the error `code`.
    func partitions(with code: Int64, _ names: [Uuid: String], of topic: String = "") -> Set<String> {
        var topic = topic
        var index: Int64?
        var error: Int64?
        for entry in entries {
            switch (entry.name, entry.value) {
            case ("name", .text(let name)), ("topic", .text(let name)): topic = name
            case ("topicId", .uuid(let id)): topic = names[id] ?? topic
            case ("index", .integer(let number)), ("partitionIndex", .integer(let number)): index = number
            case ("errorCode", .integer(let number)): error = number
            default: break
            }
        }
        var found: Set<String> = []
        if let index, error == code { found.insert("\(topic)-\(index)") }
        for case .array(let elements) in entries.map(\.value) {
            for case .object(let inner) in elements { found.formUnion(inner.partitions(with: code, names, of: topic)) }
        }
        return found
    }
}
