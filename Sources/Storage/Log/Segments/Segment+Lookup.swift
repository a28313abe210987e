// Index lookups, batch header reads and page cache residency checks for a segment.
//
// With `mayWait: false`, a function throws `.wouldBlock` instead of blocking on disk I/O. That includes opening an
// index file.
//
// A position is a byte position in the .log file. The first `preexistingSize` bytes were there before this process
// loaded the segment. `SegmentCursor` verifies them on first read and records the result through the functions under
// "Verification".

package import Basics
import Bytes
import Environment
import Records
import Synchronization

extension Segment {
    /// Runs `body` with the offset index.
    func withOffsetIndex<Result>(
        mayWait: Bool, body: (OffsetIndex) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        // Most fetches need only the tail. Without a mapping, `body` cannot block, so it may hold the lock.
        let found = state.withLock { state -> Result? in
            guard let index = state.offsets, index.mapping == nil else { return nil }
            return try? body(index)
        }
        if let found { return found }
        return try withIndex(
            .offsetIndex, mayWait: mayWait, cached: { $0.offsets }, cache: { $0.offsets = $1 }, body: body)
    }

    /// Runs `body` with the time index.
    func withTimeIndex<Result>(
        mayWait: Bool, body: (TimeIndex) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        try withIndex(.timeIndex, mayWait: mayWait, cached: { $0.times }, cache: { $0.times = $1 }, body: body)
    }

    /// Runs `body` with the cached index that `cached` returns, or maps the index file and caches it through `cache`.
    /// A mapped index can block on a page fault, so `body` runs without the lock, on a copy.
    private func withIndex<Entry, Result>(
        _ kind: SegmentFileKind, mayWait: Bool, cached: (State) -> SparseIndex<Entry>?,
        cache: (inout State, SparseIndex<Entry>) -> Void, body: (SparseIndex<Entry>) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        let index = try cachedOrOpen(
            cached: cached,
            or: { () throws(StorageError) in
                guard mayWait else { throw .file(.wouldBlock) }
                let file = try store.open(base, kind: kind, isWritable: false)
                let size = try file.storage.size()
                return SparseIndex<Entry>(mapping: try file.storage.mapping(count: size - size % Entry.byteCount))
            }, cache: cache)
        do throws(StorageError) {
            return try body(index)
        } catch .file(let error) where error.kind == .wouldBlock && mayWait && !index.isReadable {
            return try body(try mapped(index, kind: kind, cached: cached, cache: cache))
        }
    }

    /// Returns a growing index with a mapping of its file. The mapping has room to grow, because renewing it takes a
    /// read on an event loop to the thread pool.
    private func mapped<Entry>(
        _ index: SparseIndex<Entry>, kind: SegmentFileKind, cached: (State) -> SparseIndex<Entry>?,
        cache: (inout State, SparseIndex<Entry>) -> Void
    ) throws(StorageError) -> SparseIndex<Entry> {
        let created = Result { () throws(StorageError) in
            try store.open(base, kind: kind, isWritable: false).storage
                .mapping(count: max(2 * index.count * Entry.byteCount, 64 << 10))
        }
        return try withStateTrackingHandles { state throws(StorageError) in
            let current = cached(state)
            if let current, current.isReadable { return current }
            guard !state.arePathsInvalid else { throw .closed }
            var result = index
            result.mapping = try created.get()
            // The segment may have been sealed meanwhile.
            if var current {
                current.mapping = result.mapping
                cache(&state, current)
            }
            return result
        }
    }

    /// Maps the written entries of both indexes and keeps them mapped, so that lookups work after the files are
    /// removed.
    func pinIndexes() throws(StorageError) {
        state.withLock { $0.isPinnedOpen = true }
        try withOffsetIndex(mayWait: true) { index throws(StorageError) in
            if !index.isReadable { throw .file(.wouldBlock) }
        }
        try withTimeIndex(mayWait: true) { index throws(StorageError) in
            if !index.isReadable { throw .file(.wouldBlock) }
        }
    }

    // MARK: Indexes

    /// Returns the position of a batch at or before `offset` from which to scan. Returns 0 if the index does not match
    /// the .log file.
    package func scanStart(for offset: Offset) throws(StorageError) -> Int {
        let entry = try withOffsetIndex(mayWait: true) { index throws(StorageError) in
            try index.neighbors(of: offset - base).below
        }
        guard let entry else { return 0 }
        let file = try file()
        let size = try file.storage.size()
        return try entry.batch(in: file, fileSize: size, base: base) == nil ? 0 : Int(entry.position)
    }

    /// The offset index entries on either side of `offset`; see `OffsetIndex.neighbors`.
    func entries(
        around offset: Offset, mayWait: Bool
    ) throws(StorageError) -> (number: Int, below: OffsetIndex.Entry?, above: OffsetIndex.Entry?) {
        try withOffsetIndex(mayWait: mayWait) { index throws(StorageError) in
            try index.neighbors(of: offset - base, mayWait: mayWait)
        }
    }

    /// The entry `number` of the offset index.
    func entry(_ number: Int, mayWait: Bool) throws(StorageError) -> OffsetIndex.Entry {
        try withOffsetIndex(mayWait: mayWait) { index throws(StorageError) in
            // A failed write may have thinned the index since the caller's search.
            try index.entry(at: min(number, index.count - 1), mayWait: mayWait)
        }
    }

    /// Returns the position of the last index entry before `position`; 0 if there is none.
    func indexedPosition(before position: Int, mayWait: Bool) throws(StorageError) -> Int {
        try withOffsetIndex(mayWait: mayWait) { index throws(StorageError) in
            try index.position(before: position, mayWait: mayWait)
        }
    }

