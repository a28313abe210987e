// Loading of a log from its partition directory, with recovery after a crash.
//
// After a clean shutdown the loader trusts the files, and reads only the batches after the last index entry. After a
// crash it scans every segment that reaches the recovery point, checks the checksums, rebuilds the indexes and removes
// a torn end, of which it keeps a copy beside the log (`KeptFiles`). A damaged batch below the recovery point, or
// before good ones where a power failure cannot be the cause (`UnsyncedWrites`), is an error, never the end of the log.

package import Basics
import Bytes
package import Environment
import Records
import Synchronization

/// What the loader did to a log, for the log line.
package struct LogRecovery: Hashable, Sendable {
    /// Bytes that were removed from the end.
    package var truncatedBytes = 0
    /// Why they were removed.
    package var cause: DamageCause?
    /// The files that hold them now: copies of the torn end, and renamed segments after it.
    package var kept: [String] = []
    /// The log start offset of the checkpoint, if no log can begin there and it was ignored.
    package var impossibleStart: Offset?
}

/// Whether a log directory has the writes that were not synced when a node last used it.
package enum UnsyncedWrites: Sendable {
    /// It has all of them: the machine was not restarted since.
    case present
    /// The machine was restarted: each page may be there or not.
    case uncertain
    /// Not known: the directory lacks the id of the machine's uptime, as one of Kafka does, or the recovery points.
    case unknown
}

