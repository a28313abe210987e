// A queue on three brokers whose links are cut. Workers accept each job that they get, and are told whether that was stored. What must be true:
//
// 1. A member learns of no error that its client cannot bear while the states of the group are out of reach.
// 2. Who is cut off hands out no job that was finished elsewhere.
// 3. A job that its workers have accepted is not given up because that could not be stored.

import Basics
import Broker
import Bytes
import ClusterImage
import Environment
import Records
import WireProtocol

package final class ShareOutage {
    static let jobs = 6
    private let cluster: QueueCluster
    private var topicId = Uuid.zero
    private var violations: [String] = []

    private var world: World { cluster.world }
    private var internet: VirtualInternet { cluster.internet }

    private init(seed: UInt64) {
        cluster = QueueCluster(seed: seed) { _ in
            [
                ("share.coordinator.state.topic.num.partitions", "1"), ("group.share.min.record.lock.duration.ms", "1000"),
                ("group.share.record.lock.duration.ms", "1000"), ("group.share.delivery.count.limit", "2"),
            ]
        }
    }

    /// Runs one world of this kind.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let one = ShareOutage(seed: seed)
        let courses = [one.loseStates, one.loseLeader, one.loseFollowers]
        if !one.begin() { one.violate("the cluster has no queue") } else { courses[Int(seed % 3)]() }
        return one.cluster.outcome(one.violations)
    }

    private func violate(_ text: String) { violations.append(text) }

    // MARK: The courses of a world

    /// The leader of the partition cannot reach the states of the group for a minute.
    private func loseStates() {
        guard world.repeated(produce) else { return violate("nobody takes jobs") }
        cluster.separate(leader, from: [states])
        let worker = worker("w", at: leader)
        world.pass(seconds: 60)
        if !worker.errors.isEmpty { violate("a member was told \(worker.errors)") }
        internet.openWays()
        finish(worker)
    }

    /// The leader is cut off, with a worker that cannot say that its jobs are done. Another worker does them elsewhere.
    private func loseLeader() {
        let (former, far) = (leader, worker("far", at: leader))
        world.pass(seconds: 10)
        cluster.separate(former, from: [states])
        guard world.repeated(produce), world.run(seconds: 30, until: { !far.deliveries.isEmpty }) else {
            return violate("a worker gets no jobs from a leader with a session")
        }
        cluster.separate(former, from: cluster.machines)
        guard world.run(seconds: 60, until: { self.cluster.leader(of: "jobs").map { $0 !== former } ?? false }) else {
            return violate("nobody else leads")
        }
        let near = worker("near", at: leader)
        finish(near)
        world.pass(seconds: 30)
        let again = far.deliveries.filter { near.confirmed[$0.offset] ?? .max < $0.time }
        if !again.isEmpty { violate("a broker that is cut off hands out \(again.count) jobs that were finished elsewhere") }
    }

    /// For a while the leader is alone, so that nothing can be stored.
    private func loseFollowers() {
        guard world.repeated(produce) else { return violate("nobody takes jobs") }
        let worker = worker("w", at: leader)
        guard world.run(seconds: 30, until: { worker.confirmed.count == ShareOutage.jobs }) else {
            return violate("no job is done")
        }
        for other in cluster.brokers where other !== leader { cluster.separate(other, from: cluster.machines) }
        guard world.repeated(produce) else { return violate("a leader takes no jobs when it is alone") }
        world.pass(seconds: 90)
        if worker.deliveries.count <= 3 * ShareOutage.jobs { violate("jobs that are not stored as done do not come again") }
        internet.openWays()
        finish(worker, count: 2 * ShareOutage.jobs)
    }

    /// The worker must get all jobs done.
    private func finish(_ worker: ShareWorker, count: Int = ShareOutage.jobs) {
        guard !world.run(seconds: 90, until: { worker.confirmed.count >= count }) else { return }
        violate("\(worker.confirmed.count) of \(count) jobs are done in the end")
    }

    // MARK: The cluster

    /// Starts the nodes, and makes the queue with its jobs.
    private func begin() -> Bool {
        guard cluster.start() else { return false }
        let key = FindCoordinatorRequest { ($0.keyType, $0.coordinatorKeys) = (2, ["workers:\(Uuid.zero):0"]) }
        guard world.repeated({ self.ask(key, version: 4, at: "n2")?.coordinators.first?.errorCode == ErrorCode.none }),
            let states = cluster.leader(of: "__share_group_state")
        else { return false }
        let others = cluster.brokers.filter { $0 !== states }.compactMap { Int32($0.name.dropFirst()) }
        let creation = CreateTopicsRequest {
            $0.timeoutMs = 10_000
            $0.topics = [
                CreateTopicsRequest.CreatableTopic {
                    ($0.name, $0.numPartitions, $0.replicationFactor) = ("jobs", -1, -1)
                    $0.assignments = [CreateTopicsRequest.CreatableReplicaAssignment { $0.brokerIds = others }]
                }
            ]
        }
        guard ask(creation, version: 5, at: "n2")?.topics.first?.errorCode == ErrorCode.none else { return false }
        topicId = cluster.image?.topicIds["jobs"] ?? .zero
        return beginStates(at: states.name)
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
        return world.repeated {
            self.ask(initialization, version: 0, at: coordinator)?.results.first?.partitions.first?.errorCode == ErrorCode.none
        }
    }

    /// Writes one batch for each job.
    private func produce() -> Bool {
        guard let leader = cluster.leader(of: "jobs") else { return false }
        for number in 0..<ShareOutage.jobs {
            let batch = RecordBatch(
                plain: [PlainRecord(key: nil, value: Array("\(number)".utf8))], at: .zero, epoch: .none,
                timestamp: VirtualClock(world: world).wallClock, isControl: false)
            let request = ProduceRequest {
                ($0.acks, $0.timeoutMs) = (-1, 5000)
                $0.topicData = [
                    ProduceRequest.TopicProduceData {
                        $0.name = "jobs"
                        $0.partitionData = [ProduceRequest.PartitionProduceData { $0.records = .bytes(batch.bytes) }]
                    }
                ]
            }
            let response = ask(request, version: 9, at: leader.name)
            guard response?.responses.first?.partitionResponses.first?.errorCode == ErrorCode.none else { return false }
        }
        return true
    }

    /// The brokers that lead the queue, and the states of its group.
    private var leader: Machine { cluster.leader(of: "jobs") ?? cluster.machines[0] }
    private var states: Machine { cluster.leader(of: "__share_group_state") ?? cluster.machines[0] }

    private func ask<Request: RequestMessage>(_ request: Request, version: Int16, at node: String) -> Request.Response? {
        Peer("operator", world, internet, to: SocketAddress(host: node, port: 9092)).ask(request, version: version, in: world)
    }

    private func worker(_ name: String, at node: Machine) -> ShareWorker {
        let worker = ShareWorker(name, topicId, world, Peer(name, world, internet, to: SocketAddress(host: node.name, port: 9092)))
        worker.begin()
        return worker
    }
}
