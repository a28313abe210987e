// Compacts one log in steps of a few megabytes, so that the caller can throttle or abort between steps.
//
// - Map: build the offset map (key to latest offset) from the dirty range, until the range ends or the map is full.
// - Clean: copy the segments up to that point, group by group, omitting obsolete records.
// - Swap: replace each finished group of segments with its copy (`SegmentSwap`).
//
// Steps run one at a time, on any pool thread.
//
// `CompactionDriver` creates the run and calls `step`. A group is a run of adjacent segments that are merged into one.
// Groups that were already swapped stay compacted if the run fails or is aborted.

package import Basics
import Bytes
import Environment
import Records
import Synchronization

/// A running compaction.
package final class CompactionRun: Sendable {
    /// The approximate number of bytes that one step processes.
    package static let stepBytes = 4 << 20
    /// The maximum decompressed size of the records retained in a rewritten batch; far more than a producer may send.
    static let maxDecompressedBytes = 1 << 30

    /// The result of a step.
    package struct Step: Sendable {
        /// Bytes that were read and written.
        package var bytes = 0
        /// The replaced files, renamed to `.deleted`. The caller removes them later, because reads may still have them
        /// open.
        package var removed: [String] = []
        /// The offset below which the log is compacted. Only the last step sets it.
        package var cleaned: Offset?
    }

    /// Byte counts summed over all steps. `bytesProcessed` counts both reads and writes. `bytesBefore` and `bytesAfter`
    /// are the sizes of the finished groups before and after compaction.
    package struct Totals: Hashable, Sendable {
        package var bytesProcessed = 0
        package var bytesBefore = 0
        package var bytesAfter = 0
    }

    package let log: PartitionLog
    /// The number of times the log had moved between log directories when the run began. Detects a move during the run.
    let moveCount: Int
    /// The number of times the log had been truncated when the run began.
    let truncationCount: Int
    private let state: Mutex<State>

    struct State {
        let configuration: LogConfiguration
        /// Nil once replaced, because a replaced segment keeps its files open until it is released.
        var segments: [Segment?]
        let metadata: [CompactionSegmentInfo]
        let firstDirty: Offset
        var keys: OffsetMap
        var rules: CompactionRules
        /// The map and clean phases each need their own filter, because a filter must see every batch exactly once.
        var mappingFilter: AbortedBatchFilter
        var cleaningFilter: AbortedBatchFilter
        /// `cleaningFilter` at the start of the current group.
        var filterAtGroupStart: AbortedBatchFilter
        /// The offset map covers all records up to and including this offset.
        var lastMapped: Offset
        var phase: Phase
        var groups: [Range<Int>] = []
        var totals = Totals()
    }

    enum Phase {
        case mapping(segment: Int, SegmentScanner?)
        case cleaning(group: Int, segment: Int, SegmentScanner?, CleanedSegment?)
        case done
        case aborted
    }

    /// The offset map's size in bytes, maximum load factor and secret hash seed.
    package struct OffsetMapOptions: Sendable {
        package var bytes: Int
        package var loadFactor: Double
        package var seed: (UInt64, UInt64)

        package init(bytes: Int, loadFactor: Double, seed: (UInt64, UInt64)) {
            self.bytes = bytes
            self.loadFactor = loadFactor
            self.seed = seed
        }
    }

    /// Begins compacting `range`. The range must not extend beyond the checkpointed recovery point: compaction leaves
    /// offset gaps, and recovery after a reboot treats a gap between segments above the recovery point as lost records.
    package init(
        _ log: PartitionLog, range: CleanableRange, offsetMap: OffsetMapOptions, now: Timestamp,
        wallClock: Timestamp = .none
    ) throws(StorageError) {
        self.log = log
        moveCount = log.compaction.moveCount
        let view = log.view
        truncationCount = view.truncationCount
        let configuration = log.configuration
        let count = view.segments.indices.dropLast().prefix { view.segments[$0 + 1].base <= range.end }.count
        let metadata = try log.compactionInfo(view, withIndexes: true)
        let keys = OffsetMap(
            bytes: offsetMap.bytes, loadFactor: offsetMap.loadFactor,
            maxKeys: Int(max(0, range.end - range.firstDirty)),
            seed: offsetMap.seed)
        let first = view.segments[..<count].lastIndex { $0.base <= range.firstDirty } ?? 0
        let filter = AbortedBatchFilter(try log.abortedTransactions(in: view.segments[0].base..<range.end))
        state = Mutex(
            State(
                configuration: configuration, segments: Array(view.segments[..<count]),
                metadata: Array(metadata[..<count]), firstDirty: range.firstDirty, keys: keys,
                rules: CompactionRules(
                    now: now, wallClock: wallClock,
                    deleteRetentionMilliseconds: configuration.deleteRetentionMilliseconds,
                    logStart: log.startOffset, end: range.end, lastBatches: log.lastBatches(), epochs: log.epochs),
                mappingFilter: filter, cleaningFilter: filter, filterAtGroupStart: filter,
                lastMapped: range.firstDirty + -1, phase: .mapping(segment: first, nil)))
    }

    package var totals: Totals { state.withLock { $0.totals } }

    /// Runs the next step. Blocks for its I/O. Throws `.closed` after `abort`.
    package func step() throws(StorageError) -> Step {
        try state.withLock { state throws(StorageError) in
            var step = Step()
            while step.bytes < CompactionRun.stepBytes, step.cleaned == nil {
                switch state.phase {
                case .mapping(let index, let scanner):
                    try state.buildOffsetMap(index, currentScanner: scanner, step: &step, log: log)
                case .cleaning(let group, let index, let scanner, let cleaned):
                    try state.clean(
                        group, index: index, currentScanner: scanner, currentOutput: cleaned, step: &step, log: log)
                case .done:
                    step.cleaned = state.lastMapped + 1
                case .aborted:
                    throw .closed
                }
            }
            state.totals.bytesProcessed += step.bytes
            return step
        }
    }

    /// Waits for the running step, and removes the unfinished copy.
    package func abort() {
        state.withLock { state in
            if case .cleaning(_, _, _, let cleaned?) = state.phase {
                _ = try? log.withMaintenanceLock { cleaned.discard() }
            }
            state.phase = .aborted
        }
    }
}

