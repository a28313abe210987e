// Creates the state that recorded requests need before they are replayed: topics with records, open fetch sessions,
// brokers that lead other partitions. It follows from the recorded request and response. `Groundwork+Groups` creates
// groups, `Groundwork+Administration` the effects of tools and nodes.

import Basics
import Bytes
import Foundation
import KafkaProtocol

struct Groundwork {
    let broker: TestBroker
    let topics: KnownTopics
    /// A separate connection for this setup.
    let peer: Peer
    /// Whether brokers 2 to 4 exist, too: the test registers them, and they lead what other brokers led.
    let hasOthers: Bool
    var rewriting: Rewriting
    /// The member that may commit for a group of this setup; nil without members.
    var living: [String: (member: String, generation: Int32)] = [:]
    /// Members that wait for a rebalance.
    var waiting: [Peer] = []

    static let other: Int32 = 2

    init(_ broker: TestBroker, _ topics: KnownTopics, hasOthers: Bool = false) throws {
        self.broker = broker
        self.topics = topics
        self.hasOthers = hasOthers
        peer = try Peer(port: broker.clientPort)
        rewriting = Rewriting(directory: broker.directory, isAlone: !hasOthers)
    }

    /// Deletes all topics, then creates those that the exchanges need, with some records in each partition.
    mutating func prepare(_ exchanges: [Exchange]) throws {
        let before = try peer.call(MetadataRequest { $0.topics = nil }, version: 9).topics.compactMap(\.name)
        if !before.isEmpty { _ = try peer.call(DeleteTopicsRequest { $0.topicNames = before }, version: 4) }
        var elsewhere: Set<String> = []
        var replicas: [Int32] = [1]
        if hasOthers {
            for exchange in exchanges {
                elsewhere.formUnion(exchange.fields.partitions(with: 6, topics.names))
                if exchange.key == .fetch, let follower = try exchange.follower { replicas.append(follower) }
                if try Groundwork.needsAnotherLeader(exchange) { replicas = [1, Groundwork.other] }
                if exchange.key == .alterPartitionReassignments, let count = try exchange.replicaCount {
                    replicas = Array([1, 3, 4].prefix(count))
                }
            }
        }
        for name in try wanted(exchanges).sorted() {
            let count = try partitions(of: name, exchanges)
            let places = (0..<count).map { elsewhere.contains("\(name)-\($0)") ? [Groundwork.other] : replicas }
            try make(name, places, KnownTopics.settings[name] ?? [:])
            // Small batches, for topics with a low `max.message.bytes`.
            for index in 0..<count where places[index][0] == 1 && !name.hasPrefix("__") {
                for _ in 0..<Rewriting.recordsBefore / 10 { try fill(name, Int32(index), records: 10) }
            }
        }
        try learnIds()
    }

    private mutating func learnIds() throws {
        for topic in try peer.call(MetadataRequest { $0.topics = nil }, version: 12).topics {
            for (id, name) in topics.names where name == topic.name { rewriting.ids.append((id, topic.topicId)) }
        }
    }

