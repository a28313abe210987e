// Starts a local log after the records that are in tiered storage. Used for new followers, moves between log
// directories, and restores.
//
// Two marker files in the partition directory support this:
//
// - `local-start-offset` holds the base offset of the first local segment. Earlier records are in the bucket, and
//   earlier segment files are obsolete.
// - `bucket-unseen` means that the log is empty but the bucket may hold records for it. The replica must check the
//   bucket before it can lead.

package import Basics
package import Bytes
import Environment
package import Records
import Synchronization

enum TieringMarkerFiles {
    static let localStartName = "local-start-offset"
    static let bucketCheckName = "bucket-unseen"

    static func write(localStart: Offset, in directory: String, fileSystem: any FileSystem) throws(StorageError) {
        let line = "\(localStart)\n"
        let text = line + CheckpointFile.checksumLine(of: ByteSlice(line.utf8))
        try CheckpointFile.replace(localStartName, in: directory, with: ByteSlice(text.utf8), fileSystem: fileSystem)
    }

    /// Reads the local start offset. Returns zero if the file cannot be parsed, so that all segments are kept.
    static func localStart(in directory: String, fileSystem: any FileSystem) throws(StorageError) -> Offset {
        let content = try CheckpointFile.content(directory + "/" + localStartName, fileSystem: fileSystem)?.prefix(64)
        guard let content, CheckpointFile.isIntact(content) else { return .zero }
        return Offset(Int64(content.string.prefix { $0.isNumber }) ?? 0)
    }

    static func requireBucketCheck(_ directory: String, fileSystem: any FileSystem) throws(StorageError) {
        _ = try fileSystem.storage.open(directory + "/" + bucketCheckName, mode: .create)
        try fileSystem.storage.syncDirectory(directory)
    }
}

