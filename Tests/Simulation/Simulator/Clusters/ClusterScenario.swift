// Simulates a cluster of one to seven nodes with combined or separate roles. Martlet's client acts as producers,
// consumers, group members and operator.
//
// For over a minute, nodes crash, lose power or disks, pause, restart, and are slowed or partitioned; log directories
// become slow, full or faulty; connections break and clocks jump. Meanwhile the operator changes topics, replicas,
// voters, log directories, the minimum ISR and throttles, and deletes records. After the faults stop, every partition
// must have a leader and a full ISR in the assigned directories, produces must succeed, and new consumers and the group
// must read everything. The oracles check every node each 20 ms, and every read and acknowledgement.
//
// Faults stay within the guarantees of KIP-966:
//
// - With `durability=fsync`, any number of nodes may crash or lose power at any time.
// - With page-cache durability a crash loses nothing, but the controller cannot distinguish it from a lost log tail.
//   From a node's power loss until it is back in sync, at most `min.insync.replicas` − 1 nodes, including that one, may
//   be recovering from an unclean shutdown. With a minimum of 1, no node loses power.
// - A lost disk is limited in the same way at both durability levels. It affects brokers and at most one voter of a
//   dynamic quorum (KIP-853); a static voter must keep its log and vote (KIP-595).
// - Changing the minimum ISR clears the eligible leader replicas, so no node loses data until the ISR is large enough
//   again.

import Basics
import Broker
import ClusterImage
import Log
import Partitions
import ReplicaManagement

/// A shared reference to the newest committed metadata image.
private final class Latest {
    var image: ClusterImage?
}