/// Loads one partition's log.
package struct LogLoader {
    private let partition: TopicPartition
    private let directory: String
    private let fileSystem: any FileSystem
    private let configuration: LogConfiguration
    private let isClean: Bool
    private let recoveryPoint: Offset
    private let unsynced: UnsyncedWrites
    private let handles: SegmentHandles?
    private let progress: RecoveryProgress?
    package private(set) var recovery = LogRecovery()
    /// A file was removed or renamed, so the partition directory must be synced.
    private var hasRemoved = false
    /// An index was rebuilt below the recovery point, so that the next start trusts it.
    private var hasRebuilt = false
    private var scannedEpochs = LeaderEpochs()
    /// Sealed segments that were scanned and are not synced: their files stay open until then.
    private var scannedSegments: [Segment] = []
    /// The next sync of the log syncs up to this many scanned segments. If there are more, the loader syncs them
    /// itself, to bound the number of open files.
    private static let maxScannedOpen = 8
    /// The producers at the end of the scanned segments; nil before the first scan.
    private var producers: ProducerStates?

    /// `isClean` says that the last run ended with a clean shutdown. `handles` bounds the number of open files; without
    /// it every file that was opened stays open.
    package init(
        partition: TopicPartition, directory: String, fileSystem: any FileSystem, configuration: LogConfiguration,
        isClean: Bool, recoveryPoint: Offset, unsynced: UnsyncedWrites = .uncertain, handles: SegmentHandles? = nil,
        progress: RecoveryProgress? = nil
    ) {
        self.handles = handles
        self.progress = progress
        self.partition = partition
        self.directory = directory
        self.fileSystem = LogFileSystem.of(fileSystem)
        self.configuration = configuration
        self.isClean = isClean
        self.recoveryPoint = recoveryPoint
        self.unsynced = unsynced
    }

    /// Loads the log. An empty partition directory becomes an empty log that starts at `startOffset`. `highWatermark`
    /// is that of the checkpoint; nil if it is not known. `mayBeInBucket`: the bucket may have records of the log, also
    /// if the directory is empty.
    package mutating func load(
        startOffset: Offset = .zero, highWatermark: Offset? = nil, mayBeInBucket: Bool = false
    ) throws(StorageError) -> PartitionLog {
        var files = try segmentFiles()
        if files.reachesBucket { try removeLocalCopies(&files) }
        if mayBeInBucket, files.logs.isEmpty {
            try BucketFiles.markUnseen(directory, fileSystem: fileSystem)
            files.needsBucketCheck = true
        }
        let log = try load(files, checkpointedStart: startOffset, highWatermark: highWatermark)
        log.readers.withLock { $0.published.reachesBucket = files.reachesBucket }
        log.lacksBucket.store(files.needsBucketCheck && log.startOffset == log.endOffset, ordering: .relaxed)
        return log
    }

    /// Finishes a removal of segments that the bucket has, or undoes a restart that has not come as far as its segment.
    private mutating func removeLocalCopies(_ files: inout Found) throws(StorageError) {
        guard !files.logs.isEmpty else {
            files.reachesBucket = false
            return try remove(BucketFiles.localStartName)
        }
        let start = try BucketFiles.localStart(in: directory, fileSystem: fileSystem)
        guard files.logs.contains(start) else { return }
        for base in files.logs where base < start {
            for kind in SegmentFileKind.allCases { try remove(SegmentFiles.name(base, kind: kind)) }
        }
        files.logs.removeAll { $0 < start }
    }

    private mutating func load(_ found: Found, checkpointedStart: Offset, highWatermark: Offset?) throws(StorageError)
        -> PartitionLog
    {
        var files = found
        // Only committed records are deleted, so the log start offset is never above the high watermark.
        let isImpossible = highWatermark.map { checkpointedStart > max($0, recoveryPoint) } ?? false
        var startOffset = isImpossible && files.logs.isEmpty ? .zero : checkpointedStart
        var segments: [Segment] = []
        let opening = progress.map { OpeningLog(segmentCount: files.logs.count, progress: $0) }
        // Every segment but the first needs a producer snapshot at its base: without it, deletion of earlier segments
        // loses producers.
        var missing: [(offset: Offset, producers: ProducerStates)] = []
        var tail = LogTail(at: startOffset)
        for (index, base) in files.logs.enumerated() {
            let next = index + 1 < files.logs.count ? files.logs[index + 1] : nil
            let isTrusted = try isDurable(base, next: next, files: files)
            if !isTrusted, producers == nil {
                producers = try replayProducers(files.snapshots, segments: segments, end: base)
            }
            if let producers, !segments.isEmpty, !files.snapshots.contains(base) { missing.append((base, producers)) }
            let loaded = try loadSegment(base, next: next, isDurable: isTrusted, files: files)
            segments.append(loaded.segment)
            tail = loaded.tail
            opening?.openedSegment()
            if loaded.isTorn {
                try saveDamagedBytes(files.logs[(index + 1)...])
                break
            }
        }
        if isImpossible, tail.endOffset < startOffset { startOffset = .zero }
        if startOffset != checkpointedStart { recovery.impossibleStart = checkpointedStart }
        if tail.endOffset < startOffset {
            guard !isClean || tail.endOffset < recoveryPoint else {
                throw .malformed(
                    path: directory,
                    reason: "the log ends at \(tail.endOffset), below its log start offset \(startOffset)")
            }
            // A crash lost records up to the log start offset, which were to be deleted. The log begins there, so that
            // no offset gets another record. The segments are kept under other names, since the checkpoint of the log
            // start offset may be wrong.
            try saveDamagedBytes(files.logs.prefix(segments.count))
            for offset in files.snapshots { try remove(SegmentFiles.name(offset, kind: .producerSnapshot)) }
            files.snapshots = []
            segments = []
            producers = ProducerStates()
            tail = LogTail(at: startOffset)
        }
        if segments.isEmpty { segments.append(try createSegment(at: startOffset)) }
        let start = files.reachesBucket ? startOffset : max(startOffset, segments[0].base)
        let (epochs, areWritten) = try loadEpochs(start: start, end: tail.endOffset)
        let log = PartitionLog(
            partition: partition, directory: directory, fileSystem: fileSystem, configuration: configuration,
            segments: segments, tail: tail, startOffset: start,
            recoveryPoint: isClean ? tail.endOffset : min(recoveryPoint, tail.endOffset),
            producers: try allProducers(files.snapshots, segments: segments, end: tail.endOffset), epochs: epochs,
            handles: handles)
        let end = tail.endOffset
        log.writer.withLock { $0.snapshots = missing.filter { $0.offset <= end } }
        // A clean shutdown writes the indexes of the active segment, and a snapshot of the producers at the end.
        let isClosed =
            isClean && files.indexed.contains(log.view.active.base) && (end == .zero || files.snapshots.last == end)
        log.durability.withLock { durability in
            durability.writtenEpochs = areWritten ? epochs : nil
            durability.closedAt = isClosed ? end : nil
        }
        try removeStraySnapshots(files.snapshots, segments: segments, end: tail.endOffset)
        // After a power failure a removed file must not be there again beside newer records.
        if hasRemoved || hasRebuilt { try fileSystem.storage.syncDirectory(directory) }
        return log
    }

    // MARK: Files

    private struct Found {
        var logs: [Offset] = []
        var snapshots: [Offset] = []
        /// Segments that have both index files.
        var indexed: Set<Offset> = []
        /// Segments that have a .txnindex file.
        var withAborted: Set<Offset> = []
        /// Which of `BucketFiles` it has.
        var reachesBucket = false
        var needsBucketCheck = false
    }

    /// Lists the partition directory as it is after interrupted replacements of segments were finished.
    private func recoveredEntries() throws(StorageError) -> [DirectoryEntry] {
        let entries = try fileSystem.storage.entries(directory)
        guard entries.contains(where: { SegmentSwap.mayBeUnfinished($0.name) }) else { return entries }
        try SegmentSwap.recover(directory, fileSystem: fileSystem)
        return try fileSystem.storage.entries(directory)
    }

    private mutating func segmentFiles() throws(StorageError) -> Found {
        let entries = try recoveredEntries()
        var found = Found()
        var kinds: [Offset: Set<SegmentFileKind>] = [:]
        for entry in entries where !entry.isDirectory {
            if entry.name.hasSuffix(SegmentFiles.deletedSuffix) || entry.name.hasSuffix(CheckpointFile.temporarySuffix)
            {
                try fileSystem.storage.remove(directory + "/" + entry.name)
            }
            if entry.name == BucketFiles.localStartName { found.reachesBucket = true }
            if entry.name == BucketFiles.unseenName { found.needsBucketCheck = true }
            guard let file = SegmentFiles.parse(entry.name) else { continue }
            kinds[file.base, default: []].insert(file.kind)
            if file.kind == .producerSnapshot { found.snapshots.append(file.base) }
        }
        try removeOrphans(kinds)
        found.logs = kinds.filter { $0.value.contains(.log) }.keys.sorted()
        found.indexed = Set(kinds.filter { $0.value.isSuperset(of: [.offsetIndex, .timeIndex]) }.keys)
        found.withAborted = Set(kinds.filter { $0.value.contains(.transactionIndex) }.keys)
        found.snapshots.sort()
        return found
    }

    /// Removes index files without a .log file, which a crash during a removal leaves.
    private mutating func removeOrphans(_ kinds: [Offset: Set<SegmentFileKind>]) throws(StorageError) {
        for (base, present) in kinds.sorted(by: { $0.key < $1.key }) where !present.contains(.log) {
            for kind in SegmentFileKind.allCases where kind != .producerSnapshot && present.contains(kind) {
                try remove(SegmentFiles.name(base, kind: kind))
            }
        }
    }

    private func createSegment(at base: Offset) throws(StorageError) -> Segment {
        let file = try fileSystem.storage.open(directory + "/" + SegmentFiles.name(base, kind: .log), mode: .create)
        return Segment(
            active: file, base: base, directory: directory, fileSystem: fileSystem,
            capacity: configuration.segmentBytes, handles: handles)
    }

    /// Renames the segments after a torn end, the last one first, so that an interruption leaves no gap.
    private mutating func saveDamagedBytes(_ bases: ArraySlice<Offset>) throws(StorageError) {
        for base in bases.reversed() {
            let path = directory + "/" + SegmentFiles.name(base, kind: .log)
            recovery.truncatedBytes += try fileSystem.storage.attributes(path)?.size ?? 0
            recovery.kept.append(try KeptFiles(directory, fileSystem: fileSystem).rename(path))
            hasRemoved = true
            for kind in SegmentFileKind.allCases where kind != .log { try remove(SegmentFiles.name(base, kind: kind)) }
        }
    }

    private mutating func remove(_ name: String) throws(StorageError) {
        let path = directory + "/" + name
        try fileSystem.storage.removeIfPresent(path)
        hasRemoved = true
    }

    // MARK: Segments

    private struct Loaded {
        var segment: Segment
        var tail: LogTail
        var isTorn = false
    }

    /// Whether a sync or a clean shutdown has made all files of a segment durable. If not, the segment is scanned and
    /// its indexes are rebuilt.
    private func isDurable(_ base: Offset, next: Offset?, files: Found) throws(StorageError) -> Bool {
        // A segment that ends at the recovery point may have been synced while it was active, without its indexes.
        guard isClean || (next.map { $0 < recoveryPoint } ?? false) else { return false }
        guard files.withAborted.contains(base) else { return true }
        let content = try index(base, kind: .transactionIndex)
        return (try? TransactionIndex.decode(content)) != nil
    }

    private mutating func loadSegment(
        _ base: Offset, next: Offset?, isDurable: Bool, files: Found
    ) throws(StorageError) -> Loaded {
        let path = directory + "/" + SegmentFiles.name(base, kind: .log)
        if isDurable, let next, files.indexed.contains(base) {
            let found = try fileSystem.storage.attributes(path)
            let segment = Segment(
                sealedAt: found?.size ?? 0, base: base,
                in: LocalSegmentStore(directory: directory, fileSystem: fileSystem),
                handles: handles)
            return Loaded(segment: segment, tail: LogTail(at: next))
        }
        let (file, size) = try fileSystem.storage.openWithSize(path, mode: .update)
        var offsets = OffsetIndex()
        var times = TimeIndex()
        // No entry of an index can point into an empty segment.
        if isDurable, files.indexed.contains(base), size > 0 {
            offsets = OffsetIndex(decoding: try index(base, kind: .offsetIndex))
            times = TimeIndex(decoding: try index(base, kind: .timeIndex))
        }
        var aborted = isDurable && files.withAborted.contains(base) ? try decodeAborted(base) : []
        return try scan(
            file, base: base, size: size, sealedBefore: next, isDurable: isDurable, offsets: &offsets, times: &times,
            aborted: &aborted)
    }

    private func index(_ base: Offset, kind: SegmentFileKind) throws(StorageError) -> ByteSlice {
        try CheckpointFile.content(directory + "/" + SegmentFiles.name(base, kind: kind), fileSystem: fileSystem)
            ?? .empty
    }

    /// Reads the batches after the last index entry, or all if there are no indexes.
    private mutating func scan(
        _ file: any File, base: Offset, size: Int, sealedBefore next: Offset?, isDurable: Bool,
        offsets: inout OffsetIndex, times: inout TimeIndex, aborted: inout [AbortedTransaction]
    ) throws(StorageError) -> Loaded {
        var tail = LogTail(at: base)
        try tail.resume(behind: &offsets, times: &times, file: file, fileSize: size)
        let foundSize = tail.segmentSize
        var scanner = SegmentScanner(file, from: foundSize, offset: tail.endOffset, fileSize: size)
        while let batch = try scanner.next() {
            guard batch.header.lastOffset - base <= Int64(Int32.max) else {
                throw .corrupt(
                    path: file.path, position: tail.segmentSize,
                    reason: "offset \(batch.header.lastOffset) is too far from the segment's base offset")
            }
            let admission = tail.advance(batch.header, configuration: configuration, mayRoll: false)
            if let entry = admission.offsetEntry { offsets.append(entry) }
            if let entry = admission.timeEntry { times.append(entry) }
            if batch.header.leaderEpoch > scannedEpochs.latest ?? .none {
                scannedEpochs.begin(batch.header.leaderEpoch, at: batch.header.baseOffset)
            }
            if !isDurable, let entry = producers?.record(batch, isReplay: true) { aborted.append(entry) }
        }
        if let cause = scanner.cause {
            try requireTornEnd(
                file, at: scanner.position, size: size, offset: tail.endOffset, cause: cause, isSealed: next != nil)
            try truncateTornEnd(file, at: scanner.position, size: size, offset: tail.endOffset, cause: cause)
        }
        // A gap before the next segment, above the recovery point, is the loss of a power failure. Other gaps come from
        // compaction, here or in the leader's log.
        let hasGap = next.map { $0 > tail.endOffset && tail.endOffset >= recoveryPoint } ?? false
        let isTorn = scanner.cause != nil || (hasGap && !isClean && unsynced == .uncertain)
        let segment = Segment(
            active: file, base: base, directory: directory, fileSystem: fileSystem,
            capacity: max(configuration.segmentBytes, tail.segmentSize), offsets: offsets, times: times,
            aborted: aborted, foundSize: foundSize, handles: handles)
        if let next, !isTorn {
            try seal(segment, tail: tail)
            scannedSegments.append(segment)
            // The next start trusts the files below the recovery point, these indexes among them.
            let isTrusted = isClean || next <= recoveryPoint
            hasRebuilt = hasRebuilt || isTrusted
            if isTrusted || (handles != nil && scannedSegments.count > LogLoader.maxScannedOpen) { try syncScanned() }
        }
        return Loaded(segment: segment, tail: tail, isTorn: isTorn)
    }

    private mutating func syncScanned() throws(StorageError) {
        for segment in scannedSegments {
            try segment.sync(withIndexes: true)
            segment.allowClosing()
        }
        scannedSegments = []
    }

    private func decodeAborted(_ base: Offset) throws(StorageError) -> [AbortedTransaction] {
        // A failed read is an error: without the entries, readers would take aborted records for committed ones.
        let content = try index(base, kind: .transactionIndex)
        return (try? TransactionIndex.decode(content)) ?? []
    }

    /// Throws if `cause` is damage and not a torn end: if it lies below the recovery point, or if no killed process can
    /// have left it. A killed process leaves one incomplete write, with nothing after it.
    private func requireTornEnd(
        _ file: any File, at position: Int, size: Int, offset: Offset, cause: DamageCause, isSealed: Bool
    ) throws(StorageError) {
        var isDamage = isClean || offset < recoveryPoint || (isSealed && unsynced != .uncertain)
        if !isDamage, unsynced == .present {
            isDamage =
                try BatchSearch.goodBatch(in: file, range: position + 1..<size, offsets: offset..<Offset(.max)) != nil
        }
        if isDamage { throw .corrupt(path: file.path, position: position, reason: "offset \(offset): \(cause)") }
    }

    private mutating func truncateTornEnd(
        _ file: any File, at position: Int, size: Int, offset: Offset, cause: DamageCause
    ) throws(StorageError) {
        recovery.cause = cause
        recovery.truncatedBytes += size - position
        let kept = KeptFiles(directory, fileSystem: fileSystem)
        if let copy = try ignoringFullDisk({ () throws(StorageError) in try kept.copy(position..<size, of: file.path) })
        {
            recovery.kept.append(copy)
        }
        try file.storage.truncate(to: position)
        try file.storage.sync()
    }

    private mutating func seal(_ segment: Segment, tail: LogTail) throws(StorageError) {
        segment.setSealedSize(tail.segmentSize)
        let written: Void? = try ignoringFullDisk { () throws(StorageError) in
            try segment.writeIndexes(endingWith: tail.nextTimeEntry())
        }
        guard written == nil else { return segment.seal() }
        segment.keepIndexesInMemory()
        hasRemoved = true
    }

    /// Runs `write`. Returns nil if the disk is full: the log can be opened without these files.
    private func ignoringFullDisk<Result>(_ write: () throws(StorageError) -> Result) throws(StorageError) -> Result? {
        do throws(StorageError) {
            return try write()
        } catch {
            guard case .file(let reason) = error, reason.kind == .noSpace else { throw error }
            return nil
        }
    }

    // MARK: Epochs and producers

    /// Returns the leader epochs of the log, and whether `leader-epoch-checkpoint` has just these.
    private func loadEpochs(start: Offset, end: Offset) throws(StorageError) -> (epochs: LeaderEpochs, areWritten: Bool)
    {
        var written: LeaderEpochs?
        do {
            written = try LeaderEpochs(reading: directory, fileSystem: fileSystem)
        } catch StorageError.malformed {}
        var epochs = written ?? LeaderEpochs()
        // The file may have epochs of records that were removed: for scanned segments the batches decide. Only an epoch
        // that begins at the end has no batch.
        let idle = epochs.entries.filter { $0.start == end }
        var scanned = scannedEpochs
        if let first = scanned.entries.first { epochs.truncate(to: first.start) }
        // The log may start inside a batch. The first epoch begins at the log start offset then.
        if epochs.entries.isEmpty { scanned.trim(to: start) }
        for entry in scanned.entries + idle where entry.epoch > epochs.latest ?? .none {
            epochs.begin(entry.epoch, at: entry.start)
        }
        epochs.truncate(to: end + 1)
        return (epochs, epochs == written)
    }

    private func allProducers(
        _ snapshots: [Offset], segments: [Segment], end: Offset
    ) throws(StorageError) -> ProducerStates {
        if let producers { return producers }
        return try replayProducers(snapshots, segments: segments, end: end)
    }

    /// Returns the producers at `end`, which is not below the last of `segments`: those of the newest snapshot up to
    /// there, and of the batches after it.
    private func replayProducers(
        _ snapshots: [Offset], segments: [Segment], end: Offset
    ) throws(StorageError) -> ProducerStates {
        var (states, from) = try newestSnapshot(snapshots, upTo: end)
        for (index, segment) in segments.enumerated() {
            let segmentEnd = index + 1 < segments.count ? segments[index + 1].base : end
            guard segmentEnd > from else { continue }
            let file = try segment.file()
            let size = try file.storage.size()
            let start = try segment.scanStart(for: max(from, segment.base))
            var scanner = SegmentScanner(file, from: start, offset: segment.base, fileSize: size)
            while let batch = try scanner.next() {
                if batch.header.lastOffset >= from { states.record(batch, isReplay: true) }
            }
            if let cause = scanner.cause {
                throw .corrupt(path: file.path, position: scanner.position, reason: cause.description)
            }
            from = segmentEnd
        }
        return states
    }

    private func newestSnapshot(
        _ snapshots: [Offset], upTo end: Offset
    ) throws(StorageError) -> (states: ProducerStates, offset: Offset) {
        for offset in snapshots.reversed() where offset <= end {
            let path = directory + "/" + SegmentFiles.name(offset, kind: .producerSnapshot)
            guard let content = try CheckpointFile.content(path, fileSystem: fileSystem),
                let states = try? ProducerSnapshot.decode(content)
            else { continue }
            return (states, offset)
        }
        return (ProducerStates(), .zero)
    }

    /// Removes the producer snapshots above the end, and those at no segment's base offset except the newest.
    private mutating func removeStraySnapshots(
        _ snapshots: [Offset], segments: [Segment], end: Offset
    ) throws(StorageError) {
        let kept = Set(segments.map(\.base) + [snapshots.last { $0 <= end }].compactMap(\.self))
        for offset in snapshots where !kept.contains(offset) {
            try remove(SegmentFiles.name(offset, kind: .producerSnapshot))
        }
    }
}
