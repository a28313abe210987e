// Simulates a share group on three brokers under network partitions. Consumers accept every record. Invariants:
//
// 1. A member gets no fatal error while the share coordinator is unreachable.
// 2. A partitioned leader delivers no record that was completed elsewhere.
// 3. An accepted record is not discarded because its acknowledgement could not be persisted.

import Basics
import Broker
import Bytes
import ClusterImage
import Environment
import KafkaProtocol
import Records

package final class ShareOutage {
    static let jobs = 6
    private let cluster: QueueCluster
    private var topicId = Uuid.zero
    private var violations: [String] = []

    private var simulator: Simulator { cluster.simulator }
    private var internet: VirtualInternet { cluster.internet }

    private init(seed: UInt64) {
        cluster = QueueCluster(seed: seed) { _ in
            [
                ("share.coordinator.state.topic.num.partitions", "1"),
                ("group.share.min.record.lock.duration.ms", "1000"),
                ("group.share.record.lock.duration.ms", "1000"), ("group.share.delivery.count.limit", "2"),
            ]
        }
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = ShareOutage(seed: seed)
        let variants = [scenario.loseStates, scenario.loseLeader, scenario.loseFollowers]
        if !scenario.begin() { scenario.recordViolation("the cluster has no queue") } else { variants[Int(seed % 3)]() }
        return scenario.cluster.outcome(scenario.violations)
    }

    private func recordViolation(_ text: String) { violations.append(text) }

    // MARK: Variants

    /// The partition leader cannot reach the share coordinator for a minute.
    private func loseStates() {
        guard simulator.eventually(produce) else { return recordViolation("nobody takes jobs") }
        cluster.separate(leader, from: [shareCoordinator])
        let worker = worker("w", at: leader)
        simulator.pass(seconds: 60)
        if !worker.errors.isEmpty { recordViolation("a member was told \(worker.errors)") }
        internet.heal()
        finish(worker)
    }

    /// The leader is cut off, with a worker that cannot say that its jobs are done. Another worker does them elsewhere.
    private func loseLeader() {
        let former = leader
        let far = worker("far", at: leader)
        simulator.pass(seconds: 10)
        cluster.separate(former, from: [shareCoordinator])
        guard simulator.eventually(produce), simulator.run(seconds: 30, until: { !far.deliveries.isEmpty }) else {
            return recordViolation("a worker gets no jobs from a leader with a session")
        }
        cluster.separate(former, from: cluster.machines)
        guard simulator.run(seconds: 60, until: { self.cluster.leader(of: "jobs").map { $0 !== former } ?? false })
        else {
            return recordViolation("nobody else leads")
        }
        let near = worker("near", at: leader)
        finish(near)
        simulator.pass(seconds: 30)
        let again = far.deliveries.filter { near.confirmed[$0.offset] ?? .max < $0.time }
        if !again.isEmpty {
            recordViolation("a broker that is cut off hands out \(again.count) jobs that were finished elsewhere")
        }
    }

    /// For a while the leader is alone, so that nothing can be stored.
    private func loseFollowers() {
        guard simulator.eventually(produce) else { return recordViolation("nobody takes jobs") }
        let worker = worker("w", at: leader)
        guard simulator.run(seconds: 30, until: { worker.confirmed.count == ShareOutage.jobs }) else {
            return recordViolation("no job is done")
        }
        for other in cluster.brokers where other !== leader { cluster.separate(other, from: cluster.machines) }
        guard simulator.eventually(produce) else { return recordViolation("a leader takes no jobs when it is alone") }
        simulator.pass(seconds: 90)
        if worker.deliveries.count <= 3 * ShareOutage.jobs {
            recordViolation("jobs that are not stored as done do not come again")
        }
        internet.heal()
        finish(worker, count: 2 * ShareOutage.jobs)
    }

    /// The worker must get all jobs done.
    private func finish(_ worker: ShareWorker, count: Int = ShareOutage.jobs) {
        guard !simulator.run(seconds: 90, until: { worker.confirmed.count >= count }) else { return }
        recordViolation("\(worker.confirmed.count) of \(count) jobs are done in the end")
    }

    // MARK: The cluster

    /// Starts the nodes, and makes the queue with its jobs.
    private func begin() -> Bool {
        guard cluster.start() else { return false }
        let key = FindCoordinatorRequest {
            $0.keyType = 2
            $0.coordinatorKeys = ["workers:\(Uuid.zero):0"]
        }
        guard
            simulator.eventually({
                self.sendRequest(key, version: 4, at: "n2")?.coordinators.first?.errorCode == ErrorCode.none
            }),
            let shareCoordinator = cluster.leader(of: "__share_group_state")
        else { return false }
        let others = cluster.brokers.filter { $0 !== shareCoordinator }.compactMap { Int32($0.name.dropFirst()) }
        let creation = CreateTopicsRequest {
            $0.timeoutMs = 10_000
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    $0.name = "jobs"
                    $0.numPartitions = -1
                    $0.replicationFactor = -1
                    $0.assignments = [CreateTopicsRequest.CreatableReplicaAssignment { $0.brokerIds = others }]
                }
            ]
        }
        guard sendRequest(creation, version: 5, at: "n2")?.topics.first?.errorCode == ErrorCode.none else {
            return false
        }
        topicId = cluster.image?.topicIds["jobs"] ?? .zero
        return beginStates(at: shareCoordinator.name)
    }

    private func beginStates(at coordinator: String) -> Bool {
        let initialization = InitializeShareGroupStateRequest {
            $0.groupId = "workers"
            $0.topics = [
                InitializeShareGroupStateRequest.InitializeStateData {
                    $0.topicId = topicId
                    $0.partitions = [InitializeShareGroupStateRequest.PartitionData { $0.stateEpoch = 1 }]
                }
            ]
        }
        return simulator.eventually {
            self.sendRequest(initialization, version: 0, at: coordinator)?.results.first?.partitions.first?.errorCode
                == ErrorCode.none
        }
    }

    /// Writes one batch for each job.
    private func produce() -> Bool {
        guard let leader = cluster.leader(of: "jobs") else { return false }
        for number in 0..<ShareOutage.jobs {
            let batch = RecordBatch(
                plain: [PlainRecord(key: nil, value: Array("\(number)".utf8))], at: .zero, epoch: .none,
                timestamp: VirtualClock(simulator: simulator).wallClock, isControl: false)
            let request = ProduceRequest {
                $0.acks = -1
                $0.timeoutMs = 5000
                $0.topicData = [
                    ProduceRequest.TopicProduceData {
                        $0.name = "jobs"
                        $0.partitionData = [ProduceRequest.PartitionProduceData { $0.records = .bytes(batch.bytes) }]
                    }
                ]
            }
            let response = sendRequest(request, version: 9, at: leader.name)
            guard response?.responses.first?.partitionResponses.first?.errorCode == ErrorCode.none else { return false }
        }
        return true
    }

    /// The partition leader. `shareCoordinator` is the broker that persists the group's state.
    private var leader: Machine { cluster.leader(of: "jobs") ?? cluster.machines[0] }
    private var shareCoordinator: Machine { cluster.leader(of: "__share_group_state") ?? cluster.machines[0] }

    private func sendRequest<Request: RequestMessage>(_ request: Request, version: Int16, at node: String) -> Request
        .Response?
    {
        Peer("operator", simulator: simulator, internet: internet, to: SocketAddress(host: node, port: 9092))
            .sendRequest(request, version: version, in: simulator)
    }

    private func worker(_ name: String, at node: Machine) -> ShareWorker {
        let worker = ShareWorker(
            name, topicId: topicId, simulator: simulator,
            peer: Peer(name, simulator: simulator, internet: internet, to: SocketAddress(host: node.name, port: 9092)))
        worker.begin()
        return worker
    }
}