package final class ClusterScenario {
    /// The minimum duration of the fault phase, in nanoseconds.
    private static let minFaultDuration: Int64 = 60_000_000_000
    private static let interval: Int64 = 20_000_000

    let simulator: Simulator
    let internet: VirtualInternet
    let plan: ClusterPlan
    let oracle: ClusterOracle
    let replicas: ReplicaOracle
    let nodes: [ClusterNode]
    let producers: [ClusterProducer]
    let consumer: ClusterConsumer
    let administrator: ClusterOperator
    let group: ClusterGroup
    let topicRecreator: TopicRecreator
    /// Nil in runs without transactions.
    let transactions: ClusterTransactions?
    /// The newest metadata that any node has known to be committed.
    private(set) var newest: ClusterImage? {
        get { latest.image }
        set { latest.image = newValue }
    }
    private let latest = Latest()
    /// Topics that were deleted; none comes back, though another may have its name.
    private(set) var deletedTopicIds: Set<Uuid> = []
    var hasWipedVoter = false
    /// Topics that are throttled.
    var throttled: Set<String> = []
    /// Topics whose `min.insync.replicas` was changed, with the time by which the change has taken effect.
    var changedMinimums: [String: Int64] = [:]
    /// A second random stream, which leaves the simulator's own draws unchanged.
    let secondaryRandom: RandomStream
    var connectionsBreakUntil: Int64 = 0

    private init(seed: UInt64, hasTransactions: Bool) {
        let simulator = Simulator(seed: seed)
        let internet = VirtualInternet(simulator)
        let plan = ClusterPlan(simulator)
        let oracle = ClusterOracle(simulator, minInSync: plan.minInSync)
        self.simulator = simulator
        self.internet = internet
        self.plan = plan
        self.oracle = oracle
        secondaryRandom = RandomStream(seed: seed ^ 0x6d6f_7265)
        replicas = ReplicaOracle(oracle)
        nodes = plan.nodes.map { ClusterNode(simulator, internet: internet, cluster: plan, plan: $0) }
        producers = ["p1", "p2", "q1"].map { ClusterProducer($0, simulator, internet, oracle, plan.bootstrap) }
        consumer = ClusterConsumer("c1", simulator, internet, oracle, plan.bootstrap)
        administrator = ClusterOperator("o1", simulator, internet, oracle, plan.bootstrap)
        group = ClusterGroup(internet, oracle: oracle, bootstrap: plan.bootstrap)
        transactions = hasTransactions ? ClusterTransactions(internet, oracle: oracle, plan: plan) : nil
        topicRecreator = TopicRecreator(simulator, internet: internet, oracle: oracle, plan: plan, nodes: nodes) {
            [latest] in latest.image
        }
        simulator.addTrace(plan.description)
        administrator.onPartitions = { [consumer] partitions in consumer.assign(partitions) }
        let committedEnd = { [replicas, nodes] (partition: TopicPartition) in
            for node in nodes { replicas.noteHighWatermarks(of: node) }
            return replicas.highWatermark(of: partition)
        }
        oracle.deletions.committedEnd = committedEnd
        oracle.deletions.isEverywhere = { [nodes] partition, start in
            nodes.allSatisfy { node in
                node.machine.broker?.partitions.allSatisfy { $0.id != partition || $0.log.startOffset >= start }
                    ?? false
            }
        }
        oracle.isCommitted = { [replicas] partition, offset in
            if offset < replicas.highWatermark(of: partition) { return true }
            return offset < committedEnd(partition)
        }
    }

    /// Runs the scenario with one seed.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        run(seed: seed, hasTransactions: false)
    }

    /// Runs the scenario with transactional clients added.
    package static func runWithTransactions(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        run(seed: seed, hasTransactions: true)
    }

    private static func run(seed: UInt64, hasTransactions: Bool) -> ProduceAndFetch.SimulationOutcome {
        let scenario = ClusterScenario(seed: seed, hasTransactions: hasTransactions)
        scenario.run()
        let simulator = scenario.simulator
        return ProduceAndFetch.SimulationOutcome(
            violations: scenario.oracle.violations, trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }

    // MARK: Phases

    private func run() {
        for node in nodes { node.start() }
        administrator.create(plan)
        guard step(seconds: 40, until: { !self.administrator.partitions.isEmpty }) else {
            return oracle.recordViolation("no topic was made")
        }
        for producer in producers { producer.start { [administrator] in administrator.partitions } }
        group.open()
        topicRecreator.start()
        transactions?.start()
        while simulator.now < ClusterScenario.minFaultDuration {
            pause()
            guard oracle.violations.isEmpty else { return }
            injectFaults()
        }
        pause()
        if oracle.violations.isEmpty { finish() }
    }

    /// Waits between faults, sometimes so briefly that they overlap.
    private func pause() {
        _ = step(milliseconds: simulator.chance(30) ? simulator.number(in: 10...400) : simulator.number(in: 400...6000))
        { false }
    }

    func step(seconds: Int, until isDone: () -> Bool) -> Bool { step(milliseconds: seconds * 1000, until: isDone) }

    /// Runs for a while, looks at every node again and again, and stops at the first violation.
    private func step(milliseconds: Int, until isDone: () -> Bool) -> Bool {
        let end = simulator.now + Int64(milliseconds) * 1_000_000
        while simulator.now < end, oracle.violations.isEmpty {
            let next = min(end, simulator.now + ClusterScenario.interval)
            // An empty event makes the virtual clock advance.
            simulator.after(next - simulator.now) {}
            guard simulator.run(seconds: 1, maxEvents: 300_000, until: { self.simulator.now >= next }) else {
                oracle.recordViolation("too much happens in a moment")
                return false
            }
            checkNodes()
            maintain()
            if isDone() { return true }
        }
        return isDone()
    }

    /// Checks all nodes against the oracles.
    func checkNodes() {
        for node in nodes {
            if let state = node.machine.disk["/data/__cluster_metadata-0/quorum-state"], node.plan.isController {
                oracle.inspect(quorum: state, of: node.plan.name)
            }
            guard let image = node.image else { continue }
            oracle.inspect(at: image, of: node.plan.name, startCount: node.startCount)
            guard image.endOffset > newest?.endOffset ?? .none else { continue }
            if let newest { deletedTopicIds.formUnion(newest.topics.keys.filter { image.topics[$0] == nil }) }
            newest = image
        }
        // Record all high watermarks first, because a follower may be checked before the leader that set its high
        // watermark.
        for node in nodes { replicas.noteHighWatermarks(of: node) }
        for node in nodes { replicas.inspect(at: node, newest: newest) }
        for node in nodes { transactions?.states.inspect(at: node) }
        if let newest { transactions?.states.compare(nodes, image: newest) }
    }

    private func maintain() {
        for node in nodes {
            if let problem = node.maintain() { oracle.recordViolation(problem) }
            if node.stopping > 20_000_000_000, mayCrash(node, loses: false) {
                node.kill(power: false, loses: false, downFor: 500_000_000)
            }
            if let newest { node.review(newest) }
        }
        if let newest { settleMinimums(newest) }
        group.maintain()
        transactions?.maintain()
        topicRecreator.inspect()
        if connectionsBreakUntil <= simulator.now { internet.breakChance = 0 }
    }
}
