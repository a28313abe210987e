// Runs the steps of `martlet log verify` and `martlet log repair` on a stopped node.

import Basics
import Log

enum LogTools {
    static func verify(_ node: ClusterNode) throws(StorageError) -> [LogFinding] {
        var findings: [LogFinding] = []
        for path in node.plan.directories {
            let directory = try DirectoryCheck(path, fileSystem: node.machine.disk, isBrokerRunning: false)
            findings += directory.findings
            for partition in try directory.partitions() { findings += try directory.check(partition).findings }
        }
        return findings
    }

    /// Returns the number of damaged places in the segments.
    static func repair(_ partition: TopicPartition, in path: String, on machine: Machine, mode: LogRepair.Mode)
        throws(StorageError) -> Int
    {
        let directory = try DirectoryCheck(path, fileSystem: machine.disk, isBrokerRunning: false)
        try LogRepair.recoverInterruptedSwaps(directory.directory(of: partition), fileSystem: machine.disk)
        let report = try directory.check(partition)
        guard !report.findings.isEmpty else { return 0 }
        var repair = LogRepair(directory.directory(of: partition), fileSystem: machine.disk, report: report)
        try repair.recordLoss()
        let end = try repair.run(mode)
        try directory.writeCheckpoints(report.segments > 0 ? [partition: end] : [:])
        machine.simulator.addTrace("REPAIR \(machine.name) \(partition): \(repair.actions)")
        return report.findings.count { $0.damage != nil }
    }
}