extension CompactionRun.State {
    private func segment(_ index: Int) -> Segment {
        guard let segment = segments[index] else { preconditionFailure("a replaced segment must not be read again") }
        return segment
    }

    private func scanner(_ index: Int, from position: Int) throws(StorageError) -> SegmentScanner {
        SegmentScanner(
            try segment(index).file(), from: position, offset: segment(index).base,
            fileSize: segment(index).sealedSize)
    }

    /// Returns the next batch; nil at the end of the segment. Throws at a damaged batch.
    private func next(_ scanner: inout SegmentScanner, index: Int) throws(StorageError) -> RecordBatch? {
        if let batch = try scanner.next() {
            // The checksum does not cover offsets.
            guard batch.header.lastOffset < metadata[index].segment.end else {
                throw .corrupt(
                    path: segment(index).path(.log), position: scanner.position - batch.bytes.count,
                    reason: "offset \(batch.header.lastOffset) belongs to a later segment")
            }
            return batch
        }
        guard let cause = scanner.cause else { return nil }
        throw .corrupt(path: segment(index).path(.log), position: scanner.position, reason: cause.description)
    }

    /// Runs `body` and reports a record decoding error as corruption at `position` of the segment at `index`.
    private func reportingCorruption<Result>(
        _ index: Int, position: Int, body: () throws(RecordError) -> Result
    ) throws(StorageError) -> Result {
        do {
            return try body()
        } catch {
            throw .corrupt(path: segment(index).path(.log), position: position, reason: "\(error)")
        }
    }

    // MARK: Mapping

    mutating func buildOffsetMap(
        _ index: Int, currentScanner: SegmentScanner?, step: inout CompactionRun.Step, log: PartitionLog
    ) throws(StorageError) {
        guard index < segments.count else { return beginCleaning() }
        var scanner =
            if let currentScanner { currentScanner } else {
                try scanner(index, from: try segment(index).scanStart(for: firstDirty))
            }
        // Drop the scanner copy held by `phase`, so that the scanner is mutated in place.
        phase = .mapping(segment: index, nil)
        while step.bytes < CompactionRun.stepBytes {
            guard let batch = try next(&scanner, index: index) else {
                lastMapped = max(lastMapped, metadata[index].segment.end + -1)
                phase = .mapping(segment: index + 1, nil)
                return
            }
            step.bytes += batch.bytes.count
            guard try addKeys(of: batch, index: index, position: scanner.position - batch.bytes.count) else {
                guard lastMapped >= firstDirty else {
                    throw .malformed(
                        path: log.directory,
                        reason: """
                            a batch has more keys than fit in the compaction offset map; increase \
                            log.cleaner.dedupe.buffer.size
                            """)
                }
                return beginCleaning()
            }
        }
        phase = .mapping(segment: index, scanner)
    }

    /// Adds the keys of `batch` to the offset map. Returns false if the map is full.
    private mutating func addKeys(
        of batch: RecordBatch, index: Int, position: Int
    ) throws(StorageError) -> Bool {
        let isAborted = mappingFilter.scanIsDiscardable(batch)
        guard batch.header.lastOffset >= firstDirty else { return true }
        var hasCapacity = true
        if !batch.header.isControl, !isAborted {
            var reader = try reportingCorruption(index, position: position) { () throws(RecordError) in
                try RecordReader(batch, maxDecompressedBytes: .max)
            }
            while hasCapacity,
                let record = try reportingCorruption(
                    index, position: position, body: { () throws(RecordError) in try reader.next() })
            {
                guard let key = record.key, record.offset >= firstDirty else { continue }
                hasCapacity = keys.record(key, at: record.offset)
            }
        }
        if hasCapacity { lastMapped = batch.header.lastOffset }
        return hasCapacity
    }

