// The admin client of the cluster scenario. It creates, deletes and expands topics, moves replicas, elects leaders,
// deletes records, changes settings and features, unregisters brokers and removes voters. Operations run one at a time
// and are retried when no response arrives.

import AdminClient
import Basics
import ClientCore
import Environment
import KafkaProtocol

final class ClusterOperator: ClusterClientProcess {
    private(set) var partitions: [TopicPartition] = []
    /// Called with newly created partitions.
    var onPartitions: ([TopicPartition]) -> Void = { _ in }
    /// Draws the settings of new topics, and the requests that are repeated. Without it, topics keep all their records.
    var random: RandomStream?
    /// How long an optional operation is retried, in nanoseconds. No other one starts meanwhile.
    var retryPeriod: Int64 = 20_000_000_000
    /// The topics that `create` has requested.
    private(set) var topics: [NewTopic] = []
    /// Whether the last attempt of the last finished operation succeeded.
    private(set) var hasSucceeded = false
    private var waiting: [ClusterOperation] = []
    private var isInFlight = false
    private lazy var group = CoordinatorClient(client, key: ClusterGroup.id)

    var isBusy: Bool { isInFlight || !waiting.isEmpty }

    /// Topics that may be deleted: those from `create`, except the first, which the consumer group reads.
    var spareTopics: [String] {
        Set(partitions.map(\.topic)).filter { $0.hasPrefix("t") && $0 != ClusterGroup.topic }.sorted()
    }

    /// Sets the partitions to operate on, in a cluster whose topics this operator does not create.
    func manage(_ partitions: [TopicPartition]) { self.partitions = partitions }

    func create(_ plan: ClusterPlan) {
        let name = "t\(topics.count)"
        let count = simulator.number(in: 1...3)
        let topic =
            random.map { plan.drawTopic(name, partitions: count, random: $0) } ?? plan.topic(name, partitions: count)
        simulator.addTrace("\(name) has \(topic.configs.map { "\($0.name)=\($0.value ?? "")" })")
        topics.append(topic)
        begin(.create(topic))
    }

    func begin(_ operation: ClusterOperation) {
        waiting.append(operation)
        next()
    }

    private func next() {
        guard !isInFlight, !waiting.isEmpty else { return }
        isInFlight = true
        let operation = waiting.removeFirst()
        onLoop { self.attempt(operation, until: self.simulator.now + self.retryPeriod) }
    }

    private func attempt(_ operation: ClusterOperation, until end: Int64) {
        begin(operation) { [self] error in
            let outcome = error.map { "\($0)" } ?? "done"
            simulator.addTrace("\(operation): \(outcome)")
            let isOver =
                operation.mustSucceed
                ? operation.isDone(error) : error == nil || !isTransient(error) || simulator.now > end
            // A script repeats a request whose response was lost, so a success is sometimes ignored.
            guard isOver, error != nil || random?.chance(20) != true else {
                return onLoop(after: 300_000_000) { self.attempt(operation, until: end) }
            }
            hasSucceeded = error == nil
            finish(operation)
            isInFlight = false
            next()
        }
    }

    private func isTransient(_ error: ClientError?) -> Bool {
        switch error {
        case .timedOut, .channel: true
        case .refused(let code, _): code.isRetriable
        default: false
        }
    }

    private func finish(_ operation: ClusterOperation) {
        var made: [TopicPartition] = []
        switch operation {
        case .create(let topic): made = (0..<topic.partitions).map { TopicPartition(topic.name, $0) }
        case .addPartitions(let topic, let count):
            let known = Int32(partitions.count { $0.topic == topic })
            made = (known..<max(known, count)).map { TopicPartition(topic, $0) }
        case .unregister(_, let completion): completion()
        case .configure(_, _, _, let completion): completion?()
        default: break
        }
        partitions += made
        if !made.isEmpty { onPartitions(made) }
    }

    private func begin(_ operation: ClusterOperation, completion: @escaping (ClientError?) -> Void) {
        let admin = Admin(client, timeout: .seconds(5))
        switch operation {
        case .create(let topic):
            admin.createTopics([topic]) { completion(Self.error($0) { $0.lazy.compactMap(\.error).first }) }
        case .delete(let topic):
            partitions.removeAll { $0.topic == topic }
            oracle.forget(topic: topic)
            admin.deleteTopics([topic]) { completion(Self.error($0) { $0.lazy.compactMap(\.error).first }) }
        case .addPartitions(let topic, let count):
            admin.createPartitions(of: topic, count: count) { completion(Self.error($0, find: \.error)) }
        case .move(let partition, let replicas):
            admin.reassign([(partition, replicas)]) {
                completion(Self.error($0) { $0.lazy.compactMap(\.error).first })
            }
        case .elect:
            admin.electLeaders(.preferred, partitions: nil) {
                completion(Self.error($0) { $0.lazy.compactMap(\.error).first })
            }
        case .relocate(let partition, let id, let directory):
            relocate(partition, id: id, directory: directory, deadline: admin.deadline, completion: completion)
        case .configure(let topic, let key, let value, _):
            admin.alterConfigs(.topic(topic), changes: [Self.change(key, value: value)]) {
                completion(Self.error($0) { _ in nil })
            }
        case .throttle(let topic, let rate): throttle(topic, rate: rate, admin: admin, completion: completion)
        case .deleteRecords(let partition, let offset):
            deleteRecords(partition, offset: offset, admin: admin, completion: completion)
        case .unregister(let id, _): admin.unregister(id) { completion(Self.error($0) { _ in nil }) }
        case .removeVoter(let id): removeVoter(id, admin: admin, completion: completion)
        case .setFeature(let name, let level, let isDowngrade):
            setFeature(name, level: level, isDowngrade: isDowngrade, deadline: admin.deadline, completion: completion)
        }
    }

