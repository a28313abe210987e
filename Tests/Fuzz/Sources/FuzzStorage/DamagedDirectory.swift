// A node's log folder in memory, and all that a node and a repair do with one, whatever its files say.
//
// The tests of the log use it, too, with bits that are flipped by chance.

import Basics
import Bytes
import Environment
import Log
import Records
#if canImport(TestKit)
    // The fuzzers have `MemoryFiles` as a file of their own.
    import TestKit
#endif

/// The files of a log folder by their paths.
struct DamagedDirectory {
    private static let root = "d"
    private static let plain = TopicPartition("t", 0)
    private static let compacted = TopicPartition("c", 0)

    private static func configuration(of partition: TopicPartition) -> LogConfiguration {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 700
        configuration.indexIntervalBytes = 100
        configuration.isCompacted = partition == compacted
        configuration.hasDeletePolicy = partition != compacted
        return configuration
    }

    /// What a node leaves that stopped in order: a log with transactions under two leaders, and a compacted one.
    static let whole: [String: [UInt8]] = {
        do {
            return try written()
        } catch {
            fatalError("a folder in memory can be written: \(error)")
        }
    }()

    private static func written() throws -> [String: [UInt8]] {
        let files = MemoryFiles()
        let logs = try LogDirectory(root, fileSystem: files)
        try logs.createPartitions([plain, compacted], topicId: Uuid(high: 1, low: 2))
        var checkpoints = LogDirectory.Checkpoints()
        var shapes: [TopicPartition: LogFingerprint] = [:]
        for partition in [plain, compacted] {
            let log = try open(partition, logs, LogDirectory.Checkpoints())
            for index in 0..<30 {
                if index % 15 == 0 { log.beginEpoch(LeaderEpoch(Int32(truncatingIfNeeded: index))) }
                try append(try batch(index, isTransactional: partition == plain), to: log)
            }
            if partition == compacted { try compact(log) }
            try log.close()
            shapes[partition] = log.fingerprint
            checkpoints.recoveryPoints[partition] = log.endOffset
            checkpoints.highWatermarks[partition] = log.endOffset
            checkpoints.cleanedOffsets[partition] = log.compaction.cleanedOffset
        }
        checkpoints.startOffsets[plain] = Offset(1)
        let known = checkpoints
        try logs.write { known }
        try logs.writeCleanerCheckpoint { OffsetCheckpoint(known.cleanedOffsets) }
        try logs.writeCleanShutdownMarker(brokerEpoch: 7, fingerprints: shapes)
        return files.all
    }

    private static func batch(_ index: Int, isTransactional: Bool) throws -> RecordBatch {
        var builder = RecordBatchBuilder()
        let time = Timestamp(milliseconds: 1_000 + Int64(index))
        builder.producerId = 5
        builder.producerEpoch = 0
        builder.isTransactional = isTransactional
        if isTransactional, index % 4 == 3 {
            let marker = TransactionMarker(isCommit: index % 8 == 3, coordinatorEpoch: 0)
            builder.isControl = true
            builder.append(timestamp: time, key: marker.key, value: marker.value)
        } else {
            for number in 0..<2 {
                let value = [UInt8](repeating: UInt8(truncatingIfNeeded: index), count: 20 + index * 7 % 60)
                builder.append(
                    timestamp: time, key: ByteSlice([UInt8(truncatingIfNeeded: (index + number) % 6)]),
                    value: ByteSlice(value))
            }
        }
        guard let batch = RecordBatch(try builder.finish()) else { throw StorageError.closed }
        return batch
    }

    private static func open(
        _ partition: TopicPartition, _ logs: LogDirectory, _ checkpoints: LogDirectory.Checkpoints
    ) throws(StorageError) -> PartitionLog {
        var loader = LogLoader(
            partition: partition, directory: logs.directory(of: partition), fileSystem: logs.fileSystem,
            configuration: configuration(of: partition), isClean: logs.isClean,
            recoveryPoint: checkpoints.recoveryPoints[partition] ?? .zero, unsynced: checkpoints.unsynced,
            handles: SegmentHandles(limit: 2))
        let log = try loader.load(startOffset: checkpoints.startOffsets[partition] ?? .zero)
        log.recordCompacted(below: checkpoints.cleanedOffsets[partition])
        return log
    }

    // MARK: Use

    private static func append(_ batch: RecordBatch, to log: PartitionLog) throws(StorageError) {
        var plan = log.plan([batch], epoch: LeaderEpoch(20), at: Instant(nanoseconds: 0))
        do throws(StorageError) {
            try log.write(&plan)
        } catch {
            log.rollBack(plan)
            throw error
        }
        log.publish(plan)
    }

