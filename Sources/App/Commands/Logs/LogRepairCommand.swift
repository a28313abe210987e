// `martlet log repair DIR`: prints the possible repairs for a stopped broker's log directory; `--execute` applies them.
// A finding with `damage` is a range of corrupt segment bytes, for which the user must choose between dropping and
// truncating. Indexes and checkpoints are simply rebuilt. Metadata snapshots and unreadable files cannot be repaired,
// and make `--execute` exit with 1.

import Basics
import Bytes
import ClientCore
import CommandKit
import Environment
import Log
import Reactor

enum LogRepairCommand {
    static let spec = CommandSpec(
        name: "repair", summary: "Repair a damaged log directory; without --execute only print the plan.",
        arguments: "DIR",
        details: """
            Damaged bytes are saved to SEGMENT.log.POSITION.damaged. With --drop-damaged, intact batches \
            keep\ntheir offsets, leaving a gap in the log. With --truncate, the log is cut off at the first \
            damaged\nbatch. Invalid indexes, snapshots and checkpoints are rebuilt.
            """,
        options: [
            OptionSpec("--drop-damaged", "Remove damaged bytes from the segments."),
            OptionSpec("--truncate", "Truncate damaged logs before the damage."),
            CommandSpec.textOutputOption,
        ] + CommandSpec.planOptions("Apply the repairs."),
        examples: [
            ("martlet log repair data", "print the possible repairs"),
            ("martlet log repair data --drop-damaged --execute", "keep every good batch"),
            ("martlet log repair data --truncate --execute", "keep the records before the damage"),
        ],
        isClient: false, runReturningExitCode: run)

    @Sendable private static func run(_ arguments: Arguments) throws -> Int32 {
        let path = LogTarget.trimmed(try arguments.required(0, name: "DIR"))
        try arguments.requireAtMost(1)
        let drops = arguments.has("--drop-damaged")
        let truncates = arguments.has("--truncate")
        guard !drops || !truncates else {
            throw UsageError(description: "--drop-damaged and --truncate cannot be combined")
        }
        let mode: LogRepair.Mode? = drops ? .dropDamaged : truncates ? .truncate : nil
        let repair = RepairRun(path, mode: mode, executes: arguments.shouldExecute, isJson: try arguments.wantsJson())
        return try repair.output.flushing { try repair.run() }
    }
}

private struct CheckedLog {
    var partition: TopicPartition
    var report: LogReport
}

private struct RepairRun {
    /// The metadata log must not have gaps, and the node's state depends on all of its records.
    private static let metadata = TopicPartition("__cluster_metadata", 0)

    private let path: String
    private let mode: LogRepair.Mode?
    private let executes: Bool
    private let isJson: Bool
    private let files = RealFileSystem()
    let output = Output(.report)

    init(_ path: String, mode: LogRepair.Mode?, executes: Bool, isJson: Bool) {
        self.path = path
        self.mode = mode
        self.executes = executes
        self.isJson = isJson
    }

    func run() throws -> Int32 {
        guard case .logDirectory = try LogTarget(path, files: files),
            try files.attributes(path + "/meta.properties") != nil
        else {
            throw Failure(
                "\(path) is not a log directory; repair needs the whole directory with its checkpoints", code: .notFound
            )
        }
        let lock = try LogTarget.lock(path, files: files)
        let directory = try DirectoryCheck(path, fileSystem: files, isBrokerRunning: false)
        let partitions = try directory.partitions()
        if executes {
            for partition in partitions {
                for action in try LogRepair.recoverInterruptedSwaps(
                    directory.directory(of: partition), fileSystem: files)
                {
                    try write("repaired", text: "\(action)", of: partition)
                }
            }
        }
        var reports: [CheckedLog] = []
        for partition in partitions {
            reports.append(CheckedLog(partition: partition, report: try directory.check(partition)))
        }
        try show(directory.findings, reports: reports)
        let code = try executes ? execute(directory, reports: reports) : 0
        withExtendedLifetime(lock) {}
        return code
    }

    // MARK: Output

    private func write(_ finding: LogFinding) throws {
        try output.write((isJson ? finding.json.encoded : finding.line) + "\n")
    }

    /// Prints a line that is not a finding. In JSON, `kind` and `meaning` are named like the fields of a finding.
    private func write(_ kind: String, text: String, of partition: TopicPartition? = nil) throws {
        guard isJson else { return try output.write((partition.map { "\($0): " } ?? "") + text + "\n") }
        let line = Json.object([
            ("kind", .string(kind)), ("topic", .optional(partition?.topic)),
            ("partition", partition.map { .int($0.partition) } ?? .null), ("meaning", .string(text)),
        ])
        try output.write(line.encoded + "\n")
    }

    // MARK: Plan

    private func show(_ findings: [LogFinding], reports: [CheckedLog]) throws {
        for finding in findings { try write(finding) }
        for checked in reports {
            let partition = checked.partition
            let report = checked.report
            for finding in report.findings { try write(finding) }
            try printRepairOptions(partition, report: report)
        }
        guard findings.isEmpty, reports.allSatisfy({ $0.report.findings.isEmpty }) else { return }
        try write("healthy", text: "\(path) has no problems")
    }

