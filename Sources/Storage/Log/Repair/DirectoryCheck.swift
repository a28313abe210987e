// The check of a whole log directory: its checkpoints and its partitions. After a repair it writes the checkpoints.

package import Basics
import Bytes
package import Environment

package struct DirectoryCheck {
    private static let recoveryPoints = 0
    private static let highWatermarks = 1
    private static let startOffsets = 2
    private static let cleanedOffsets = 3

    private let path: String
    private let fileSystem: any FileSystem
    private let isOnline: Bool
    /// The last run of the node ended with a clean shutdown.
    package let isClean: Bool
    /// In the order of `LogDirectory.checkpointNames`, without entries of former topics; nil for one that cannot be
    /// read.
    private var checkpoints: [[TopicPartition: Offset]?] = []
    /// The ids of the topics in the checkpoints and in the partition directories.
    private var topicIds: [String: Uuid] = [:]
    /// The shapes of the logs at the clean shutdown; nil if they are not known.
    private var shapes: [TopicPartition: LogShape]?
    package private(set) var findings: [LogFinding] = []

    /// Reads the checkpoints of the log directory at `path`.
    package init(_ path: String, fileSystem: any FileSystem, isOnline: Bool) throws(StorageError) {
        self.path = path
        self.fileSystem = fileSystem
        self.isOnline = isOnline
        let clean = try CheckpointFile.content(path + "/" + LogDirectory.cleanName, fileSystem: fileSystem)
        isClean = clean != nil
        let current = try readTopicIds()
        for name in LogDirectory.checkpointNames {
            do throws(StorageError) {
                let found =
                    try OffsetCheckpoint(reading: path + "/" + name, fileSystem: fileSystem) ?? OffsetCheckpoint()
                checkpoints.append(found.offsets(ofCurrent: { current[$0] }))
                topicIds.merge(found.topicIds) { known, _ in known }
            } catch .malformed(let file, let reason) {
                checkpoints.append(nil)
                findings.append(
                    LogFinding(
                        .checkpoint, path: file, text: "\(reason); a node starts without it, and repair makes it anew"))
            }
        }
        if !isOnline, let epoch = clean.flatMap({ LogDirectory.brokerEpoch(in: $0.string) }) {
            do throws(StorageError) {
                shapes = try LogDirectory.readInventory(path, brokerEpoch: epoch, fileSystem: fileSystem)?
                    .filter { topicIds[$0.key.topic] == current[$0.key.topic] || current[$0.key.topic] == nil }
            } catch .malformed(let file, let reason) {
                findings.append(
                    LogFinding(
                        .checkpoint, path: file, text: "\(reason); a node starts without it, and repair removes it"))
            }
        }
        topicIds.merge(current) { _, present in present }
        try findMissingDirectories()
    }

    /// Returns the ids of the topics that have a partition here.
    private func readTopicIds() throws(StorageError) -> [String: Uuid] {
        var found: [String: Uuid] = [:]
        for partition in try partitions() where found[partition.topic] == nil {
            do throws(StorageError) {
                found[partition.topic] = try LogDirectory.topicId(in: directory(of: partition), fileSystem: fileSystem)
            } catch .malformed {
                // The name alone tells which entries belong to the topic.
            }
        }
        return found
    }

    private mutating func findMissingDirectories() throws(StorageError) {
        guard let shapes else { return }
        let present = Set(try partitions())
        for (id, shape) in shapes.sorted(by: { $0.key < $1.key }) where shape.end > shape.start && !present.contains(id)
        {
            findings.append(
                LogFinding(
                    .missingRecords, path: directory(of: id), offset: shape.start,
                    text: "the partition directory is missing, with offsets \(shape.start)-\(shape.end + -1)"))
        }
    }

    /// Returns a finding if the log lacks records that it had at the clean shutdown.
    private func missing(_ report: LogReport, partition: TopicPartition) -> LogFinding? {
        let noted = shapes?[partition]
        if noted != nil, noted == report.shape { return nil }
        // Compaction leaves gaps, too.
        let isCompacted =
            checkpoints[DirectoryCheck.cleanedOffsets]?.keys.contains { $0.topic == partition.topic } ?? true
        var ranges = isCompacted ? [] : report.gaps
        if let noted, noted.end > report.end { ranges.append(report.end..<noted.end) }
        if ranges.isEmpty, let noted { ranges = [noted.start..<noted.end] }
        guard let missing = MissingRecords(ranges) else { return nil }
        return LogFinding(
            .missingRecords, path: directory(of: partition), offset: missing.start,
            text:
                "offsets \(missing) are missing, or not what they were when the log was closed; another replica gives them back, and a"
                + " lone node serves the rest")
    }

    /// The partitions of the log directory, sorted.
    package func partitions() throws(StorageError) -> [TopicPartition] {
        try LogDirectory.partitions(in: path, fileSystem: fileSystem)
    }

    package func directory(of partition: TopicPartition) -> String { path + "/" + partition.description }

    /// Checks one partition directory, or only the segment that begins at `only`.
    package func report(
        on directory: String, partition: TopicPartition?, only: Offset? = nil
    ) throws(StorageError) -> LogReport {
        // A running broker may truncate the log below this recovery point, and write other epochs.
        let point = isOnline ? nil : partition.flatMap { checkpoints[DirectoryCheck.recoveryPoints]?[$0] }
        var check = LogCheck(
            directory, fileSystem: fileSystem, isOnline: isOnline, isClean: isClean, recoveryPoint: point ?? .zero,
            only: only)
        return try check.run()
    }

    /// Checks one partition: its directory, and its entries in the checkpoints.
    package func check(_ partition: TopicPartition) throws(StorageError) -> LogReport {
        var report = try report(on: directory(of: partition), partition: partition)
        // While a broker runs, the checkpoints are older or newer than the log.
        if !isOnline, report.segments > 0, !report.findings.contains(where: { $0.damage != nil }),
            let finding = missing(report, partition: partition)
        {
            report.findings.append(finding)
        }
        guard !isOnline, report.segments > 0, !report.findings.contains(where: { $0.kind == .damagedEnd }) else {
            return report
        }
        for (index, name) in LogDirectory.checkpointNames.enumerated() {
            // After a crash the high watermark may be above the end of the synced records.
            guard index != DirectoryCheck.highWatermarks || isClean else { continue }
            guard let said = checkpoints[index]?[partition], said > report.end else { continue }
            let meaning =
                index == DirectoryCheck.recoveryPoints
                ? "records that were durable are gone"
                : index == DirectoryCheck.startOffsets && hasImpossibleStart(partition)
                    ? "repair removes the entry" : "repair sets it to the end"
            report.findings.append(
                LogFinding(
                    .checkpoint, path: path + "/" + name, offset: said,
                    text: "says \(said) of \(partition), whose log ends at \(report.end); \(meaning)"))
        }
        return report
    }

    /// Whether the log start offset in the checkpoint is above the high watermark. Only committed records are deleted,
    /// so it is damaged.
    private func hasImpossibleStart(_ partition: TopicPartition) -> Bool {
        guard let start = checkpoints[DirectoryCheck.startOffsets]?[partition],
            let highWatermark = checkpoints[DirectoryCheck.highWatermarks]?[partition]
        else { return false }
        return start > max(highWatermark, checkpoints[DirectoryCheck.recoveryPoints]?[partition] ?? .zero)
    }

    /// Whether the checkpoint of the recovery points cannot be read. Then all logs must be synced before it is written
    /// again.
    package var lacksRecoveryPoints: Bool { checkpoints[DirectoryCheck.recoveryPoints] == nil }

    /// Writes the checkpoints after a repair. `ends` has the new log end offsets; these logs are synced.
    package func writeCheckpoints(_ ends: [TopicPartition: Offset]) throws(StorageError) {
        // The shapes in this file are those from before the repair.
        let inventory = path + "/" + LogDirectory.inventoryName
        try fileSystem.storage.removeIfPresent(inventory)
        for (index, name) in LogDirectory.checkpointNames.enumerated() {
            var offsets = checkpoints[index] ?? [:]
            for (partition, end) in ends {
                if index == DirectoryCheck.recoveryPoints {
                    offsets[partition] = end
                } else if index == DirectoryCheck.highWatermarks, checkpoints[index] == nil {
                    offsets[partition] = end
                } else if index == DirectoryCheck.startOffsets, hasImpossibleStart(partition) {
                    offsets[partition] = nil
                } else if let known = offsets[partition] {
                    offsets[partition] = min(known, end)
                }
            }
            guard checkpoints[index] == nil || checkpoints[index] != offsets else { continue }
            try OffsetCheckpoint(offsets, topicIds: topicIds).write(to: name, in: path, fileSystem: fileSystem)
        }
    }
}
