// Checks the consistency of a log directory's checkpoints and partitions, and rewrites the checkpoints after a repair.
//
// The CLI's log check and repair commands use it, and `LogCheck` scans each partition. A fingerprint is a log's offset
// range and a digest of its segments, saved in `log-inventory` at a clean shutdown.

package import Basics
import Bytes
package import Environment

package struct DirectoryCheck {
    /// This constant and the next three are indexes into `checkpoints`.
    private static let recoveryPoints = 0
    private static let highWatermarks = 1
    private static let startOffsets = 2
    private static let cleanedOffsets = 3

    private let path: String
    private let fileSystem: any FileSystem
    /// Whether a running broker is using the directory. If so, checkpoints are not compared with the logs.
    private let isBrokerRunning: Bool
    /// The last run of the node ended with a clean shutdown.
    package let isClean: Bool
    /// Indexed like `LogDirectory.checkpointNames`, excluding stale entries of recreated topics. Nil for an unreadable
    /// file.
    private var checkpoints: [[TopicPartition: Offset]?] = []
    /// Topic IDs from the checkpoints and partition directories.
    private var topicIds: [String: Uuid] = [:]
    /// The log fingerprints from the clean shutdown, or nil if unknown.
    private var fingerprints: [TopicPartition: LogFingerprint]?
    package private(set) var findings: [LogFinding] = []

    /// Reads the checkpoints of the log directory at `path`.
    package init(_ path: String, fileSystem: any FileSystem, isBrokerRunning: Bool) throws(StorageError) {
        self.path = path
        self.fileSystem = fileSystem
        self.isBrokerRunning = isBrokerRunning
        let clean = try CheckpointFile.content(path + "/" + LogDirectory.cleanShutdownName, fileSystem: fileSystem)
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
                        .checkpoint, path: file,
                        text: "\(reason); the node ignores this file at startup, and repair recreates it"))
            }
        }
        if !isBrokerRunning, let epoch = clean.flatMap({ LogDirectory.brokerEpoch(in: $0.string) }) {
            do throws(StorageError) {
                fingerprints = try LogDirectory.readInventory(path, brokerEpoch: epoch, fileSystem: fileSystem)?
                    .filter { topicIds[$0.key.topic] == current[$0.key.topic] || current[$0.key.topic] == nil }
            } catch .malformed(let file, let reason) {
                findings.append(
                    LogFinding(
                        .checkpoint, path: file,
                        text: "\(reason); the node ignores this file at startup, and repair removes it"))
            }
        }
        topicIds.merge(current) { _, present in present }
        try findMissingDirectories()
    }

    /// Returns the IDs of the topics with a partition in this directory.
    private func readTopicIds() throws(StorageError) -> [String: Uuid] {
        var found: [String: Uuid] = [:]
        for partition in try partitions() where found[partition.topic] == nil {
            do throws(StorageError) {
                found[partition.topic] = try LogDirectory.topicId(in: directory(of: partition), fileSystem: fileSystem)
            } catch .malformed {
                // Without a topic ID, checkpoint entries are matched by name.
            }
        }
        return found
    }

    private mutating func findMissingDirectories() throws(StorageError) {
        guard let fingerprints else { return }
        let present = Set(try partitions())
        for (id, fingerprint) in fingerprints.sorted(by: { $0.key < $1.key })
        where fingerprint.end > fingerprint.start && !present.contains(id) {
            findings.append(
                LogFinding(
                    .missingRecords, path: directory(of: id), offset: fingerprint.start,
                    text:
                        """
                        the partition directory is missing; it contained offsets \
                        \(fingerprint.start)-\(fingerprint.end + -1)
                        """)
            )
        }
    }

    /// Returns the state of a log as the node's last run recorded it.
    private func previousState(of partition: TopicPartition, logEnd: Offset) -> PreviousLogState {
        func hasUnsyncedWrites() -> Bool {
            let lock = try? CheckpointFile.content(path + "/" + LogDirectory.lockName, fileSystem: fileSystem)
            return PageCacheId(of: path, fileSystem: fileSystem)?.matches(lock?.string ?? "") == true
        }
        // The same rule as in `LogDirectory.Checkpoints.previousEnd`.
        let synced = checkpoints[DirectoryCheck.recoveryPoints]?[partition] ?? .zero
        let committed = checkpoints[DirectoryCheck.highWatermarks]?[partition] ?? .zero
        let lacksCommitted = committed > max(synced, logEnd) && (lacksRecoveryPoints || hasUnsyncedWrites())
        let fingerprint = fingerprints?[partition]
        let isCompacted =
            checkpoints[DirectoryCheck.cleanedOffsets]?.keys.contains { $0.topic == partition.topic } ?? true
        return PreviousLogState(
            fingerprint: fingerprint, recoveryPoint: fingerprint?.end ?? (lacksCommitted ? committed : synced),
            isCompacted: isCompacted, missing: nil, startOffset: checkpoints[DirectoryCheck.startOffsets]?[partition])
    }

    /// Returns the offsets of a log that starts too late, ends too early, has unexplained gaps between its segments, or
    /// differs from its fingerprint at the clean shutdown.
    private func missingRecords(
        in report: LogReport, of partition: TopicPartition
    ) throws(StorageError) -> MissingRecords? {
        let previous = previousState(of: partition, logEnd: report.end)
        if previous.fingerprint != nil, previous.fingerprint == report.fingerprint { return nil }
        let formerStart = max(previous.fingerprint?.start ?? .zero, previous.startOffset ?? .zero)
        guard report.segments > 0 else { return MissingRecords([min(formerStart, previous.end)..<previous.end]) }
        // Damaged records are not missing, even those after the last good batch.
        let damaged = report.findings.compactMap(\.damage?.offsets)
        let end = damaged.contains { $0.lowerBound >= report.end } ? max(report.end, previous.end) : report.end
        let lost = try previous.lostOffsets(
            in: directory(of: partition), fileSystem: fileSystem, stored: min(report.start, end)..<end
        ) {
            report.gaps.map { $0.clamped(to: formerStart..<Offset(.max)) }
                .filter { !damaged.contains(where: $0.overlaps) }
        }
        let missing = MissingRecords(lost.ends + lost.gaps)
        guard missing == nil, damaged.isEmpty, let recorded = previous.fingerprint else { return missing }
        // Unless an unfinished repair has changed the fingerprint, any record may differ.
        let earlier = try? MissingRecords(reading: directory(of: partition), fileSystem: fileSystem)
        return earlier?.state == .repaired ? nil : MissingRecords([recorded.start..<recorded.end])
    }

    private func finding(for missing: MissingRecords, of partition: TopicPartition) -> LogFinding {
        LogFinding(
            .missingRecords, path: directory(of: partition), offset: missing.start,
            text:
                """
                offsets \(missing) are missing or have changed since the log was closed; the node restores them \
                from another replica, or serves the remaining records if there is none
                """)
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
        // Ignore the recovery point while a broker is running: it may truncate below that point and write different
        // epochs.
        let point = isBrokerRunning ? nil : partition.flatMap { checkpoints[DirectoryCheck.recoveryPoints]?[$0] }
        var check = LogCheck(
            directory, fileSystem: fileSystem, isBrokerRunning: isBrokerRunning, isClean: isClean,
            recoveryPoint: point ?? .zero,
            only: only)
        if let recorded = partition.flatMap({ fingerprints?[$0] }) { check.fingerprintStart = recorded.start }
        return try check.run()
    }

    /// Checks one partition: its directory, and its entries in the checkpoints.
    package func check(_ partition: TopicPartition) throws(StorageError) -> LogReport {
        var report = try report(on: directory(of: partition), partition: partition)
        do throws(StorageError) {
            _ = try LogDirectory.topicId(in: directory(of: partition), fileSystem: fileSystem)
        } catch .malformed(let file, let reason) {
            report.findings.append(LogFinding(.unreadable, path: file, text: reason))
        }
        // While a broker is running, the checkpoints may be older or newer than the log.
        guard !isBrokerRunning else { return report }
        if let found = report.fingerprint, found.end > found.start, let own = fingerprints?[partition], own != found,
            let owner = fingerprints?.filter({ $0.value == found }).keys.min()
        {
            report.findings.append(
                LogFinding(
                    .unreadable, path: directory(of: partition),
                    text: "the directory contains the log of \(owner); restore the directory names"))
            return report
        }
        report.missing = try missingRecords(in: report, of: partition)
        if let missing = report.missing { report.findings.append(finding(for: missing, of: partition)) }
        guard report.segments > 0, !report.findings.contains(where: { $0.kind == .damagedEnd }) else { return report }
        for (index, name) in LogDirectory.checkpointNames.enumerated() {
            // After a crash the high watermark may be above the end of the synced records.
            guard index != DirectoryCheck.highWatermarks || isClean else { continue }
            guard let checkpointed = checkpoints[index]?[partition], checkpointed > report.end else { continue }
            let consequence =
                index == DirectoryCheck.recoveryPoints
                ? "records that were synced to disk have been lost"
                : index == DirectoryCheck.startOffsets && hasInvalidStartOffset(partition)
                    ? "repair removes the entry" : "repair resets the entry to the log end offset"
            report.findings.append(
                LogFinding(
                    .checkpoint, path: path + "/" + name, offset: checkpointed,
                    text: """
                        lists offset \(checkpointed) for \(partition), but the log ends at \(report.end); \
                        \(consequence)
                        """))
        }
        return report
    }

    /// Whether the checkpointed log start offset is above the high watermark. Only committed records are deleted, so
    /// such an entry is corrupt.
    private func hasInvalidStartOffset(_ partition: TopicPartition) -> Bool {
        guard let start = checkpoints[DirectoryCheck.startOffsets]?[partition],
            let highWatermark = checkpoints[DirectoryCheck.highWatermarks]?[partition]
        else { return false }
        return start > max(highWatermark, checkpoints[DirectoryCheck.recoveryPoints]?[partition] ?? .zero)
    }

    /// Whether the recovery point checkpoint is unreadable. If so, all logs must be synced before it is rewritten.
    package var lacksRecoveryPoints: Bool { checkpoints[DirectoryCheck.recoveryPoints] == nil }

    /// Writes the checkpoints after a repair. `ends` has the new log end offsets; these logs are synced.
    package func writeCheckpoints(_ ends: [TopicPartition: Offset]) throws(StorageError) {
        // The inventory's fingerprints are stale after a repair.
        let inventory = path + "/" + LogDirectory.inventoryName
        try fileSystem.storage.removeIfPresent(inventory)
        for (index, name) in LogDirectory.checkpointNames.enumerated() {
            // Without recovery points, the high watermarks are the only evidence of a log that has vanished.
            let fallback = index == DirectoryCheck.recoveryPoints ? checkpoints[DirectoryCheck.highWatermarks] : nil
            var offsets = checkpoints[index] ?? fallback ?? [:]
            for (partition, end) in ends {
                if index == DirectoryCheck.recoveryPoints {
                    offsets[partition] = end
                } else if index == DirectoryCheck.highWatermarks, checkpoints[index] == nil {
                    offsets[partition] = end
                } else if index == DirectoryCheck.startOffsets, hasInvalidStartOffset(partition) {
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