    private static func change(_ key: String, value: String?) -> ConfigChange {
        ConfigChange(key, operation: value == nil ? .delete : .set, value: value)
    }

    /// Sets the topic's leader and follower replication throttles (KIP-73).
    private func throttle(_ topic: String, rate: Int?, admin: Admin, completion: @escaping (ClientError?) -> Void) {
        let sides = ["leader.replication.throttled.", "follower.replication.throttled."]
        let rates = sides.map { Self.change($0 + "rate", value: rate.map { "\($0)" }) }
        let replicas = sides.map { Self.change($0 + "replicas", value: rate.map { _ in "*" }) }
        admin.alterConfigs(.broker(nil), changes: rates) { result in
            if case .failure(let error) = result { return completion(error) }
            admin.alterConfigs(.topic(topic), changes: replicas) { completion(Self.error($0) { _ in nil }) }
        }
    }

    private func deleteRecords(
        _ partition: TopicPartition, offset: Int64?, admin: Admin,
        completion: @escaping (ClientError?) -> Void
    ) {
        oracle.deletions.recordRequest(partition, before: offset)
        admin.deleteRecords([(partition, Offset(offset ?? -1))]) { [self] result in
            let low = (try? result.get())?.first.flatMap { $0.error == nil ? $0 : nil }
            oracle.deletions.recordResponse(partition, start: low?.offset)
            if let low {
                if low.offset.rawValue < offset ?? 0 {
                    oracle.recordViolation("\(partition) begins at \(low.offset), not at \(offset ?? 0)")
                }
                oracle.checkLogStart(partition, at: low.offset.rawValue, by: name)
            }
            completion(Self.error(result, find: \.first?.error))
        }
    }

    static func relocation(of partition: TopicPartition, to directory: String) -> AlterReplicaLogDirsRequest {
        AlterReplicaLogDirsRequest {
            $0.dirs = [
                AlterReplicaLogDirsRequest.AlterReplicaLogDir {
                    $0.path = directory
                    $0.topics = [
                        AlterReplicaLogDirsRequest.AlterReplicaLogDirTopic {
                            $0.name = partition.topic
                            $0.partitions = [partition.partition]
                        }
                    ]
                }
            ]
        }
    }

    private func relocate(
        _ partition: TopicPartition, id: NodeId, directory: String, deadline: Instant,
        completion: @escaping (ClientError?) -> Void
    ) {
        client.request(Self.relocation(of: partition, to: directory), to: .node(id), deadline: deadline) { result in
            completion(
                Self.error(result) { response in
                    let code = response.results.first?.partitions.first?.errorCode ?? .none
                    return code.isError ? .refused(code, "\(partition)") : nil
                })
        }
    }

    /// Removes `id` from the quorum, unless it is not a voter or is the only one.
    private func removeVoter(_ id: NodeId, admin: Admin, completion: @escaping (ClientError?) -> Void) {
        admin.describeQuorum() { [self] result in
            guard case .success(let quorum) = result else { return completion(Self.error(result) { _ in nil }) }
            let voters = quorum.replicas.filter(\.isVoter)
            guard voters.count > 1, let voter = voters.first(where: { $0.node == id }) else { return completion(nil) }
            let request = RemoveRaftVoterRequest {
                $0.clusterId = nil
                $0.voterId = id.rawValue
                $0.voterDirectoryId = voter.directory
            }
            client.request(request, to: .any, deadline: admin.deadline) { result in
                completion(Self.error(result) { Self.refusal($0.errorCode, message: $0.errorMessage) })
            }
        }
    }

    private func setFeature(
        _ name: String, level: Int16, isDowngrade: Bool, deadline: Instant, completion: @escaping (ClientError?) -> Void
    ) {
        let request = UpdateFeaturesRequest {
            $0.featureUpdates = [
                UpdateFeaturesRequest.FeatureUpdateKey {
                    $0.feature = name
                    $0.maxVersionLevel = level
                    $0.upgradeType = isDowngrade ? 2 : 1
                }
            ]
        }
        client.request(request, to: .any, deadline: deadline) { result in
            completion(Self.error(result) { Self.refusal($0.errorCode, message: $0.errorMessage) })
        }
    }

    /// Fetches the IDs of the voters, retrying until it succeeds.
    func voters(_ completion: @escaping ([NodeId]) -> Void) {
        onLoop {
            Admin(self.client, timeout: .seconds(5)).describeQuorum() { result in
                guard case .success(let quorum) = result else { return self.voters(completion) }
                completion(quorum.replicas.filter(\.isVoter).map(\.node))
            }
        }
    }

    private static func refusal(_ code: ErrorCode, message: String?) -> ClientError? {
        code.isError ? .refused(code, message ?? "") : nil
    }

    /// Returns the request's error, or the per-item error that `find` extracts.
    private static func error<Value>(_ result: Result<Value, ClientError>, find: (Value) -> ClientError?)
        -> ClientError?
    {
        switch result {
        case .success(let value): find(value)
        case .failure(let error): error
        }
    }

    // MARK: Groups

    /// Fetches the group's committed offsets, retrying until it succeeds.
    func committed(_ completion: @escaping ([TopicPartition: Int64]) -> Void) {
        onLoop {
            Admin(self.client, timeout: .seconds(5)).fetchOffsets(self.group, partitions: nil) { result in
                guard case .success(let offsets) = result else { return self.committed(completion) }
                completion(Dictionary(offsets.map { ($0.partition, $0.offset.rawValue) }) { _, last in last })
            }
        }
    }
}
