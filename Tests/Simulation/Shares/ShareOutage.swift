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
    private let world: World
    private let internet: VirtualInternet
    private let machines: [Machine]
    private var topicId = Uuid.zero
    private var violations: [String] = []

    private init(seed: UInt64) {
        let world = World(seed: seed)
        let internet = VirtualInternet(world)
        (self.world, self.internet) = (world, internet)
        machines = (1...4).map { Machine(world, internet, ShareOutage.settings($0), name: "n\($0)") }
    }

    private static func settings(_ id: Int) -> [(key: String, value: String)] {
        [
            ("node.id", "\(id)"), ("cluster.id", "5L6g3nShT-eMCtK--X86sw"), ("process.roles", id == 1 ? "controller" : "broker"),
            ("listeners", id == 1 ? "CONTROLLER://n1:9093" : "PLAINTEXT://n\(id):9092"),
            ("controller.listener.names", "CONTROLLER"), ("controller.quorum.voters", "1@n1:9093"),
            ("share.coordinator.state.topic.num.partitions", "1"), ("share.coordinator.state.topic.min.isr", "2"),
            // By default a topic that is made early has as many replicas as there are brokers by then.
            ("share.coordinator.state.topic.replication.factor", "3"),
            ("group.share.min.record.lock.duration.ms", "1000"), ("group.share.record.lock.duration.ms", "1000"),
            ("group.share.delivery.count.limit", "2"),
        ]
    }

    /// Runs one world of this kind.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let one = ShareOutage(seed: seed)
        let courses = [one.loseStates, one.loseLeader, one.loseFollowers]
        if !one.begin() { one.violate("the cluster has no queue") } else { courses[Int(seed % 3)]() }
        return ProduceAndFetch.SimulationOutcome(
            violations: one.violations, trace: one.world.trace, traceHash: one.world.traceHash, events: one.world.eventCount,
            simulatedSeconds: Double(one.world.now) / 1e9)
    }

    private func violate(_ text: String) { violations.append(text) }

    // MARK: The courses of a world

    /// The leader of the partition cannot reach the states of the group for a minute.
    private func loseStates() {
        guard repeated(produce) else { return violate("nobody takes jobs") }
        separate(leader, from: [states])
        let worker = worker("w", at: leader)
        pass(seconds: 60)
        if !worker.errors.isEmpty { violate("a member was told \(worker.errors)") }
        internet.openWays()
        finish(worker)
    }

    /// The leader is cut off, with a worker that cannot say that its jobs are done. Another worker does them elsewhere.
    private func loseLeader() {
        let (former, far) = (leader, worker("far", at: leader))
        pass(seconds: 10)
        separate(former, from: [states])
        guard repeated(produce), world.run(seconds: 30, until: { !far.deliveries.isEmpty }) else {
            return violate("a worker gets no jobs from a leader with a session")
        }
        separate(former, from: machines)
        guard world.run(seconds: 60, until: { self.leader(of: "jobs").map { $0 !== former } ?? false }) else {
            return violate("nobody else leads")
        }
        let near = worker("near", at: leader)
        finish(near)
        pass(seconds: 30)
        let again = far.deliveries.filter { near.confirmed[$0.offset] ?? .max < $0.time }
        if !again.isEmpty { violate("a broker that is cut off hands out \(again.count) jobs that were finished elsewhere") }
    }

    /// For a while the leader is alone, so that nothing can be stored.
    private func loseFollowers() {
        guard repeated(produce) else { return violate("nobody takes jobs") }
        let worker = worker("w", at: leader)
        guard world.run(seconds: 30, until: { worker.confirmed.count == ShareOutage.jobs }) else {
            return violate("no job is done")
        }
        for other in machines.dropFirst() where other !== leader { separate(other, from: machines) }
        guard repeated(produce) else { return violate("a leader takes no jobs when it is alone") }
        pass(seconds: 90)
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
        for machine in machines { machine.start() }
        guard world.run(seconds: 60, until: { self.machines.allSatisfy(\.hasStarted) }) else { return false }
        let key = FindCoordinatorRequest { ($0.keyType, $0.coordinatorKeys) = (2, ["workers:\(Uuid.zero):0"]) }
        guard repeated({ self.ask(key, version: 4, at: "n2")?.coordinators.first?.errorCode == ErrorCode.none }),
            let states = leader(of: "__share_group_state")
        else { return false }
        let others = machines.dropFirst().filter { $0 !== states }.compactMap { Int32($0.name.dropFirst()) }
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
        topicId = machines[0].broker?.image.topicIds["jobs"] ?? .zero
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
        return repeated {
            self.ask(initialization, version: 0, at: coordinator)?.results.first?.partitions.first?.errorCode == ErrorCode.none
        }
    }

    /// Writes one batch for each job.
    private func produce() -> Bool {
        guard let leader = leader(of: "jobs") else { return false }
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

    private func repeated(_ action: () -> Bool) -> Bool {
        for _ in 0..<50 {
            if action() { return true }
            pass(seconds: 1)
        }
        return false
    }

    private func pass(seconds: Int64) { _ = world.run(seconds: seconds) { false } }

    /// The brokers that lead the queue, and the states of its group.
    private var leader: Machine { leader(of: "jobs") ?? machines[0] }
    private var states: Machine { leader(of: "__share_group_state") ?? machines[0] }

    /// The broker that leads the first partition, as the controller has it.
    private func leader(of topic: String) -> Machine? {
        let leader = machines[0].broker?.image.topic(named: topic)?.partitions[0]?.leader
        return machines.first { "n\(leader?.rawValue ?? -1)" == $0.name }
    }

    private func separate(_ machine: Machine, from others: [Machine]) {
        for other in others where other !== machine {
            internet.close(from: machine.name, to: other.name, for: 600_000_000_000)
            internet.close(from: other.name, to: machine.name, for: 600_000_000_000)
        }
    }

    private func ask<Request: RequestMessage>(_ request: Request, version: Int16, at node: String) -> Request.Response? {
        Peer("operator", world, internet, to: SocketAddress(host: node, port: 9092)).ask(request, version: version, in: world)
    }

    private func worker(_ name: String, at node: Machine) -> ShareWorker {
        let worker = ShareWorker(name, topicId, world, Peer(name, world, internet, to: SocketAddress(host: node.name, port: 9092)))
        worker.begin()
        return worker
    }
}