    private mutating func beginCleaning() {
        let count = metadata.firstIndex { $0.segment.base > lastMapped } ?? segments.count
        groups = CompactionGroups.of(Array(metadata[..<count]), configuration: configuration)
        phase = .cleaning(group: 0, segment: 0, nil, nil)
    }

    // MARK: Cleaning

    mutating func clean(
        _ group: Int, index: Int, currentScanner: SegmentScanner?, currentOutput: CleanedSegment?,
        step: inout CompactionRun.Step, log: PartitionLog
    ) throws(StorageError) {
        guard group < groups.count else {
            phase = .done
            return
        }
        var cleaned: CleanedSegment
        if let currentOutput {
            cleaned = currentOutput
        } else {
            filterAtGroupStart = cleaningFilter
            cleaned = try log.withMaintenanceLock { () throws(StorageError) in
                try CleanedSegment(
                    at: segment(index).base, in: log.directory, fileSystem: log.fileSystem,
                    configuration: configuration)
            }
        }
        var scanner = if let currentScanner { currentScanner } else { try scanner(index, from: 0) }
        phase = .cleaning(group: group, segment: index, scanner, cleaned)
        while step.bytes < CompactionRun.stepBytes {
            guard let batch = try next(&scanner, index: index) else {
                if index + 1 < groups[group].upperBound {
                    phase = .cleaning(group: group, segment: index + 1, nil, cleaned)
                } else {
                    try finish(group, cleaned: &cleaned, step: &step, log: log)
                    phase = .cleaning(group: group + 1, segment: index + 1, nil, nil)
                }
                return
            }
            step.bytes += batch.bytes.count
            let position = scanner.position - batch.bytes.count
            guard
                let kept = try reportingCorruption(
                    index, position: position, body: { () throws(RecordError) in try filter(batch) })
            else {
                cleaned.isChanged = true
                continue
            }
            cleaned.isChanged = cleaned.isChanged || kept.isChanged
            step.bytes += kept.batch.bytes.count
            try cleaned.append(kept.batch)
            if cleaned.isOversized, groups[group].count > 1 { return try split(group, cleaned: cleaned, log: log) }
        }
        phase = .cleaning(group: group, segment: index, scanner, cleaned)
    }

    /// Retries a group as single-segment groups, because its compacted output does not fit into one segment.
    private mutating func split(_ group: Int, cleaned: CleanedSegment, log: PartitionLog) throws(StorageError) {
        try log.withMaintenanceLock { cleaned.discard() }
        let segments = groups[group]
        groups.replaceSubrange(group...group, with: segments.map { $0..<$0 + 1 })
        cleaningFilter = filterAtGroupStart
        phase = .cleaning(group: group, segment: segments.lowerBound, nil, nil)
    }

    /// Returns `batch` with only its retained records, or nil if the whole batch is dropped.
    private mutating func filter(
        _ batch: RecordBatch
    ) throws(RecordError) -> (batch: RecordBatch, isChanged: Bool)? {
        let header = batch.header
        let retention = rules.retention(of: header, isDiscardable: cleaningFilter.scanIsDiscardable(batch))
        let keepsHeader: Bool
        switch retention {
        case .delete(let keeps):
            keepsHeader = keeps
        case .filter(let keeps, let needsHorizon):
            keepsHeader = keeps
            let selection = try batch.select { offset, key, hasValue in
                rules.retains(
                    offset: offset, key: key, hasValue: hasValue, in: header, keys: keys, lastMapped: lastMapped)
            }
            guard !selection.isEmpty else { break }
            let setsHorizon = (selection.hasTombstone && !header.isControl && !header.hasDeleteHorizon) || needsHorizon
            guard setsHorizon || !selection.keepsAll else { return (batch, false) }
            let bytes = try batch.encoded(
                keeping: selection, deleteHorizon: setsHorizon ? rules.newHorizon : nil,
                maxDecompressedBytes: CompactionRun.maxDecompressedBytes)
            return RecordBatch(bytes).map { ($0, true) }
        }
        guard keepsHeader else { return nil }
        if header.recordCount == 0 { return (batch, false) }
        return RecordBatch(batch.emptied()).map { ($0, true) }
    }

    /// Replaces a finished group's segments with the cleaned copy. Keeps the originals instead if the copy is too
    /// large, or if the group is a single segment that did not change.
    private mutating func finish(
        _ group: Int, cleaned: inout CleanedSegment, step: inout CompactionRun.Step, log: PartitionLog
    ) throws(StorageError) {
        let old = groups[group].map(segment)
        let before = old.reduce(0) { $0 + $1.sealedSize }
        totals.bytesBefore += before
        let aborted = cleaningFilter.takeRetainedAborts()
        guard !cleaned.isOversized, cleaned.isChanged || old.count > 1 else {
            totals.bytesAfter += before
            return try log.withMaintenanceLock { cleaned.discard() }
        }
        let size = try log.withMaintenanceLock { () throws(StorageError) in try cleaned.finish(aborted) }
        totals.bytesAfter += size
        step.removed += try log.swap(old, with: cleaned.offsetRange, size: size)
        for index in groups[group] { segments[index] = nil }
    }
}
