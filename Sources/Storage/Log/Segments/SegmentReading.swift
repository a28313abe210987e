// One read of one segment, batch by batch. Batches that were in the file at the start are verified first.
//
// An event loop must not wait for the disk. Its read throws `.wouldBlock` when it needs a byte that is not in memory,
// or would have to verify too many; then a thread of the pool repeats the read.

import Basics
import Bytes
import Environment
import Records

/// Whether a read may wait for the disk.
package enum DiskAccess: Hashable, Sendable {
    case mayBlock
    case memoryOnly
    /// As `memoryOnly`, right after an append: the end of the active segment is in memory without a check.
    case memoryOnlyAfterAppend
}

struct SegmentReading {
    /// The bytes at the end of the active segment that are in memory after an append.
    private static let freshSize = 1 << 20
    /// One check of residency covers this many bytes beyond the expected ones, since headers lie close together. More
    /// than a usual batch, since the batch of the index entry may lie before the first one that is needed.
    private static let askedAtOnce = 128 << 10
    /// At most this many bytes are verified on an event loop.
    private static let checkedInline = 128 << 10
    private static let loadedAtOnce = 128 << 10
    /// An incomplete last batch of up to this size is sent: to find its start costs more.
    private static let maxUnfinished = 4 << 10

    let segment: Segment
    private let log: PartitionLog
    private let end: Int
    private let bound: Offset
    private let isActive: Bool
    /// `Published.lastAppend`, in the active segment.
    private let lastAppend: (offset: Offset, position: Int)?
    private let wait: DiskAccess
    private let scratch: Memory
    /// The range that the last checks found in memory.
    private var resident = 0..<0
    /// The least number of bytes that the next check of residency covers.
    private var expected: Int
    /// A batch that was verified by its index entry.
    private var anchor: (position: Int, base: Offset)?
    /// The last damage that `next` skipped.
    private(set) var passed: Damage?

    /// `expecting` is about the number of bytes that will be read from the first batch on. `scratch` has room for a
    /// header.
    init(
        _ log: PartitionLog, index: Int, in view: PartitionLog.Published, wait: DiskAccess, expecting: Int = 0,
        scratch: Memory? = nil
    ) {
        self.scratch = scratch ?? Memory(capacity: BatchHeader.size)
        segment = view.segments[index]
        self.log = log
        self.wait = wait
        end = view.size(of: index)
        expected = min(expecting, end) + SegmentReading.askedAtOnce
        isActive = index == view.segments.count - 1
        lastAppend = isActive ? view.lastAppend : nil
        bound = isActive ? view.end : view.segments[index + 1].base
    }

    var mayBlock: Bool { wait == .mayBlock }

    // MARK: Residency

    /// Throws `.wouldBlock` if the range is not in memory and the caller may not wait.
    private mutating func requireResident(_ range: Range<Int>) throws(StorageError) {
        guard !mayBlock else { return }
        let start = resident.contains(range.lowerBound) ? resident.upperBound : range.lowerBound
        guard start < range.upperBound else { return }
        if wait == .memoryOnlyAfterAppend, isActive, range.lowerBound >= segment.foundSize,
            range.lowerBound >= end - SegmentReading.freshSize
        {
            return
        }
        var found = start..<max(range.upperBound, min(end, start + expected))
        expected = SegmentReading.askedAtOnce
        if !segment.isResident(found) {
            found = start..<range.upperBound
            guard segment.isResident(found) else { throw .file(.wouldBlock) }
        }
        resident = (start == range.lowerBound ? start : resident.lowerBound)..<found.upperBound
    }

    /// Reads the range into memory, or throws `.wouldBlock` if the caller may not wait.
    mutating func load(_ range: Range<Int>) throws(StorageError) {
        try requireResident(range)
        guard mayBlock, !segment.isResident(range) else { return }
        let file = try segment.file()
        file.willNeed(range)
        // The last byte mostly arrives last, and then nothing need be copied.
        _ = try file.storage.read(at: range.upperBound - 1, count: 1)
        guard !segment.isResident(range) else { return }
        var position = range.lowerBound
        while position < range.upperBound {
            let count = min(SegmentReading.loadedAtOnce, range.upperBound - position)
            _ = try file.storage.read(at: position, count: count)
            position += count
        }
    }

    // MARK: Batches

    /// Returns the batch at `position`, or the next good one if that is damaged; nil at the end.
    mutating func next(at position: Int) throws(StorageError) -> (position: Int, header: BatchHeader)? {
        var position = position
        while position < end {
            switch segment.status(at: position) {
            case .valid:
                guard position + BatchHeader.size <= end else { return nil }
                try requireResident(position..<position + BatchHeader.size)
                return try segment.header(at: position, end: end, scratch: scratch).map { (position, $0) }
            case .damaged(let damage):
                passed = damage
                position = damage.bytes.upperBound
            case .unknown: try check(position, to: position + 1)
            }
        }
        return nil
    }

    /// Reads the whole batch at `position`.
    mutating func batch(at position: Int, header: BatchHeader) throws(StorageError) -> RecordBatch {
        guard mayBlock || header.byteCount <= SegmentReading.checkedInline else { throw .file(.wouldBlock) }
        try requireResident(position..<position + header.byteCount)
        let file = try segment.file()
        let bytes = try file.storage.read(at: position, count: header.byteCount)
        guard let batch = RecordBatch(bytes) else {
            throw .corrupt(path: segment.path(.log), position: position, reason: "there is no batch at this position")
        }
        return batch
    }

