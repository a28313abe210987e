// Deletes a log's oldest segments. The following order ensures that a crash neither loses retained records nor restores
// deleted ones:
//
// - The log start offset advances, and the caller checkpoints it.
// - The files are renamed to `.deleted`, and the partition directory is synced.
// - The shorter segment list is published to readers.
// - The caller removes the renamed files after `file.delete.delay.ms`.
//
// This file also has the entry points to `maintenanceLock`. Maintenance is any operation that renames or removes the
// log's files: retention, compaction, truncation and directory moves.

package import Basics
import Environment
import Synchronization

extension PartitionLog {
    /// Runs `body` while no other thread renames, removes or syncs files of the log. Throws `.closed` after
    /// `endMaintenance`.
    func withMaintenanceLock<Result>(_ body: () throws(StorageError) -> Result) throws(StorageError) -> Result {
        try maintenanceLock.withLock { _ throws(StorageError) in
            guard case .allowed = durability.withLock({ $0.maintenance }) else { throw .closed }
            return try body()
        }
    }

    /// Waits for running maintenance and rejects any more, so that the partition directory can be renamed or closed.
    package func endMaintenance() {
        maintenanceLock.withLock { _ in
            durability.withLock { if case .allowed = $0.maintenance { $0.maintenance = .ended } }
        }
    }

    /// Permanently stops maintenance and syncs, because the partition directory is deleted or now belongs to another
    /// log. Later path-based operations fail with `.closed`.
    package func retire() {
        maintenanceLock.withLock { _ in
            durability.withLock { $0.maintenance = .retired }
            location.fileSystem.gate.close()
        }
    }

    var isRetired: Bool {
        if case .retired = durability.withLock({ $0.maintenance }) { true } else { false }
    }

    // MARK: Expiry

    /// The prefix of the log that retention deletes.
    package struct Expiry: Hashable, Sendable {
        /// The new log start offset.
        package var startOffset: Offset
        /// The active segment has expired, and must be rolled first.
        package var includesActive: Bool
        fileprivate var truncationCount = 0
    }

    /// Returns the prefix that the retention policy would delete, or nil if no segment has expired. Changes nothing.
    package func expiry(now: Timestamp, highWatermark: Offset) throws(StorageError) -> Expiry? {
        let view = view
        var retention = Retention(
            configuration, now: now, highWatermark: highWatermark, startOffset: view.startOffset, size: size)
        var found: Expiry?
        for index in view.segments.indices {
            var metadata = view.info(of: index)
            if retention.dependsOnAge(metadata) { metadata = try self.metadata(of: index, in: view) }
            if view.isRemoteOnly(view.startOffset) {
                // Expiring this segment also expires the remote objects before it, and its own timestamps do not show
                // that they are old enough.
                metadata.largestTimestamp = max(metadata.largestTimestamp, try view.segments[index].lastModified())
            }
            guard retention.shouldDelete(metadata) else {
                // A segment that compaction has emptied has the age of its file, and must not hold up older records.
                if metadata.size == 0 { continue }
                break
            }
            found = Expiry(
                startOffset: max(metadata.end, view.startOffset), includesActive: metadata.isActive,
                truncationCount: view.truncationCount)
        }
        return found
    }

    /// Base offset and size in bytes of each segment, in order.
    package var segmentSizes: [(base: Offset, size: Int)] {
        let view = view
        return view.segments.indices.map { (view.segments[$0].base, view.size(of: $0)) }
    }

    /// The metadata that retention and compaction need for the segment at `index`.
    func metadata(of index: Int, in view: ReadView) throws(StorageError) -> SegmentInfo {
        let segment = view.segments[index]
        var info = view.info(of: index)
        if !info.isActive {
            info.largestTimestamp = try segment.largestTimestamp()
        } else if let newest = activeMaxTimestamp(of: segment) {
            info.largestTimestamp = newest.timestamp
        } else {
            info.largestTimestamp = try segment.lastModified()
        }
        return info
    }

    // MARK: Removal

    /// Seals the active segment, unless it is empty, and starts a new one at the log end offset. The caller must hold
    /// the partition's append lane, which makes it the log's only writer.
    package func rollActive() throws(StorageError) {
        let tail = writer.withLock { $0.tail }
        guard tail.segmentSize > 0 else { return }
        try rollEmpty(after: tail)
        try fileSystem.storage.syncDirectory(directory)
    }

