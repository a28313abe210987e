// Removal of the oldest segments of a log. Order, so that a crash at any point neither loses retained records nor
// restores deleted ones: the log start offset rises; the caller writes its checkpoint; the files are renamed to
// `.deleted` and the partition directory synced; readers see the shorter list; the caller removes the renamed files
// after `file.delete.delay.ms`.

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

    /// Waits until running maintenance has finished, and allows none afterwards: the partition directory may be renamed
    /// or closed.
    package func endMaintenance() {
        maintenanceLock.withLock { _ in
            durability.withLock { if case .allowed = $0.maintenance { $0.maintenance = .ended } }
        }
    }

    /// Ends maintenance and syncs, because the partition directory is deleted or belongs to another log now. Every
    /// later operation on a path of this log fails with `.closed`.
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

    /// What retention removes.
    package struct Expiry: Hashable, Sendable {
        /// The log start offset afterwards.
        package var startOffset: Offset
        /// The active segment has expired, and must be rolled first.
        package var includesActive: Bool
        fileprivate var truncationCount = 0
    }

    /// Returns what `Retention` releases, from the oldest segment on; nil if every segment stays.
    package func expiry(now: Timestamp, highWatermark: Offset) throws(StorageError) -> Expiry? {
        let view = view
        var retention = Retention(
            configuration, now: now, highWatermark: highWatermark, startOffset: view.startOffset, size: size)
        var found: Expiry?
        for index in view.segments.indices {
            var metadata = try metadata(of: index, in: view)
            if view.isInBucket(view.startOffset) {
                // The objects before it go with it. Old timestamps alone say nothing of them.
                metadata.largestTimestamp = max(metadata.largestTimestamp, try view.segments[index].lastChange())
            }
            guard retention.releases(metadata) else { break }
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

    /// The properties of the segment at `index` by which retention and compaction decide.
    func metadata(of index: Int, in view: Published) throws(StorageError) -> SegmentInfo {
        let segment = view.segments[index]
        let isActive = index == view.segments.count - 1
        let timestamp: Timestamp
        if !isActive {
            timestamp = try segment.largestTimestamp()
        } else if let newest = activeMaximum(of: segment) {
            timestamp = newest.timestamp
        } else {
            timestamp = try segment.lastChange()
        }
        return SegmentInfo(
            base: segment.base, end: isActive ? view.end : view.segments[index + 1].base,
            size: view.size(of: index), largestTimestamp: timestamp, isActive: isActive)
    }

    // MARK: Removal

    /// Ends the active segment and begins an empty one at the end of the log. Only for the thread that has the append
    /// lane.
    package func rollActive() throws(StorageError) {
        let ended = writer.withLock { $0.tail }
        guard ended.segmentSize > 0 else { return }
        try rollEmpty(behind: ended)
        try fileSystem.storage.syncDirectory(directory)
    }

    /// Raises the log start offset to that of `expiry`; all records below must be synced. Returns false, and changes
    /// nothing, if the log was truncated since: other records may have the offsets.
    package func advanceStart(for expiry: Expiry) throws(StorageError) -> Bool {
        try withMaintenanceLock {
            guard expiry.truncationCount == view.truncationCount else { return false }
            advanceStart(to: expiry.startOffset)
            return true
        }
    }

    /// Takes the segments that lie wholly below the log start offset out of the log, and renames their files. They must
    /// be synced, and the checkpoint of the log start offset written. Returns the paths of the renamed files, which
    /// readers may still have open.
    package func removeBelowStart() throws(StorageError) -> [String] {
        try withMaintenanceLock { () throws(StorageError) in
            let view = view
            let count = view.segments.indices.dropLast().prefix { view.segments[$0 + 1].base <= view.startOffset }.count
            guard count > 0 else { return [] }
            let paths = try removeFirstSegments(count, of: view)
            if readers.withLock({ $0.epochs.trim(to: view.startOffset) }) { try writeEpochs(fileSystem) }
            return paths
        }
    }

    /// Only while `maintenanceLock` is held. Returns the paths of the renamed files.
    func removeFirstSegments(_ count: Int, of view: Published) throws(StorageError) -> [String] {
        let first = view.segments[count].base
        let removed = view.segments[..<count]
        for segment in removed { segment.closeFiles() }
        let paths: [String]
        do throws(StorageError) {
            paths = try markDeleted(removed) { $0 < first }
        } catch {
            for segment in removed { segment.reopenFiles() }
            throw error
        }
        readers.withLock { $0.published.segments.removeFirst(count) }
        return paths
    }

    /// Renames the files of `segments`, and the producer snapshots for whose offsets `isObsolete` returns true, and
    /// syncs the partition directory. The caller has called `closeFiles` of each segment.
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
