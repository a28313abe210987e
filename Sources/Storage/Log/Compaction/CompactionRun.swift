// One compaction of one log, in steps of a few megabytes. Between two steps it can be throttled or aborted.
//
//     map:    reads the keys of the dirty part into a table, until the end or until the table is full
//     clean:  copies the segments up to there, group by group, without the records that compaction removes
//     swap:   replaces the segments of each finished group by the copy (`SegmentSwap`)
//
// Any thread of the pool may run a step, one at a time.

package import Basics
import Bytes
import Environment
import Records
import Synchronization

/// A running compaction.
package final class CompactionRun: Sendable {
    /// About the number of bytes that one step reads.
    package static let stepBytes = 4 << 20
    /// The greatest decompressed size of one batch: far more than a producer may send.
    static let maxExpansion = 1 << 30

    /// The result of a step.
    package struct Step: Sendable {
        /// Bytes that were read and written.
        package var bytes = 0
        /// Files that were replaced. Only reads that have them open use them.
        package var removed: [String] = []
        /// The offset below which the log is compacted. Only the last step sets it.
        package var cleaned: Offset?
    }

    /// The bytes of all steps.
    package struct Totals: Hashable, Sendable {
        package var bytesRead = 0
        package var bytesBefore = 0
        package var bytesAfter = 0
    }

    package let log: PartitionLog
    /// How often the log had been moved to another log directory when the run began.
    let moveCount: Int
    private let state: Mutex<State>

    struct State {
        let configuration: LogConfiguration
        let segments: [Segment]
        let metadata: [CompactionSegmentInfo]
        let firstDirty: Offset
        var keys: KeyOffsets
        var rules: CompactionRules
        /// The filters of the two phases. Each reads every batch once.
        var mappingFilter: AbortedBatchFilter
        var cleaningFilter: AbortedBatchFilter
        /// `cleaningFilter` at the start of the current group.
        var groupFilter: AbortedBatchFilter
        /// The table has the keys of all records up to this offset.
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

    /// The size of the table of keys, its greatest load, and the secret seed of the hash.
    package struct Table: Sendable {
        package var bytes: Int
        package var loadFactor: Double
        package var seed: (UInt64, UInt64)

        package init(bytes: Int, loadFactor: Double, seed: (UInt64, UInt64)) {
            self.bytes = bytes
            self.loadFactor = loadFactor
            self.seed = seed
        }
    }

    /// Begins a compaction of `range`. Its end must not be above the recovery point in the checkpoint: compaction
    /// leaves gaps, and recovery takes a gap above the recovery point for lost records.
    package init(_ log: PartitionLog, range: CleanableRange, table: Table, now: Timestamp) throws(StorageError) {
        self.log = log
        moveCount = log.compaction.moveCount
        let view = log.view
        let configuration = log.configuration
        let count = view.segments.indices.dropLast().prefix { view.segments[$0 + 1].base <= range.end }.count
        let metadata = try log.compactionInfo(view, withIndexes: true)
        let keys = KeyOffsets(
            bytes: table.bytes, loadFactor: table.loadFactor, maxKeys: Int(max(0, range.end - range.firstDirty)),
            seed: table.seed)
        let first = view.segments[..<count].lastIndex { $0.base <= range.firstDirty } ?? 0
        let filter = AbortedBatchFilter(try log.abortedTransactions(in: view.segments[0].base..<range.end))
        state = Mutex(
            State(
                configuration: configuration, segments: Array(view.segments[..<count]),
                metadata: Array(metadata[..<count]), firstDirty: range.firstDirty, keys: keys,
                rules: CompactionRules(
                    now: now, deleteRetentionMilliseconds: configuration.deleteRetentionMilliseconds,
                    end: range.end, lastBatches: log.lastBatches()),
                mappingFilter: filter, cleaningFilter: filter, groupFilter: filter,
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
                    try state.map(index, open: scanner, step: &step, log: log)
                case .cleaning(let group, let index, let scanner, let cleaned):
                    try state.clean(group, index: index, open: scanner, written: cleaned, step: &step, log: log)
                case .done:
                    step.cleaned = state.lastMapped + 1
                case .aborted:
                    throw .closed
                }
            }
            state.totals.bytesRead += step.bytes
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
    private func scanner(_ index: Int, from position: Int) throws(StorageError) -> SegmentScanner {
        SegmentScanner(
            try segments[index].file(), from: position, offset: segments[index].base,
            fileSize: segments[index].sealedSize)
    }

    /// Returns the next batch; nil at the end of the segment. Throws at a damaged batch.
    private func next(_ scanner: inout SegmentScanner, index: Int) throws(StorageError) -> RecordBatch? {
        if let batch = try scanner.next() {
            // The checksum does not cover offsets.
            guard batch.header.lastOffset < metadata[index].segment.end else {
                throw .corrupt(
                    path: segments[index].path(.log), position: scanner.position - batch.bytes.count,
                    reason: "offset \(batch.header.lastOffset) belongs to a later segment")
            }
            return batch
        }
        guard let cause = scanner.cause else { return nil }
        throw .corrupt(path: segments[index].path(.log), position: scanner.position, reason: cause.description)
    }

    private func reading<Result>(
        _ index: Int, position: Int, body: () throws(RecordError) -> Result
    ) throws(StorageError) -> Result {
        do {
            return try body()
        } catch {
            throw .corrupt(path: segments[index].path(.log), position: position, reason: "\(error)")
        }
    }

    // MARK: Mapping

    mutating func map(
        _ index: Int, open: SegmentScanner?, step: inout CompactionRun.Step, log: PartitionLog
    ) throws(StorageError) {
        guard index < segments.count else { return beginCleaning() }
        var scanner =
            if let open { open } else { try scanner(index, from: try segments[index].scanStart(for: firstDirty)) }
        // Drops the copy in the phase, so that the scanner is changed in place.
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
                        reason: "a batch has more keys than log.cleaner.dedupe.buffer.size allows; raise it")
                }
                return beginCleaning()
            }
        }
        phase = .mapping(segment: index, scanner)
    }

    /// Adds the keys of `batch` to the table. Returns false if it is full.
    private mutating func addKeys(
        of batch: RecordBatch, index: Int, position: Int
    ) throws(StorageError) -> Bool {
        let isAborted = mappingFilter.discards(batch)
        guard batch.header.lastOffset >= firstDirty else { return true }
        var hasCapacity = true
        if !batch.header.isControl, !isAborted {
            var reader = try reading(index, position: position) { () throws(RecordError) in
                try RecordReader(batch, expansionLimit: .max)
            }
            while hasCapacity,
                let record = try reading(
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
        let count = segments.firstIndex { $0.base > lastMapped } ?? segments.count
        groups = CompactionGroups.of(Array(metadata[..<count]), configuration: configuration)
        phase = .cleaning(group: 0, segment: 0, nil, nil)
    }

    // MARK: Cleaning

    mutating func clean(
        _ group: Int, index: Int, open: SegmentScanner?, written: CleanedSegment?,
        step: inout CompactionRun.Step, log: PartitionLog
    ) throws(StorageError) {
        guard group < groups.count else {
            phase = .done
            return
        }
        var cleaned: CleanedSegment
        if let written {
            cleaned = written
        } else {
            groupFilter = cleaningFilter
            cleaned = try log.withMaintenanceLock { () throws(StorageError) in
                try CleanedSegment(
                    at: segments[index].base, in: log.directory, fileSystem: log.fileSystem,
                    configuration: configuration)
            }
        }
        var scanner = if let open { open } else { try scanner(index, from: 0) }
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
                let kept = try reading(index, position: position, body: { () throws(RecordError) in try filter(batch) })
            else {
                cleaned.isChanged = true
                continue
            }
            cleaned.isChanged = cleaned.isChanged || kept.isChanged
            step.bytes += kept.batch.bytes.count
            try cleaned.append(kept.batch)
            if cleaned.isOverfull, groups[group].count > 1 { return try split(group, cleaned: cleaned, log: log) }
        }
        phase = .cleaning(group: group, segment: index, scanner, cleaned)
    }

    /// Splits a group, since its segments do not fit into one after compaction: each becomes a group of its own.
    private mutating func split(_ group: Int, cleaned: CleanedSegment, log: PartitionLog) throws(StorageError) {
        try log.withMaintenanceLock { cleaned.discard() }
        let segments = groups[group]
        groups.replaceSubrange(group...group, with: segments.map { $0..<$0 + 1 })
        cleaningFilter = groupFilter
        phase = .cleaning(group: group, segment: segments.lowerBound, nil, nil)
    }

    /// Returns `batch` with the records that are kept; nil if nothing is.
    private mutating func filter(
        _ batch: RecordBatch
    ) throws(RecordError) -> (batch: RecordBatch, isChanged: Bool)? {
        let header = batch.header
        let retention = rules.retention(of: header, isDiscardable: cleaningFilter.discards(batch))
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
            let isMissing = (selection.hasTombstone && !header.isControl && !header.hasDeleteHorizon) || needsHorizon
            guard isMissing || !selection.isWhole else { return (batch, false) }
            let bytes = try batch.encoded(
                keeping: selection, deleteHorizon: isMissing ? rules.newHorizon : nil,
                expansionLimit: CompactionRun.maxExpansion)
            return RecordBatch(bytes).map { ($0, true) }
        }
        guard keepsHeader else { return nil }
        if header.recordCount == 0 { return (batch, false) }
        return RecordBatch(batch.emptied()).map { ($0, true) }
    }

    /// Replaces the segments of a finished group by the copy. Discards the copy if it is unchanged or too large.
    private mutating func finish(
        _ group: Int, cleaned: inout CleanedSegment, step: inout CompactionRun.Step, log: PartitionLog
    ) throws(StorageError) {
        let old = Array(segments[groups[group]])
        let before = old.reduce(0) { $0 + $1.sealedSize }
        totals.bytesBefore += before
        let aborted = cleaningFilter.removeEnded()
        guard !cleaned.isOverfull, cleaned.isChanged || old.count > 1 else {
            totals.bytesAfter += before
            return try log.withMaintenanceLock { cleaned.discard() }
        }
        let size = try log.withMaintenanceLock { () throws(StorageError) in try cleaned.finish(aborted) }
        totals.bytesAfter += size
        step.removed += try log.swap(old, with: cleaned.base, size: size)
    }
}
