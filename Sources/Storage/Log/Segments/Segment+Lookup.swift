// Searches in the indexes of a segment, reads of batch headers, and checks of what is in memory.
//
// With `mayWait: false` a function throws `.wouldBlock` instead of waiting for the disk. An index file that is not open
// counts as not in memory.

package import Basics
import Bytes
import Environment
import Records
import Synchronization

extension Segment {
    /// Runs `body` with the offset index.
    func withOffsets<Result>(
        mayWait: Bool, body: (OffsetIndex) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        try withIndex(.offsetIndex, mayWait: mayWait, part: { $0.offsets }, keep: { $0.offsets = $1 }, body: body)
    }

    /// Runs `body` with the time index.
    func withTimes<Result>(
        mayWait: Bool, body: (TimeIndex) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        try withIndex(.timeIndex, mayWait: mayWait, part: { $0.times }, keep: { $0.times = $1 }, body: body)
    }

    /// Runs `body` with the index that `part` finds open; otherwise opens its file, and calls `keep` to store it. An
    /// index in memory may grow, so `body` runs with the lock held; a mapped one may wait for the disk, so it runs
    /// without.
    private func withIndex<Entry, Result>(
        _ kind: SegmentFileKind, mayWait: Bool, part: (State) -> SparseIndex<Entry>?,
        keep: (inout State, SparseIndex<Entry>) -> Void, body: (SparseIndex<Entry>) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        let found = try state.withLock { state throws(StorageError) -> Result? in
            guard let index = part(state), !index.isMapped else { return nil }
            return try body(index)
        }
        if let found { return found }
        let index = try opened(
            part: part,
            or: { () throws(StorageError) in
                guard mayWait else { throw .file(.wouldBlock) }
                let file = try store.open(base, kind: kind, mayChange: false)
                let size = try file.storage.size()
                return SparseIndex<Entry>(window: try file.storage.window(count: size - size % Entry.byteCount))
            }, keep: keep)
        return try body(index)
    }

    // MARK: Indexes

    /// Returns the position where a scan for `offset` begins: the start of a batch that is not after it. That is 0 if
    /// the index does not match the .log file.
    package func scanStart(for offset: Offset) throws(StorageError) -> Int {
        let entry = try withOffsets(mayWait: true) { index throws(StorageError) in
            try index.neighbors(of: offset - base).below
        }
        guard let entry else { return 0 }
        let file = try file()
        let size = try file.storage.size()
        return try entry.batch(in: file, fileSize: size, base: base) == nil ? 0 : Int(entry.position)
    }

    /// The entries of the offset index next to `offset`, as `OffsetIndex.neighbors` gives them.
    func entries(
        around offset: Offset, mayWait: Bool
    ) throws(StorageError) -> (number: Int, below: OffsetIndex.Entry?, above: OffsetIndex.Entry?) {
        try withOffsets(mayWait: mayWait) { index throws(StorageError) in
            try index.neighbors(of: offset - base, mayWait: mayWait)
        }
    }

    /// The entry `number` of the offset index.
    func entry(_ number: Int, mayWait: Bool) throws(StorageError) -> OffsetIndex.Entry {
        try withOffsets(mayWait: mayWait) { index throws(StorageError) in try index.entry(at: number, mayWait: mayWait)
        }
    }

    /// Returns the position of the last index entry before `position`; 0 if there is none.
    func indexedPosition(before position: Int, mayWait: Bool) throws(StorageError) -> Int {
        try withOffsets(mayWait: mayWait) { index throws(StorageError) in
            try index.position(before: position, mayWait: mayWait)
        }
    }

    /// Returns the offset of the first index entry whose batch begins at `position` or later; nil if there is none.
    func offset(atOrAfter position: Int, mayWait: Bool) throws(StorageError) -> Offset? {
        try withOffsets(mayWait: mayWait) { index throws(StorageError) in
            try index.relativeOffset(atOrAfter: position, mayWait: mayWait).map { base + Int64($0) }
        }
    }