    private func printRepairOptions(_ partition: TopicPartition, report: LogReport) throws {
        let damaged = report.findings.filter { $0.damage != nil }
        guard !executes, let first = damaged.first, let offset = first.offset else { return }
        if partition != RepairRun.metadata {
            let bytes = damaged.reduce(0) { $0 + ($1.damage?.bytes.count ?? 0) }
            try write(
                "option",
                text: "--drop-damaged removes \(bytes) bytes in \(damaged.count) places and keeps all"
                    + " \(report.records) good records at their offsets", of: partition)
        }
        try write(
            "option",
            text: "--truncate ends the log at offset \(offset) and removes \(first.recordsAfter) good"
                + " records after it", of: partition)
        let openCount = Set(damaged.flatMap(\.openTransactions)).count
        guard openCount > 0 else { return }
        try write(
            "warning", text: "\(counted(openCount, singular: "transaction")) may lose a commit or abort marker",
            of: partition)
    }

    // MARK: Repair

    private func execute(
        _ directory: DirectoryCheck, reports: [CheckedLog]
    ) throws -> Int32 {
        // A repair removes the fingerprints by which the node recognizes swapped directories.
        for checked in reports {
            let path = directory.directory(of: checked.partition)
            if let finding = checked.report.findings.first(where: { $0.kind == .unreadable && $0.path == path }) {
                throw Failure("cannot repair \(path): \(finding.text)")
            }
        }
        let needsMode = reports.contains { $0.report.findings.contains { $0.damage != nil } }
        guard !needsMode || mode != nil else {
            throw UsageError(description: "some batches are damaged; choose --drop-damaged or --truncate")
        }
        if mode == .dropDamaged, reports.contains(where: { $0.partition == RepairRun.metadata && isDamaged($0.report) })
        {
            throw Failure(
                """
                the metadata log must not have gaps; use --truncate, which loses the later metadata records of \
                this node
                """
            )
        }
        var endOffsets: [TopicPartition: Offset] = [:]
        var unrepairedCount = 0
        for checked in reports where !checked.report.findings.isEmpty || directory.lacksRecoveryPoints {
            let partition = checked.partition
            let report = checked.report
            if partition == RepairRun.metadata, lacksRecords(report) {
                try MetadataLogMarker.recordsRemoved.create(in: directory.directory(of: partition), fileSystem: files)
            }
            var repair = LogRepair(directory.directory(of: partition), fileSystem: files, report: report)
            if partition != RepairRun.metadata { try repair.recordLoss() }
            let end = try repair.run(isDamaged(report) ? mode : nil)
            if mode == .dropDamaged { try recordLostEnd(of: checked, in: directory) }
            // Without segments, only the checkpoints know where the log starts.
            if report.segments > 0 { endOffsets[partition] = end }
            for action in repair.actions { try write("repaired", text: "\(action)", of: partition) }
            for transaction in repair.doubtfulTransactions { try warn(about: transaction, in: partition) }
            let unrepairable = report.findings.filter { $0.kind == .metadataSnapshot || $0.kind == .unreadable }
            for finding in unrepairable {
                try write("unrepaired", text: "cannot repair \(finding.path)", of: partition)
            }
            unrepairedCount += unrepairable.count
        }
        if !directory.findings.isEmpty || !endOffsets.isEmpty {
            try directory.writeCheckpoints(endOffsets)
            try write("repaired", text: "updated the checkpoints of \(path)")
        }
        return unrepairedCount == 0 ? 0 : Failure.Code.failure.rawValue
    }

    /// Damage at the end of a log hides whether later segments are missing. Once it is dropped, a second check finds all
    /// offsets that must not be reused.
    private func recordLostEnd(of checked: CheckedLog, in directory: DirectoryCheck) throws {
        guard checked.report.findings.contains(where: { $0.kind == .damagedEnd }) else { return }
        let report = try directory.check(checked.partition)
        guard report.findings.contains(where: { $0.kind == .missingRecords }) else { return }
        try LogRepair(directory.directory(of: checked.partition), fileSystem: files, report: report).recordLoss()
    }

    private func warn(about transaction: InterruptedTransaction, in partition: TopicPartition) throws {
        try write(
            "warning",
            text: """
                the transaction of producer \(transaction.producerId) that starts at offset \(transaction.firstOffset) \
                may have lost its marker; unless another replica is complete, it takes the outcome of that producer's \
                next transaction, so check its records and run martlet transaction find-hanging
                """, of: partition)
    }

    /// Whether the repaired log may lack records that were synced. A checkpoint finding means that the log ends below
    /// a checkpointed offset.
    private func lacksRecords(_ report: LogReport) -> Bool {
        isDamaged(report) || report.findings.contains { $0.kind == .missingRecords || $0.kind == .checkpoint }
    }

    private func isDamaged(_ report: LogReport) -> Bool { report.findings.contains { $0.damage != nil } }
}