    /// Returns the offset of the first index entry whose batch begins at `position` or later; nil if there is none.
    func offset(atOrAfter position: Int, mayWait: Bool) throws(StorageError) -> Offset? {
        try withOffsetIndex(mayWait: mayWait) { index throws(StorageError) in
            try index.relativeOffset(atOrAfter: position, mayWait: mayWait).map { base + Int64($0) }
        }
    }

    /// The last entry of the time index that is older than `timestamp`.
    func timeEntry(below timestamp: Timestamp, mayWait: Bool) throws(StorageError) -> TimeIndex.Entry? {
        try withTimeIndex(mayWait: mayWait) { index throws(StorageError) in
            try index.entry(below: timestamp, mayWait: mayWait)
        }
    }

    // MARK: Batches

    /// The memory mapping of the .log file, created on first use.
    private func mapping() throws(StorageError) -> any FileMapping {
        try cachedOrOpen(
            byName: false, cached: { $0.mapping },
            or: { () throws(StorageError) in try file().storage.mapping(count: capacity) }
        ) {
            $0.mapping = $1
        }
    }

    /// Drops the memory mapping. The next read maps the file again.
    func unmap() { _ = state.withLock { $0.mapping.take() } }

    /// Whether the whole range is in the page cache. False if the file is closed.
    func isResident(_ range: Range<Int>) -> Bool {
        guard !range.isEmpty else { return true }
        guard let file = state.withLock({ $0.file }), let window = try? mapping() else { return false }
        let isCached = file.isCached(range)
        if isCached == true, state.withLock({ $0.residentBytes.covers(range) }) { return true }
        let isResident = isCached != false && window.isResident(range)
        state.withLock { $0.residentBytes.record(range, isResident: isResident) }
        return isResident
    }

    /// Reads the header of the batch at `position`, which must end at or before `end`, the published size.
    func header(at position: Int, end: Int, scratch: Memory) throws(StorageError) -> BatchHeader? {
        guard position >= 0, position + BatchHeader.size <= end else { return nil }
        let copied: ByteSlice
        if position + BatchHeader.size <= capacity {
            try mapping().storage.copy(at: position, count: BatchHeader.size, into: scratch)
            copied = ByteSlice(scratch, offset: 0, count: BatchHeader.size)
        } else {
            copied = try file().storage.read(at: position, count: BatchHeader.size)
        }
        guard let header = BatchHeader(copied), header.isPlausible, header.byteCount <= end - position else {
            throw .corrupt(path: path(.log), position: position, reason: "there is no batch at this position")
        }
        return header
    }

    // MARK: Verification

    func status(at position: Int) -> VerifiedRanges.Status {
        guard position < preexistingSize else { return .valid(until: .max) }
        return state.withLock { $0.verifiedRanges.status(at: position) }
    }

    func walkStart(at position: Int) -> SegmentWalk.Start? {
        state.withLock { $0.verifiedRanges.start(at: position, base: base) }
    }

    func recordStatus(_ step: SegmentWalk.Step) { state.withLock { $0.verifiedRanges.record(step) } }
}

/// Remembers which bytes of a segment were found in the page cache.
///
/// `isCached` is a cheap system call, but it also counts pages whose read is still in progress, so it is sufficient
/// only for pages that were resident before. A cache miss triggers kernel read-ahead, so the following pages remain
/// unconfirmed until `isResident` has checked each one.
package struct ResidentBytes: Sendable {
    /// Pages within this distance after a miss may still be loading. Linux's default read-ahead is smaller.
    package static let maxReadAhead = 4 << 20

    private var resident: Range<Int>
    /// The subrange of `resident` that spans all later misses and their read-ahead.
    private var unconfirmed = 0..<0

    /// Starts by assuming that bytes at or after `start` are resident, because this process writes them.
    package init(from start: Int) { resident = start..<Int.max }

    /// Whether all of `range` was resident, with no later miss in it or shortly before it.
    package func covers(_ range: Range<Int>) -> Bool {
        range.clamped(to: resident) == range && !range.overlaps(unconfirmed)
    }

    /// Records the result of a check of `range`.
    package mutating func record(_ range: Range<Int>, isResident: Bool) {
        if !isResident {
            recordMiss((range.lowerBound..<range.upperBound + ResidentBytes.maxReadAhead).clamped(to: resident))
        } else if range.lowerBound <= resident.upperBound, resident.lowerBound <= range.upperBound {
            resident = min(resident.lowerBound, range.lowerBound)..<max(resident.upperBound, range.upperBound)
            confirm(range)
        } else {
            resident = range
            unconfirmed = 0..<0
        }
    }

    private mutating func recordMiss(_ range: Range<Int>) {
        guard !range.isEmpty else { return }
        guard !unconfirmed.isEmpty else {
            unconfirmed = range
            return
        }
        unconfirmed = min(unconfirmed.lowerBound, range.lowerBound)..<max(unconfirmed.upperBound, range.upperBound)
    }

    /// Removes `range` from the unconfirmed range, unless that would split it in two.
    private mutating func confirm(_ range: Range<Int>) {
        guard range.overlaps(unconfirmed) else { return }
        if range.lowerBound <= unconfirmed.lowerBound {
            unconfirmed = min(range.upperBound, unconfirmed.upperBound)..<unconfirmed.upperBound
        } else if range.upperBound >= unconfirmed.upperBound {
            unconfirmed = unconfirmed.lowerBound..<range.lowerBound
        }
    }
}
