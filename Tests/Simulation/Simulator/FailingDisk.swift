// Simulates a node with two log directories, one topic in each, that temporarily fill up or fail. The node must recover
// from a full disk and from read and write errors on its own. A failed sync takes the directory offline until a reboot,
// or halts the process if it holds the metadata.

import Basics
import Broker
import ReplicaManagement

package enum FailingDisk {
    private static let other = "/more"
    private static let own = "/data"

    private enum Fault: CaseIterable { case full, writes, reads, syncs }

    /// A topic's oracle and clients.
    private struct TopicClients {
        let oracle: PartitionOracle
        let producer: SimulatedProducer
        let consumer: SimulatedConsumer

        init(_ topic: String, simulator: Simulator, internet: VirtualInternet) {
            let policy: Policy = simulator.chance(50) ? .keepAll : simulator.chance(50) ? .delete : .compact
            oracle = PartitionOracle(simulator, policy: policy, usesFsync: simulator.chance(60), topic: topic)
            producer = SimulatedProducer(
                simulator, internet: internet, oracle: oracle, total: simulator.number(in: 40...120))
            consumer = SimulatedConsumer("consumer \(topic)", simulator: simulator, internet: internet, oracle: oracle)
        }

        func start() {
            producer.start()
            consumer.start()
        }
    }

    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let simulator = Simulator(seed: seed)
        let internet = VirtualInternet(simulator)
        let machine = Machine(
            simulator, internet: internet,
            settings: [
                ("log.dirs", "\(other),\(own)"), ("metadata.log.dir", own),
                ("martlet.disk.reserve.bytes", simulator.chance(50) ? "0" : "2000"),
                ("replica.high.watermark.checkpoint.interval.ms", "300"),
                ("metadata.log.max.record.bytes.between.snapshots", simulator.chance(50) ? "1000" : "20000000"),
            ])
        // The two topics are placed in different directories.
        let users = [
            TopicClients("t", simulator: simulator, internet: internet),
            TopicClients("u", simulator: simulator, internet: internet),
        ]
        machine.start()
        for user in users {
            user.start()
            _ = simulator.run(seconds: 20, until: { user.producer.hasTopic })
        }
        for _ in 0..<simulator.number(in: 1...4) {
            _ = simulator.run(seconds: 1, until: { simulator.chance(1) })
            fault(simulator, machine: machine, users: users)
        }
        finish(simulator, internet: internet, machine: machine, users: users)
        return ProduceAndFetch.SimulationOutcome(
            violations: users.flatMap(\.oracle.violations), trace: simulator.trace, traceHash: simulator.traceHash,
            events: simulator.eventCount, simulatedSeconds: Double(simulator.now) / 1e9)
    }

    private static func fault(_ simulator: Simulator, machine: Machine, users: [TopicClients]) {
        let path = simulator.chance(50) ? other : own
        let fault = Fault.allCases[simulator.number(in: 0...Fault.allCases.count - 1)]
        simulator.addTrace("FAULT \(fault) of \(path)")
        let before = durableEnds(machine)
        machine.disk.faults.change(below: path) { volume in
            switch fault {
            case .full: volume.capacity = machine.disk.used(path) + simulator.number(in: 0...4000)
            case .writes: volume.failsWrites = true
            case .reads: volume.failsReads = true
            case .syncs: volume.failsSyncs = true
            }
        }
        _ = simulator.run(seconds: Int64(simulator.number(in: 1...3)), until: { false })
        if fault == .syncs, path == other, machine.isServing { requireService(simulator, users: users[1]) }
        if fault != .syncs, machine.hasHalted {
            users[0].oracle.recordViolation("the process ended, and no sync had failed")
        }
        machine.disk.faults.repair()
        simulator.addTrace("MENDED")
        // Syncs succeed again, but the node must not treat the pages that the kernel dropped as durable.
        if fault == .syncs { _ = simulator.run(seconds: Int64(simulator.number(in: 0...2)), until: { false }) }
        // A start that met the fault has failed.
        if fault == .syncs || machine.hasHalted || machine.failure != nil {
            restart(simulator, machine: machine, users: users, before: before)
        }
    }

    /// Checks that a topic in a healthy directory is served while the other directory is offline.
    private static func requireService(_ simulator: Simulator, users: TopicClients) {
        let known = users.oracle.acknowledged.count
        let isServed = simulator.run(
            seconds: 20, until: { users.producer.isDone || users.oracle.acknowledged.count > known })
        if !isServed { users.oracle.recordViolation("is not served while another folder is offline") }
    }

    private static func durableEnds(_ machine: Machine) -> [String: Int64] {
        var ends: [String: Int64] = [:]
        for status in machine.broker?.replicaStatus ?? [] { ends[status.id.topic] = status.recoveryPoint.rawValue }
        return ends
    }

    /// Reboots with a healthy disk, which loses unsynced data.
    private static func restart(
        _ simulator: Simulator, machine: Machine, users: [TopicClients], before: [String: Int64]
    ) {
        machine.kill(power: true)
        machine.start()
        if let failure = machine.failure { return users[0].oracle.recordViolation("did not start: \(failure)") }
        for user in users {
            let after = machine.broker?.replicaStatus.first { $0.id.topic == user.oracle.topic }
            if user.producer.hasTopic, after == nil { user.oracle.recordViolation("the topic was created and is gone") }
            user.oracle.lostPower(
                durableBelow: before[user.oracle.topic] ?? 0, end: after?.endOffset.rawValue ?? 0)
            user.consumer.rewind()
        }
    }

    /// No more faults: the producers must finish without another start, and new consumers read everything.
    private static func finish(
        _ simulator: Simulator, internet: VirtualInternet, machine: Machine, users: [TopicClients]
    ) {
        for user in users {
            let oracle = user.oracle
            guard simulator.run(seconds: 60, until: { user.producer.isDone }) else {
                return oracle.recordViolation("the producer does not come to an end")
            }
            let last = SimulatedConsumer(
                "last \(oracle.topic)", simulator: simulator, internet: internet, oracle: oracle)
            last.start()
            let isWhole = simulator.run(
                seconds: 60, until: { last.highWatermark >= 0 && last.offset == last.highWatermark })
            guard isWhole else {
                let status = machine.broker?.replicaStatus.first { $0.id.topic == oracle.topic }
                return oracle.recordViolation(
                    "the last consumer stays at \(last.offset): \(status.map { "\($0)" } ?? "no replica")")
            }
            oracle.final(last.records, from: last.startOffset, to: last.offset)
            simulator.addTrace("\(oracle.topic) ends at \(last.offset)")
        }
        machine.stop()
        if let failure = machine.failure { users[0].oracle.recordViolation("did not stop: \(failure)") }
    }
}