    private static func compact(_ log: PartitionLog) throws(StorageError) {
        try log.syncSealed()
        let now = Timestamp(milliseconds: 1_000_000)
        let range = try log.cleanableRange(stable: log.endOffset, now: now)
        guard range.end > range.firstDirty else { return }
        let run = try CompactionRun(
            log, range: range, offsetMap: CompactionRun.OffsetMapOptions(bytes: 1 << 12, loadFactor: 0.9, seed: (3, 4)),
            now: now)
        while true {
            guard let cleaned = try run.step().cleaned else { continue }
            return log.recordCompacted(below: cleaned)
        }
    }

    /// Every fetch comes further, or says why it does not.
    private static func read(_ log: PartitionLog) {
        var offset = log.startOffset
        while offset < log.endOffset {
            guard let answer = try? log.read(from: offset, limit: log.endOffset, maxBytes: 500, minOneBatch: true),
                let region = answer.region, let file = region.source as? any File,
                let bytes = try? file.read(at: region.position, count: region.count)
            else {
                offset = offset + 1
                continue
            }
            _ = try? log.abortedTransactions(in: answer, mayWait: true)
            var next = offset
            for batch in RecordBatchSequence(bytes) { next = batch.header.nextOffset }
            precondition(next > offset, "a fetch comes further")
            offset = next
        }
        for time in [Int64.min, 0, 1_010, .max] {
            _ = try? log.firstOffset(atOrAfter: Timestamp(milliseconds: time), limit: log.endOffset)
        }
        _ = try? log.maxTimestamp(limit: log.endOffset)
    }

    /// What a node does with each log of `files` until it stops.
    static func serve(_ files: [String: [UInt8]]) {
        guard let logs = try? LogDirectory(root, fileSystem: MemoryFiles(files)),
            let checkpoints = try? logs.readCheckpoints()
        else { return }
        for partition in (try? logs.partitions()) ?? [] {
            _ = try? logs.topicId(of: partition)
            guard let log = try? open(partition, logs, checkpoints) else { continue }
            read(log)
            if let batch = try? batch(0, isTransactional: false) { try? append(batch, to: log) }
            _ = try? log.expiry(now: Timestamp(milliseconds: 1_000_000_000_000), highWatermark: log.endOffset)
            if partition == compacted { try? compact(log) }
            read(log)
            _ = try? log.batches(from: log.startOffset, maxBytes: 300)
            _ = try? log.truncate(to: Offset((log.startOffset.rawValue + log.endOffset.rawValue) / 2))
            read(log)
            log.advanceStart(to: log.endOffset)
            _ = try? log.removeBelowStart()
            try? log.close()
        }
    }

    /// Repairs `files`, and answers what is wrong afterwards: a log that cannot be opened, or faults that are still
    /// found.
    static func repair(_ files: [String: [UInt8]], _ mode: LogRepair.Mode) -> [String] {
        let memory = MemoryFiles(files)
        var wrong: [String] = []
        do {
            let checked = try DirectoryCheck(root, fileSystem: memory, isBrokerRunning: false)
            var ends: [TopicPartition: Offset] = [:]
            for partition in try checked.partitions() {
                let directory = checked.directory(of: partition)
                try LogRepair.recoverInterruptedSwaps(directory, fileSystem: memory)
                let report = try checked.check(partition)
                var repair = LogRepair(
                    directory, fileSystem: memory, report: report, configuration: configuration(of: partition))
                ends[partition] = try repair.run(report.findings.contains { $0.damage != nil } ? mode : nil)
            }
            try checked.writeCheckpoints(ends)
            let again = try DirectoryCheck(root, fileSystem: memory, isBrokerRunning: false)
            for partition in try again.partitions() {
                // What was taken out is still missing, and nobody knows which is right where epochs and batches
                // disagree. Only an operator can restore a topic ID.
                wrong += try again.check(partition).findings
                    .filter { $0.kind != .missingRecords && $0.kind != .leaderEpochs }
                    .filter { !$0.path.hasSuffix("/partition.metadata") }
                    .map { "\($0.kind) \($0.path): \($0.text)" }
            }
            let logs = try LogDirectory(root, fileSystem: memory)
            let checkpoints = try logs.readCheckpoints()
            for partition in try logs.partitions() { read(try open(partition, logs, checkpoints)) }
        } catch {
            wrong.append("\(error)")
        }
        return wrong
    }
}