    /// Creates a topic whose partitions have these replicas.
    func make(_ name: String, _ places: [[Int32]], _ settings: [String: String] = [:]) throws {
        let request = CreateTopicsRequest {
            $0.timeoutMs = 10_000
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = name
                    $0.numPartitions = -1
                    $0.replicationFactor = -1
                    $0.assignments = places.enumerated().map { index, brokers in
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

    /// Appends records to a partition. The broker may not lead a new partition yet, so this tries again as clients do.
    func fill(_ name: String, _ index: Int32, records: Int) throws {
        var request = Peer.production(try batch(count: records), to: name, acks: 1)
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

    /// Returns the topics that the requests name and do not create themselves, and those that the responses say
    /// existed.
    private func wanted(_ exchanges: [Exchange]) throws -> Set<String> {
        var named: Set<String> = []
        var created: Set<String> = []
        for exchange in exchanges {
            let frame = exchange.turn.frame
            // A topic that could not be created because it existed.
            if exchange.key == .createTopics, !exchange.errors.contains(36) {
                created.formUnion(try exchange.request(CreateTopicsRequest.self).topics.map(\.name))
                continue
            }
            if try exchange.isAboutAll {
                let all = topics.partitions.keys.filter { !$0.hasPrefix("__") }.sorted()
                named.formUnion(all.prefix(KnownTopics.maxSome))
            }
            for name in topics.partitions.keys where !name.hasPrefix("__") {
                if frame.range(of: Data(name.utf8)) != nil { named.insert(name) }
            }
            for (id, name) in topics.names where frame.range(of: Data(Rewriting.bytes(id))) != nil {
                named.insert(name)
            }
            named.formUnion(try toldOf(exchange))
        }
        return named.subtracting(created)
    }

    /// Topics that no recorded Metadata response has, since they were deleted soon.
    private func toldOf(_ exchange: Exchange) throws -> Set<String> {
        switch exchange.key {
        case .deleteTopics:
            let answers = try exchange.response(DeleteTopicsResponse.self).responses
            return Set(answers.filter { $0.errorCode == .none }.compactMap(\.name))
        case .alterConfigs:
            let answers = try exchange.response(AlterConfigsResponse.self).responses
            return Set(answers.filter { $0.errorCode == .none && $0.resourceType == 2 }.map(\.resourceName))
        case .electLeaders:
            let answers = try exchange.response(ElectLeadersResponse.self).replicaElectionResults
            return Set(answers.filter { $0.partitionResult.contains { $0.errorCode == .none } }.map(\.topic))
        case .describeTopicPartitions:
            let answers = try exchange.response(DescribeTopicPartitionsResponse.self).topics
            return Set(answers.filter { $0.errorCode == .none }.compactMap(\.name))
        case .createPartitions: return Set(try exchange.partitionsBefore.keys)
        case .fetch:
            let answers = try exchange.response(FetchResponse.self).responses
            return Set(answers.compactMap { topics.names[$0.topicId] })
        case .consumerGroupHeartbeat:
            let answer = try exchange.response(ConsumerGroupHeartbeatResponse.self)
            return Set((answer.assignment?.topicPartitions ?? []).compactMap { topics.names[$0.topicId] })
        case .consumerGroupDescribe:
            let members = try exchange.response(ConsumerGroupDescribeResponse.self).groups.compactMap(\.members.first)
            return Set(members.flatMap(\.assignment.topicPartitions).map(\.topicName))
        case .shareGroupDescribe:
            let members = try exchange.response(ShareGroupDescribeResponse.self).groups.flatMap(\.members)
            return Set(members.flatMap(\.subscribedTopicNames))
        case .describeShareGroupOffsets:
            let answers = try exchange.response(DescribeShareGroupOffsetsResponse.self).groups.flatMap(\.topics)
            return Set(answers.filter { $0.topicId != .zero }.map(\.topicName))
        case .offsetFetch:
            let answer = try exchange.response(OffsetFetchResponse.self)
            let grouped = answer.groups.flatMap(\.topics).map { topics.names[$0.topicId] ?? $0.name }
            return Set(answer.topics.map(\.name) + grouped).subtracting([""])
        default: return []
        }
    }

    private func partitions(of name: String, _ exchanges: [Exchange]) throws -> Int {
        for exchange in exchanges where exchange.key == .createPartitions && exchange.turn.session == 0 {
            if let count = try exchange.partitionsBefore[name] { return count }
        }
        return topics.partitions[name] ?? 1
    }
}

extension Exchange {
    /// Whether the request is for all topics.
    fileprivate var isAboutAll: Bool {
        get throws {
            switch key {
            case .metadata:
                let topics = try request(MetadataRequest.self).topics
                return topics == nil || (turn.version == 0 && topics?.isEmpty == true)
            case .describeLogDirs: return try request(DescribeLogDirsRequest.self).topics == nil
            case .electLeaders: return try request(ElectLeadersRequest.self).topicPartitions == nil
            default: return false
            }
        }
    }

    /// The broker that fetches as a follower.
    fileprivate var follower: Int32? {
        get throws {
            let request = try request(FetchRequest.self)
            let id = max(request.replicaId, request.replicaState.replicaId)
            return (2...4).contains(id) ? id : nil
        }
    }

    /// Returns the number of replicas of a partition that is to be moved without a change of this number.
    fileprivate var replicaCount: Int? {
        get throws {
            let request = try request(AlterPartitionReassignmentsRequest.self)
            return request.allowReplicationFactorChange ? nil : request.topics.first?.partitions.first?.replicas?.count
        }
    }

    /// Returns the number of partitions that the topics had before a CreatePartitions, from its response.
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