    /// Returns an offset up to which every record of the segment is older than `timestamp`.
    func offset(below timestamp: Timestamp, mayWait: Bool) throws(StorageError) -> Offset {
        let relative = try withTimes(mayWait: mayWait) { index throws(StorageError) in
            try index.relativeOffset(below: timestamp, mayWait: mayWait)
        }
        return base + Int64(relative)
    }

    /// The last entry of the time index.
    func lastTimeEntry(mayWait: Bool) throws(StorageError) -> TimeIndex.Entry? {
        try withTimes(mayWait: mayWait) { index throws(StorageError) in try index.last(mayWait: mayWait) }
    }

    // MARK: Batches

    private func window() throws(StorageError) -> any ReadWindow {
        try opened(
            byName: false, part: { $0.window },
            or: { () throws(StorageError) in try file().storage.window(count: capacity) }
        ) {
            $0.window = $1
        }
    }

    /// The next read maps the file again.
    func unmap() { _ = state.withLock { $0.window.take() } }

    /// Whether all of the range is in memory. False if the file is closed.
    func isResident(_ range: Range<Int>) -> Bool {
        guard !range.isEmpty else { return true }
        guard let file = state.withLock({ $0.file }), let window = try? window() else { return false }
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
            try window().storage.copy(at: position, count: BatchHeader.size, into: scratch)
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
        guard position < foundSize else { return .valid(until: .max) }
        return state.withLock { $0.verifiedRanges.status(at: position) }
    }

    func walkStart(at position: Int) -> SegmentWalk.Start? {
        state.withLock { $0.verifiedRanges.start(at: position, base: base) }
    }

    func recordStatus(_ step: SegmentWalk.Step) { state.withLock { $0.verifiedRanges.record(step) } }
}

/// Which bytes of a segment are in the page cache, as far as this process has found out.
///
/// `isCached` is a cheap question to the system, but counts pages that are still being read. Its answer is enough for
/// pages that were resident before. After missing pages the system reads ahead: the pages there are doubtful until
/// `isResident` has checked each of them.
package struct ResidentBytes: Sendable {
    /// Within this distance after missing bytes others may still be read. The usual read-ahead of Linux is less.
    package static let maxReadAhead = 4 << 20

    private var resident: Range<Int>
    /// The part of `resident` that contains all bytes that were found missing since.
    private var doubtful = 0..<0

    /// A file whose bytes from `start` on this process writes.
    package init(from start: Int) { resident = start..<Int.max }

    /// Whether all of `range` was resident, and neither it nor the bytes shortly before it were found missing since.
    package func covers(_ range: Range<Int>) -> Bool {
        range.clamped(to: resident) == range && !range.overlaps(doubtful)
    }

    /// Records the result of a check of `range`.
    package mutating func record(_ range: Range<Int>, isResident: Bool) {
        if !isResident {
            miss((range.lowerBound..<range.upperBound + ResidentBytes.maxReadAhead).clamped(to: resident))
        } else if range.lowerBound <= resident.upperBound, resident.lowerBound <= range.upperBound {
            resident = min(resident.lowerBound, range.lowerBound)..<max(resident.upperBound, range.upperBound)
            confirm(range)
        } else {
            resident = range
            doubtful = 0..<0
        }
    }

    private mutating func miss(_ range: Range<Int>) {
        guard !range.isEmpty else { return }
        guard !doubtful.isEmpty else {
            doubtful = range
            return
        }
        doubtful = min(doubtful.lowerBound, range.lowerBound)..<max(doubtful.upperBound, range.upperBound)
    }

    /// Removes `range` from the doubtful bytes, unless it lies in their middle.
    private mutating func confirm(_ range: Range<Int>) {
        guard range.overlaps(doubtful) else { return }
        if range.lowerBound <= doubtful.lowerBound {
            doubtful = min(range.upperBound, doubtful.upperBound)..<doubtful.upperBound
        } else if range.upperBound >= doubtful.upperBound {
            doubtful = doubtful.lowerBound..<range.lowerBound
        }
    }
}