/// The state that an empty log needs to continue at `offset`.
package struct InitialLogState: Sendable {
    /// `startOffset <= offset`. The records between the two are in tiered storage.
    package let startOffset: Offset
    package let offset: Offset
    var epochs: LeaderEpochs
    var producers = ProducerStates()
    /// The transaction markers that the records in the bucket lack, with offsets from `offset` on. Not encoded, because
    /// followers replicate them.
    package var missingMarkers: [RecordBatch] = []

    /// Starts with no producer state, because no coordinator would complete the transactions of a restored log.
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
    /// Whether the bucket may hold records that this log does not know about.
    package var needsBucketCheck: Bool { isBucketCheckPending.load(ordering: .relaxed) }

    /// Records that the log is consistent with the bucket or its leader. Call `removeBucketCheckMarker` afterward on
    /// the thread pool.
    package func markBucketChecked() { isBucketCheckPending.store(false, ordering: .relaxed) }

    /// Keeps the replica from leading until it has been compared with the bucket. Sets only the in-memory flag, not the
    /// marker file.
    package func requireBucketCheck() { isBucketCheckPending.store(true, ordering: .relaxed) }

    /// Removes the `bucket-unseen` file. Errors are ignored: a leftover file costs only one bucket listing at startup,
    /// and only if the log is still empty.
    package func removeBucketCheckMarker() {
        maintenanceLock.withLock { _ in
            if !needsBucketCheck {
                try? fileSystem.storage.removeIfPresent(directory + "/" + TieringMarkerFiles.bucketCheckName)
            }
        }
    }

    /// Like `truncateFully`, but safe with tiered storage. When truncating backward, a tiered log restarts no later
    /// than its log start offset, because a later start would hide older objects.
    package func truncateReplicaFully(
        startingAt offset: Offset, saveCheckpoints: () throws(StorageError) -> Void = { () throws(StorageError) in }
    ) throws(StorageError) {
        guard configuration.remoteId != nil else {
            return try truncateFully(startingAt: offset, saveCheckpoints: saveCheckpoints)
        }
        try TieringMarkerFiles.requireBucketCheck(directory, fileSystem: fileSystem)
        isBucketCheckPending.store(true, ordering: .relaxed)
        try truncateFully(
            startingAt: offset > endOffset ? offset : min(offset, startOffset), saveCheckpoints: saveCheckpoints)
    }

    /// Returns the state needed to start another log at the segment containing `offset`, or at the first local segment
    /// if `offset` precedes it. May block on disk I/O.
    package func initialState(near offset: Offset) throws(StorageError) -> InitialLogState {
        try withMaintenanceLock { () throws(StorageError) in
            let view = view
            let index = PartitionLog.segmentIndex(holding: offset, in: view)
            var initialState = InitialLogState(
                startOffset: view.startOffset, offset: view.segments[index].base, epochs: epochs)
            initialState.producers = try producers(atStartOf: index, in: view)
            return initialState
        }
    }

    /// The producer state at the start of a segment. If its snapshot is missing or damaged, replays the batches since
    /// an earlier snapshot, or since the start of the local log. A segment's replay ends at its first damaged batch.
    private func producers(atStartOf index: Int, in view: ReadView) throws(StorageError) -> ProducerStates {
        var (states, first) = try newestSnapshot(upTo: index, in: view) ?? (ProducerStates(), 0)
        for segment in view.segments[first..<index] {
            var scanner = SegmentScanner(try segment.file(), offset: segment.base, fileSize: segment.sealedSize)
            while let batch = try scanner.next() {
                states.record(batch, isReplay: true)
                states.dropStable(below: batch.header.nextOffset)
            }
        }
        return states
    }

    /// The last readable snapshot at the start of a segment up to `index`, and that segment's index.
    func newestSnapshot(upTo index: Int, in view: ReadView) throws(StorageError) -> (
        states: ProducerStates, index: Int
    )? {
        for earlier in (0...index).reversed() {
            if let states = try snapshot(atStartOf: view.segments[earlier]) { return (states, earlier) }
        }
        return nil
    }

    private func snapshot(atStartOf segment: Segment) throws(StorageError) -> ProducerStates? {
        if let unwritten = writer.withLock({ $0.pendingSnapshots.last { $0.offset == segment.base }?.producers }) {
            return unwritten
        }
        let content = try segment.store.content(segment.base, kind: .producerSnapshot)
        return content.flatMap { try? ProducerSnapshot.decode($0) }
    }

    /// Deletes all records, like `truncateFully`, and continues from `initialState`.
    package func reset(
        at initialState: InitialLogState,
        saveCheckpoints: () throws(StorageError) -> Void = { () throws(StorageError) in }
    ) throws(StorageError) {
        try replaceContents(with: initialState, saveCheckpoints: saveCheckpoints)
        markBucketChecked()
        removeBucketCheckMarker()
    }

    /// Deletes all records, continues from `initialState`, and appends its missing markers. The bucket check remains
    /// pending, and is repeated if this call fails.
    package func resume(at initialState: InitialLogState, now: Instant) throws(StorageError) {
        try replaceContents(with: initialState)
        guard !initialState.missingMarkers.isEmpty else { return }
        var plan = planReplicated(initialState.missingMarkers, at: now)
        do {
            try write(&plan)
        } catch {
            rollBack(plan)
            try truncateReplicaFully(startingAt: startOffset)
            throw error
        }
        publish(plan)
        try sync()
    }

    /// The segment is created last, because startup ignores the other files without it.
    private func replaceContents(
        with initialState: InitialLogState,
        saveCheckpoints: () throws(StorageError) -> Void = { () throws(StorageError) in }
    ) throws(StorageError) {
        try resetToEmpty(saveCheckpoints: saveCheckpoints) { () throws(StorageError) in
            try initialState.epochs.write(to: directory, fileSystem: fileSystem)
            try ProducerSnapshot.write(
                initialState.producers, at: initialState.offset, to: directory, fileSystem: fileSystem)
            try TieringMarkerFiles.write(localStart: initialState.offset, in: directory, fileSystem: fileSystem)
            let segment = try createSegment(at: initialState.offset)
            try segment.sync(withIndexes: false)
            try fileSystem.storage.syncDirectory(directory)
            return (segment, initialState)
        }
    }
}
