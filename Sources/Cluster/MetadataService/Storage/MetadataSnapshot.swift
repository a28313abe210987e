// Metadata snapshot files (KIP-630). The file name contains the snapshot's end offset and the epoch of its last record.
// The layout is:
//
//     control batch    snapshot header with the timestamp of the last record below the end; kraft.version; voters
//     batches          the image as records, whose offsets begin at 0
//     control batch    snapshot footer, without which the file is incomplete
//
// A snapshot is written to a temporary file, synced and renamed, and then its directory is synced. Only then may the
// log below its end offset be deleted, oldest segments first.

import Basics
import Bytes
import ClusterImage
import Environment
import KafkaProtocol
import Log
import Raft
import Records

/// The metadata of all records below `end`.
struct MetadataSnapshot: Sendable {
    var end: Offset
    var epoch: LeaderEpoch
    /// Nil for a static quorum (kraft.version 0).
    var voters: VotersRecord?
    var records: [VersionedRecord]
    /// Timestamp of the last record below `end`.
    var timestamp: Timestamp

    /// A new batch starts after this many bytes of records.
    private static let maxBatchBytes = 512 << 10

    /// Returns the batches of the snapshot file.
    func batches(at time: Timestamp) -> [RecordBatch] {
        var controlRecords = [
            RaftControlType.snapshotHeader.record(
                SnapshotHeaderRecord { $0.lastContainedLogTimestamp = timestamp.milliseconds })
        ]
        if let voters {
            controlRecords.append(RaftControlType.kraftVersion.record(KRaftVersionRecord { $0.kRaftVersion = 1 }))
            controlRecords.append(RaftControlType.voters.record(voters))
        }
        var batches: [RecordBatch] = []
        var next = Offset.zero
        func add(_ records: [PlainRecord], isControl: Bool) {
            batches.append(
                RecordBatch(plain: records, at: next, epoch: epoch, timestamp: time, isControl: isControl))
            next = next + Int64(records.count)
        }
        add(controlRecords, isControl: true)
        var pending: [PlainRecord] = []
        var bytes = 0
        for record in records {
            let plain = record.plain
            pending.append(plain)
            bytes += plain.value?.count ?? 0
            guard bytes >= MetadataSnapshot.maxBatchBytes else { continue }
            add(pending, isControl: false)
            pending = []
            bytes = 0
        }
        if !pending.isEmpty { add(pending, isControl: false) }
        add([RaftControlType.snapshotFooter.record(SnapshotFooterRecord())], isControl: true)
        return batches
    }
}

extension MetadataStore {
    /// A snapshot file.
    struct SnapshotFile: Sendable {
        var end: Offset
        var epoch: LeaderEpoch
        var name: String
    }

    private static let suffix = ".checkpoint"

    static func snapshotName(end: Offset, epoch: LeaderEpoch) -> String {
        padded(end.rawValue, width: 20) + "-" + padded(Int64(epoch.rawValue), width: 10) + suffix
    }

    private static func padded(_ value: Int64, width: Int) -> String {
        let digits = String(value)
        return String(repeating: "0", count: max(0, width - digits.count)) + digits
    }

    private static func parse(_ name: String) -> SnapshotFile? {
        guard name.hasSuffix(suffix) else { return nil }
        let parts = name.dropLast(suffix.count).split(separator: "-")
        guard parts.count == 2, parts[0].count == 20, parts[1].count == 10, let end = Int64(parts[0]),
            let epoch = Int32(parts[1]), end >= 0
        else { return nil }
        return SnapshotFile(end: Offset(end), epoch: LeaderEpoch(epoch), name: name)
    }

    /// Returns the snapshots, oldest first.
    func snapshots() throws(StorageError) -> [SnapshotFile] {
        try fileSystem.storage.entries(directory).compactMap { MetadataStore.parse($0.name) }
            .sorted { ($0.end, $0.epoch) < ($1.end, $1.epoch) }
    }

    /// Returns all batches of a snapshot; throws `.corrupt` if it is incomplete.
    func batches(of snapshot: SnapshotFile) throws(StorageError) -> [RecordBatch] {
        try batches(in: directory + "/" + snapshot.name)
    }

    /// Returns the batches in the `bootstrap.checkpoint` file that older Kafka releases write when formatting; empty if
    /// the file does not exist.
    func legacyBootstrap(in directory: String) throws(StorageError) -> [RecordBatch] {
        let path = directory + "/bootstrap.checkpoint"
        return try fileSystem.storage.attributes(path) == nil ? [] : batches(in: path)
    }

    private func batches(in path: String) throws(StorageError) -> [RecordBatch] {
        let (file, size) = try fileSystem.storage.openWithSize(path)
        var scanner = SegmentScanner(file, offset: .zero, fileSize: size)
        var batches: [RecordBatch] = []
        while let batch = try scanner.next() { batches.append(batch) }
        if let cause = scanner.cause {
            throw .corrupt(path: path, position: scanner.position, reason: cause.description)
        }
        guard batches.first.flatMap(MetadataStore.controlTypes)?.first == .snapshotHeader,
            batches.last.flatMap(MetadataStore.controlTypes)?.last == .snapshotFooter
        else { throw .corrupt(path: path, position: size, reason: "the snapshot is missing its header or footer") }
        return batches
    }

