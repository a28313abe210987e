// A log that begins behind the records in the bucket: that of a new follower, of a folder move, or of a restore.
//
// Two files in the partition directory belong to it:
//
//     local-start-offset    the base offset of the first segment. Older records are in the bucket, and no older segment counts.
//     bucket-unseen         the log is empty, and the bucket may have records of it: it leads only after it has looked there

package import Basics
package import Bytes
import Environment
import Synchronization

enum BucketFiles {
    static let localStartName = "local-start-offset"
    static let unseenName = "bucket-unseen"

    static func write(localStart: Offset, in directory: String, fileSystem: any FileSystem) throws(StorageError) {
        try CheckpointFile.replace(
            localStartName, in: directory, with: ByteSlice(Array("\(localStart)\n".utf8)), fileSystem: fileSystem)
    }

    /// Zero for a file that cannot be understood: all segments count then.
    static func localStart(in directory: String, fileSystem: any FileSystem) throws(StorageError) -> Offset {
        let text =
            try CheckpointFile.content(directory + "/" + localStartName, fileSystem: fileSystem)?.prefix(30).string
            ?? ""
        return Offset(Int64(text.prefix { $0.isNumber }) ?? 0)
    }

    static func markUnseen(_ directory: String, fileSystem: any FileSystem) throws(StorageError) {
        _ = try fileSystem.storage.open(directory + "/" + unseenName, mode: .create)
        try fileSystem.storage.syncDirectory(directory)
    }
}

/// All that a log without segments needs to go on at `offset`.
package struct LogBeginning: Sendable {
    /// `startOffset <= offset`. The bucket has the records between them.
    package let startOffset: Offset
    package let offset: Offset
    var epochs: LeaderEpochs
    var producers = ProducerStates()

    /// Without producers: those of a restored log have no coordinator that would end their transactions.
    package init(startOffset: Offset, offset: Offset, epochs: LeaderEpochs) {
        self.startOffset = min(startOffset, offset)
        self.offset = offset
        self.epochs = epochs
        self.epochs.truncate(to: offset)
    }

    package var encoded: ByteSlice {
        var writer = ByteWriter(capacity: 256)
        writer.writeInteger(startOffset.rawValue)
        writer.writeInteger(offset.rawValue)
        epochs.write(to: &writer)
        writer.write(ProducerSnapshot.encode(producers))
        return writer.finishSlice()
    }

    package init(decoding bytes: ByteSlice) throws(DecodeError) {
        var reader = ByteReader(bytes)
        self.init(
            startOffset: try reader.readOffset(), offset: try reader.readOffset(),
            epochs: try LeaderEpochs(from: &reader))
        producers = try ProducerSnapshot.decode(try reader.readSlice(reader.remaining, field: "producers"))
    }
}

extension PartitionLog {
    /// Whether the log may lack records that the bucket has.
    package var needsBucketCheck: Bool { lacksBucket.load(ordering: .relaxed) }

    /// Records that the log agrees with the bucket or with its leader. `removeUnseenMark` follows, on the pool.
    package func markSeen() { lacksBucket.store(false, ordering: .relaxed) }

    /// Keeps the replica from leading until it has been compared with the bucket.
    package func markUnseen() { lacksBucket.store(true, ordering: .relaxed) }

    /// A file that stays costs one list of the bucket after a start, if the log is still empty then.
    package func removeUnseenMark() {
        maintenanceLock.withLock { _ in
            if !needsBucketCheck { try? fileSystem.storage.removeIfPresent(directory + "/" + BucketFiles.unseenName) }
        }
    }

    /// `truncateFully` for a replica. With objects it begins at its log start offset at the latest, since it would hide
    /// the older ones.
    package func truncateReplicaFully(startingAt offset: Offset) throws(StorageError) {
        guard configuration.remoteId != nil else { return try truncateFully(startingAt: offset) }
        try BucketFiles.markUnseen(directory, fileSystem: fileSystem)
        lacksBucket.store(true, ordering: .relaxed)
        try truncateFully(startingAt: offset > endOffset ? offset : min(offset, startOffset))
    }

    /// Returns the beginning of a log whose first segment is that with `offset`, or the first one here. May wait for
    /// the disk.
    package func beginning(near offset: Offset) throws(StorageError) -> LogBeginning {
        try withMaintenanceLock { () throws(StorageError) in
            let view = view
            let base = view.segments[PartitionLog.segmentIndex(holding: offset, in: view)].base
            var beginning = LogBeginning(startOffset: view.startOffset, offset: base, epochs: epochs)
            if let unwritten = writer.withLock({ $0.snapshots.last { $0.offset == base }?.producers }) {
                beginning.producers = unwritten
            } else if let content = try view.segments[0].store.content(base, kind: .producerSnapshot) {
                beginning.producers = (try? ProducerSnapshot.decode(content)) ?? ProducerStates()
            }
            return beginning
        }
    }

    /// Deletes all records, as `truncateFully` does, and goes on at `beginning`. The segment comes last: without it the
    /// next start ignores the other files.
    package func restart(at beginning: LogBeginning) throws(StorageError) {
        try restartEmpty { () throws(StorageError) in
            try beginning.epochs.write(to: directory, fileSystem: fileSystem)
            try ProducerSnapshot.write(beginning.producers, at: beginning.offset, to: directory, fileSystem: fileSystem)
            try BucketFiles.write(localStart: beginning.offset, in: directory, fileSystem: fileSystem)
            let segment = try beginSegment(at: beginning.offset)
            try segment.sync(withIndexes: false)
            try fileSystem.storage.syncDirectory(directory)
            return (segment, beginning)
        }
        markSeen()
        removeUnseenMark()
    }
}
