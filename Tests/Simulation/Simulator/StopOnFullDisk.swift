// Simulates a kill, or a graceful shutdown followed by a power loss, on a full or nearly full disk. The shutdown must
// finish with all acknowledged records durable. The node must start again, though it may not serve until there is
// space.

import Basics
import Environment

package enum StopOnFullDisk {
    /// Runs once per free byte count. Returns the violations and the number of clean shutdown markers written.
    package static func run(seed: UInt64, free: [Int], isKilled: Bool = false) -> (violations: [String], noted: Int) {
        var (violations, noted): ([String], Int) = ([], 0)
        for bytes in free {
            let simulator = Simulator(seed: seed)
            let internet = VirtualInternet(simulator)
            // Small segments, whose indexes are rebuilt after a kill.
            let machine = Machine(
                simulator, internet: internet,
                settings: [
                    ("internal.metadata.log.segment.bytes", "500"),
                    ("metadata.log.max.record.bytes.between.snapshots", "600"),
                ])
            let oracle = PartitionOracle(simulator, policy: .keepAll, usesFsync: false)
            let producer = SimulatedProducer(simulator, internet: internet, oracle: oracle, total: 60)
            machine.start()
            producer.start()
            if !simulator.run(seconds: 60, until: { producer.isDone }) {
                oracle.recordViolation("the producer does not come to an end")
            }
            machine.disk.faults.change(below: "/data") { $0.capacity = machine.disk.used("/data") + bytes }
            if !isKilled { machine.stop() }
            if let failure = machine.failure { oracle.recordViolation("did not stop in order: \(failure)") }
            if machine.disk["/data/.kafka_cleanshutdown"] != nil { noted += 1 }
            machine.kill(power: !isKilled)
            machine.start()
            _ = simulator.run(seconds: 3, until: { machine.failure != nil })
            if let failure = machine.failure { oracle.recordViolation("did not start on a full disk: \(failure)") }
            machine.disk.faults.repair()
            let last = SimulatedConsumer("last", simulator: simulator, internet: internet, oracle: oracle)
            last.start()
            let newest = oracle.acknowledged.keys.max() ?? -1
            if !simulator.run(seconds: 60, until: { last.offset > newest }) {
                oracle.recordViolation("not all can be read")
            }
            oracle.final(last.records, from: last.startOffset, to: last.offset)
            violations += oracle.violations.map { "\(bytes) bytes free: \($0)" }
        }
        return (violations, noted)
    }
}