    private static func controlTypes(_ batch: RecordBatch) -> [RaftControlType?]? {
        guard batch.header.isControl else { return nil }
        return try? batch.plainRecords().map { RaftControlType(key: $0.record.key) }
    }

    /// Writes and syncs a snapshot.
    func write(_ snapshot: MetadataSnapshot, at time: Timestamp) throws(StorageError) {
        let content = ByteSlice(snapshot.batches(at: time).flatMap(\.bytes.array))
        try CheckpointFile.replace(
            MetadataStore.snapshotName(end: snapshot.end, epoch: snapshot.epoch), in: directory, with: content,
            fileSystem: fileSystem)
    }

    // MARK: Snapshot transfer

    /// Returns up to `maxBytes` bytes of a snapshot starting at `position`, and the snapshot's total size.
    func readChunk(of id: OffsetAndEpoch, at position: Int, maxBytes: Int) throws(StorageError) -> (
        bytes: ByteSlice, size: Int
    ) {
        let path = directory + "/" + MetadataStore.snapshotName(end: id.end, epoch: id.epoch)
        let (file, size) = try fileSystem.storage.openWithSize(path)
        guard position >= 0, position < size else { return (.empty, size) }
        return (try file.storage.read(at: position, count: min(maxBytes, size - position)), size)
    }

    /// Writes a snapshot chunk received from another node. The first chunk replaces any earlier attempt.
    func writeChunk(_ bytes: ByteSlice, of id: OffsetAndEpoch, at position: Int) throws(StorageError) {
        let file = try fileSystem.storage.open(partPath(of: id), mode: position == 0 ? .replace : .update)
        try file.storage.write([bytes], at: position)
    }

    /// Syncs and validates a fully received snapshot, then renames it into place.
    func finishTransfer(of id: OffsetAndEpoch) throws(StorageError) {
        let path = partPath(of: id)
        let name = MetadataStore.snapshotName(end: id.end, epoch: id.epoch)
        try fileSystem.storage.open(path, mode: .update).storage.sync()
        _ = try batches(of: SnapshotFile(end: id.end, epoch: id.epoch, name: name + ".part"))
        try fileSystem.storage.rename(path, to: directory + "/" + name)
        try fileSystem.storage.syncDirectory(directory)
    }

    private func partPath(of id: OffsetAndEpoch) -> String {
        directory + "/" + MetadataStore.snapshotName(end: id.end, epoch: id.epoch) + ".part"
    }

    // MARK: Removal

    /// Removes the snapshots that end below the log start offset.
    func removeSnapshots(below start: Offset) throws(StorageError) {
        try remove { name in MetadataStore.parse(name).map { $0.end < start } ?? false }
    }

    /// Removes incomplete snapshots from an interrupted transfer. Do not call this during a transfer.
    func removePartialSnapshots() throws(StorageError) { try remove { $0.hasSuffix(MetadataStore.suffix + ".part") } }

    private func remove(_ shouldRemove: (String) -> Bool) throws(StorageError) {
        for entry in try fileSystem.storage.entries(directory) where shouldRemove(entry.name) {
            try fileSystem.storage.remove(directory + "/" + entry.name)
        }
    }

    /// Deletes old snapshots, and the log below the oldest remaining one, according to `retention`. A corrupt snapshot
    /// is ignored, as it is at startup, and is deleted along with the log below the next snapshot.
    func applyRetention(_ log: PartitionLog, retention: SnapshotRetention, now: Timestamp) throws(StorageError) {
        var readable: [SnapshotDescription] = []
        for snapshot in try snapshots() {
            let path = directory + "/" + snapshot.name
            let size = try fileSystem.storage.attributes(path)?.size ?? 0
            do throws(StorageError) {
                readable.append(
                    SnapshotDescription(end: snapshot.end, byteCount: size, timestamp: try timestamp(of: path)))
            } catch .corrupt {
                continue
            }
        }
        let start = retention.start(readable, segments: log.segmentSizes, start: log.startOffset, now: now)
        guard start > log.startOffset else { return }
        log.advanceStart(to: start)
        for path in try log.removeBelowStart() { try fileSystem.storage.remove(path) }
        try removeSnapshots(below: start)
    }

    /// Reads the timestamp in a snapshot's header.
    private func timestamp(of path: String) throws(StorageError) -> Timestamp {
        let (file, size) = try fileSystem.storage.openWithSize(path)
        var scanner = SegmentScanner(file, offset: .zero, fileSize: size)
        let first = try scanner.next()
        guard let value = try? first?.plainRecords().first?.record.value,
            let header = try? SnapshotHeaderRecord(decoding: ByteSlice(value), version: 0)
        else { throw .corrupt(path: path, position: 0, reason: "the snapshot has no header") }
        return Timestamp(milliseconds: header.lastContainedLogTimestamp)
    }
}