    /// Advances the log start offset as `expiry` specifies. All records below it must be synced. Returns false and
    /// changes nothing if the log was truncated since `expiry` was computed, because the offsets may now refer to
    /// different records.
    package func advanceStart(for expiry: Expiry) throws(StorageError) -> Bool {
        try withMaintenanceLock {
            guard expiry.truncationCount == view.truncationCount else { return false }
            advanceStart(to: expiry.startOffset)
            return true
        }
    }

    /// Frees space for the checkpoint that `removeBelowStart` requires, by removing the indexes of the segments that it
    /// will delete. Unlike the segments, these can be rebuilt if a crash comes before the checkpoint.
    package func discardIndexesBelowStart() throws(StorageError) {
        try withMaintenanceLock { () throws(StorageError) in
            let view = view
            for segment in view.segments.prefix(view.segmentCountBelowStart) { try segment.discardIndexes() }
        }
    }

    /// Removes the segments entirely below the log start offset from the log and renames their files. They must be
    /// synced, and the log start offset must be checkpointed. Returns the renamed paths, which readers may still have
    /// open.
    package func removeBelowStart() throws(StorageError) -> [String] {
        try withMaintenanceLock { () throws(StorageError) in
            let view = view
            let count = view.segmentCountBelowStart
            guard count > 0 else { return [] }
            let paths = try removeFirstSegments(count, of: view)
            // The first epoch keeps its start. Otherwise a former leader would not learn that its log diverges among
            // the deleted offsets, and could later acknowledge a retry of a batch that only it has stored.
            let isTrimmed = readers.withLock { readers in
                let first = readers.epochs.entries.last { $0.start <= view.startOffset }
                return readers.epochs.trim(to: first?.start ?? .zero)
            }
            if isTrimmed { try writeEpochs(fileSystem) }
            return paths
        }
    }

    /// Returns the paths of the renamed files. The caller must hold `maintenanceLock`.
    func removeFirstSegments(_ count: Int, of view: ReadView) throws(StorageError) -> [String] {
        let first = view.segments[count].base
        let removed = view.segments[..<count]
        for segment in removed { segment.invalidatePaths() }
        let paths: [String]
        do throws(StorageError) {
            paths = try markDeleted(removed) { $0 < first }
        } catch {
            Coverage.mark("log: a segment deletion fails midway")
            for segment in removed { segment.restorePaths() }
            throw error
        }
        readers.withLock { $0.published.segments.removeFirst(count) }
        return paths
    }

    /// Adds the `.deleted` suffix to the files of `segments` and to the producer snapshots selected by `isObsolete`,
    /// then syncs the partition directory. The caller must first call `invalidatePaths` on each segment.
    func markDeleted(
        _ segments: ArraySlice<Segment>, isObsolete: (Offset) -> Bool
    ) throws(StorageError) -> [String] {
        let bases = Set(segments.map(\.base))
        var paths: [String] = []
        for entry in try fileSystem.storage.entries(directory) {
            guard let file = SegmentFiles.parse(entry.name) else { continue }
            let isRemoved = file.kind == .producerSnapshot ? isObsolete(file.base) : bases.contains(file.base)
            guard isRemoved else { continue }
            let path = directory + "/" + entry.name
            try fileSystem.storage.rename(path, to: path + SegmentFiles.deletedSuffix)
            paths.append(path + SegmentFiles.deletedSuffix)
        }
        try fileSystem.storage.syncDirectory(directory)
        return paths
    }
}

extension PartitionLog.ReadView {
    /// Describes a segment without reading its age, which counts as the far future.
    func info(of index: Int) -> SegmentInfo {
        let isActive = index == segments.count - 1
        return SegmentInfo(
            base: segments[index].base, end: isActive ? end : segments[index + 1].base, size: size(of: index),
            largestTimestamp: Timestamp(milliseconds: .max), isActive: isActive)
    }

    fileprivate var segmentCountBelowStart: Int { segments.dropFirst().prefix { $0.base <= startOffset }.count }
}