    /// Returns the position of the first damage in `range`; if there is none, a position at or after its end.
    mutating func undamagedEnd(of range: Range<Int>) throws(StorageError) -> Int {
        var position = range.lowerBound
        while position < range.upperBound {
            switch segment.status(at: position) {
            case .valid(let until): position = until
            case .damaged: return position
            case .unknown: try check(position, to: range.upperBound)
            }
        }
        return position
    }

    /// Returns the end of the last complete batch in `range`, or the end of `range` if the incomplete rest is small.
    /// `range` begins with `first` and is in memory.
    func wholeEnd(of range: Range<Int>, first: BatchHeader) throws(StorageError) -> Int {
        var position = range.lowerBound + first.byteCount
        guard range.upperBound - position > SegmentReading.maxUnfinished else { return range.upperBound }
        position = max(position, try segment.indexedPosition(before: range.upperBound, mayWait: mayBlock))
        while range.upperBound - position > SegmentReading.maxUnfinished,
            let header = try? segment.header(at: position, end: end, scratch: scratch)
        {
            guard position + header.byteCount <= range.upperBound else { return position }
            position += header.byteCount
        }
        return range.upperBound
    }

    /// Verifies the batches from `position` to `target` or a little farther.
    private mutating func check(_ position: Int, to target: Int) throws(StorageError) {
        var readable = Int.max
        if !mayBlock {
            guard target - position <= SegmentReading.checkedInline else { throw .file(.wouldBlock) }
            readable = min(segment.foundSize, position + 2 * SegmentReading.checkedInline)
            guard segment.isResident(position..<readable) else { throw .file(.wouldBlock) }
        }
        var start = segment.walkStart(at: position)
        if start == nil, let anchor, anchor.position == position {
            start = SegmentWalk.Start(position: position, nextOffset: anchor.base, isCertain: true)
        }
        guard let start else {
            throw .corrupt(
                path: segment.path(.log), position: position, reason: "no batch is known to begin at this position")
        }
        var walk = SegmentWalk(
            try segment.file(), start: start, end: segment.foundSize, bound: try foundBound(), epochs: log.epochs,
            readable: readable)
        while let step = try walk.next() {
            segment.recordStatus(step)
            if step.end >= target { break }
        }
    }

    /// An offset above all batches that were in the file at the start.
    private func foundBound() throws(StorageError) -> Offset {
        guard segment.foundSize < end else { return bound }
        return try segment.header(at: segment.foundSize, end: end, scratch: scratch)?.baseOffset ?? bound
    }

    // MARK: Index

    /// Returns the position where the search for `offset` begins: the start of a batch that is not after it. Skips
    /// index entries that do not match the .log file.
    mutating func start(for offset: Offset) throws(StorageError) -> Int {
        if let lastAppend, lastAppend.offset == offset { return lastAppend.position }
        var (number, below, above) = try segment.entries(around: offset, mayWait: mayBlock)
        // If every batch has an entry, the next entry is that of the batch with the offset.
        if let above, try holds(above, offset: offset, behind: below) { return Int(above.position) }
        var stride = 1
        while let entry = below {
            let isInOrder = segment.base + Int64(entry.relativeOffset) <= offset
            if isInOrder, try isValid(entry) { return Int(entry.position) }
            number -= stride
            stride *= 2
            below = number < 0 ? nil : try segment.entry(number, mayWait: mayBlock)
        }
        return 0
    }

    /// Whether `entry` points to a verified batch that has `offset`.
    private mutating func holds(
        _ entry: OffsetIndex.Entry, offset: Offset, behind below: OffsetIndex.Entry?
    ) throws(StorageError) -> Bool {
        let position = Int(entry.position)
        guard position >= 0, position + BatchHeader.size <= end, case .valid = segment.status(at: position) else {
            return false
        }
        // If it does not, the search begins at the entry below: one check of residency covers both.
        let start = max(0, Int(below?.position ?? 0), position - SegmentReading.askedAtOnce)
        try requireResident(min(start, position)..<position + BatchHeader.size)
        guard let header = try? segment.header(at: position, end: end, scratch: scratch) else { return false }
        return header.baseOffset <= offset && offset <= header.lastOffset
    }

    /// Whether `entry` points to a good batch with the offset that it names.
    private mutating func isValid(_ entry: OffsetIndex.Entry) throws(StorageError) -> Bool {
        let position = Int(entry.position)
        let last = segment.base + Int64(entry.relativeOffset)
        guard position >= 0, position + BatchHeader.size <= end else { return false }
        if position >= segment.foundSize { return true }
        switch segment.status(at: position) {
        case .damaged: return false
        case .valid:
            try requireResident(position..<position + BatchHeader.size)
            guard let header = try? segment.header(at: position, end: end, scratch: scratch) else { return false }
            return header.baseOffset >= segment.base && header.baseOffset <= last
        case .unknown:
            try requireResident(position..<position + BatchHeader.size)
            guard let header = try? segment.header(at: position, end: segment.foundSize, scratch: scratch),
                header.lastOffset == last
            else { return false }
            try requireResident(position..<position + header.byteCount)
            let file = try segment.file()
            let bytes = try file.storage.read(at: position, count: header.byteCount)
            guard RecordBatch(bytes)?.hasValidChecksum ?? false else { return false }
            anchor = (position, header.baseOffset)
            return true
        }
    }
}
