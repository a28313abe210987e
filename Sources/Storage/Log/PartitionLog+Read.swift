// Reads of a log: they return a range of one segment's file, which the fetch response sends.
//
// The range begins with the batch that holds the fetch offset. It may end inside a batch, which clients ignore, but the
// first batch is whole (KIP-74). It ends before damage. A read that begins at damage throws an error that says where it
// is.

package import Basics
package import Bytes
import Environment
import Records
import Synchronization

/// The result of a read.
package struct LogRead: Sendable {
    /// The bytes, as a range of a segment file; empty if there is nothing below the limit.
    package var region: FileRegion?
    /// The log start offset and the end at the time of the read.
    package var startOffset: Offset
    package var endOffset: Offset
    /// The range that a sequential reader needs next.
    package var ahead: ReadAhead?
    /// Bytes within the limits. More than `count` if the last batch fits only in part and is left out.
    package var availableCount = 0
    package var isFromBucket = false
    /// The offset where the read began.
    let offset: Offset
    /// The segment of the range, and an offset above all its records.
    var origin: (segment: Segment, bound: Offset)?

    package var count: Int { region?.count ?? 0 }

    /// Returns an offset above all records of the range, as close to them as the offset index tells.
    package func deliveredEnd(mayWait: Bool = true) throws(StorageError) -> Offset {
        guard let region, let origin else { return offset }
        let end = region.position + region.count
        do throws(StorageError) {
            let indexed = try origin.segment.offset(atOrAfter: end, mayWait: mayWait)
            return max(offset, min(indexed ?? origin.bound, origin.bound))
        } catch .closed {
            // The index file was renamed, and was not open.
            return origin.bound
        }
    }
}

/// A range of a segment's file to read ahead.
package struct ReadAhead: Sendable {
    let file: any File
    let range: Range<Int>

    /// Tells the system to read the range. May block for a moment.
    package func begin() { file.willNeed(range) }
}

/// Why a read failed.
package enum LogReadError: Error, Sendable {
    case offsetOutOfRange
    case storage(StorageError)
    /// The log is damaged at the offset.
    case damaged(Damage, path: String)
}

extension PartitionLog {
    /// For a sequential reader twice this is read ahead.
    private static let aheadSize = 4 << 20
    /// A read fails after its segments were renamed this often in a row.
    private static let maxSearchAttempts = 10

    /// Reads about `maxCount` bytes of batches, from the one that holds `offset` on, none that begins at `limit` or
    /// later. With `wholeFirst` the first batch is whole even if it is larger. Without `asksBucket` nothing is read or
    /// ordered from there. `scratch` is memory for a batch header that no other thread uses.
    package func read(
        from offset: Offset, limit: Offset, maxCount: Int, wholeFirst: Bool, wait: DiskAccess = .mayBlock,
        asksBucket: Bool = true,
        scratch: Memory? = nil
    ) throws(LogReadError) -> LogRead {
        try readSegments(wait) { view throws(LogReadError) in
            guard view.isInBucket(offset) else {
                return try read(
                    view, from: offset, limit: limit, maxCount: maxCount, wholeFirst: wholeFirst, wait: wait,
                    scratch: scratch)
            }
            guard asksBucket else { throw .storage(.inBucket) }
            return try readChunk(holding: offset, of: view) { chunk throws(LogReadError) in
                var found = try read(
                    chunk, from: offset, limit: limit, maxCount: maxCount, wholeFirst: wholeFirst,
                    wait: wait == .mayBlock ? wait : .memoryOnly, scratch: scratch)
                found.endOffset = view.end
                found.isFromBucket = true
                // The log has more behind the piece, so that nobody should wait for it to grow.
                let isAtEnd = found.region.map { $0.position + $0.count == chunk.activeSize } ?? false
                if isAtEnd { found.availableCount = max(found.count, 8 << 20) }
                return (found, isAtEnd)
            }
        }
    }

    /// `withSegments` for a body with the errors of a read.
    func readSegments<Result>(
        _ wait: DiskAccess, body: (Published) throws(LogReadError) -> Result
    ) throws(LogReadError) -> Result {
        let found: Swift.Result<Result, LogReadError>
        do throws(StorageError) {
            found = try withSegments(mayWait: wait == .mayBlock) { view throws(StorageError) in
                do throws(LogReadError) {
                    return .success(try body(view))
                } catch .storage(let error) {
                    throw error
                } catch {
                    return .failure(error)
                }
            }
        } catch {
            throw .storage(error)
        }
        return try found.get()
    }

    /// Runs `body` with the published segments. If one of them was renamed meanwhile and is not open, runs it again
    /// with the segments that have replaced it. Throws `.closed` if the log is retired.
    func withSegments<Result>(
        mayWait: Bool = true, body: (Published) throws(StorageError) -> Result
    ) throws(StorageError) -> Result {
        for _ in 0..<PartitionLog.maxSearchAttempts {
            do throws(StorageError) {
                return try body(view)
            } catch .closed where !isRetired {
                guard mayWait else { throw .file(.wouldBlock) }
                // Files are renamed with the lock held, and the new segments are published before it is released.
                maintenanceLock.withLock { _ in }
            }
        }
        throw .closed
    }

    private func read(
        _ view: Published, from offset: Offset, limit: Offset, maxCount: Int, wholeFirst: Bool, wait: DiskAccess,
        scratch: Memory?
    ) throws(LogReadError) -> LogRead {
        var answer = LogRead(region: nil, startOffset: view.startOffset, endOffset: view.end, offset: offset)
        let limit = min(limit, view.end)
        try withBatch(at: offset, below: limit, in: view, wait: wait, expecting: maxCount, scratch: scratch) {
            first, reading, index throws(StorageError) in
            try fill(
                &answer, first: first, reading: &reading, index: index, view: view, limit: limit, maxCount: maxCount,
                wholeFirst: wholeFirst)
        }
        return answer
    }

    /// Runs `body` with the batch that holds `offset`, or else the next one, and with the reading and the index of its
    /// segment. Does nothing if no segment that begins below `limit` has such a batch. Throws `.damaged` if the log is
    /// damaged at `offset`.
    func withBatch(
        at offset: Offset, below limit: Offset, in view: Published, wait: DiskAccess, expecting count: Int = 0,
        scratch: Memory? = nil,
        body: (
            _ first: (position: Int, header: BatchHeader), _ reading: inout SegmentReading, _ index: Int
        ) throws(StorageError) -> Void
    ) throws(LogReadError) {
        guard offset >= view.startOffset, offset <= view.end else { throw .offsetOutOfRange }
        guard offset < limit else { return }
        var index = PartitionLog.segmentIndex(holding: offset, in: view)
        while index < view.segments.count, view.segments[index].base < limit {
            var reading = SegmentReading(self, index: index, in: view, wait: wait, expecting: count, scratch: scratch)
            do throws(StorageError) {
                if let first = try locate(offset, reading: &reading) { return try body(first, &reading, index) }
            } catch {
                throw .storage(error)
            }
            if let damage = reading.passed, damage.offsets.contains(offset) {
                throw .damaged(damage, path: reading.segment.path(.log))
            }
            index += 1
        }
    }

    /// The last segment whose base is at or below `offset`.
    static func segmentIndex(holding offset: Offset, in view: Published) -> Int {
        var low = 0
        var high = view.segments.count
        while low < high {
            let middle = (low + high) / 2
            if view.segments[middle].base <= offset { low = middle + 1 } else { high = middle }
        }
        return max(0, low - 1)
    }

    /// Finds the first batch of the segment that ends at `offset` or later. Returns nil if there is none, or if the
    /// offset is among the damaged ones that `reading` passed last.
    func locate(
        _ offset: Offset, reading: inout SegmentReading
    ) throws(StorageError) -> (position: Int, header: BatchHeader)? {
        var position = try reading.start(for: offset)
        while let found = try reading.next(at: position) {
            if found.header.lastOffset >= offset {
                let isDamaged = found.header.baseOffset > offset && (reading.passed?.offsets.contains(offset) ?? false)
                return isDamaged ? nil : found
            }
            position = found.position + found.header.byteCount
        }
        return nil
    }

    private func fill(
        _ answer: inout LogRead, first: (position: Int, header: BatchHeader), reading: inout SegmentReading,
        index: Int, view: Published, limit: Offset, maxCount: Int, wholeFirst: Bool
    ) throws(StorageError) {
        var end = view.size(of: index)
        let segmentEnd = index + 1 < view.segments.count ? view.segments[index + 1].base : view.end
        if limit < segmentEnd {
            guard first.header.baseOffset < limit else { return }
            if let next = try locate(limit, reading: &reading) { end = next.position }
        }
        var count = min(end - first.position, maxCount)
        if wholeFirst { count = max(count, min(first.header.byteCount, end - first.position)) }
        answer.availableCount = max(0, count)
        // No client can use a part of the first batch, and some stop when they get one.
        guard count >= first.header.byteCount else { return }
        let undamagedEnd = try reading.undamagedEnd(of: first.position..<first.position + count)
        var range = first.position..<min(first.position + count, undamagedEnd)
        try reading.load(range)
        if range.upperBound < end { range = range.lowerBound..<(try reading.wholeEnd(of: range, first: first.header)) }
        let file = try reading.segment.file()
        answer.region = FileRegion(source: file.source, position: range.lowerBound, count: range.count)
        answer.origin = (reading.segment, min(segmentEnd, limit))
        answer.ahead = ahead(of: range, end: end, file: file, reading: reading)
    }

    /// The range to read ahead: the next `aheadSize` bytes when a read enters a new block of that size; more if it had
    /// to wait.
    private func ahead(
        of range: Range<Int>, end: Int, file: any File, reading: SegmentReading
    ) -> ReadAhead? {
        let size = PartitionLog.aheadSize
        let entered = range.upperBound / size
        guard reading.mayBlock || range.lowerBound / size != entered else { return nil }
        let start = reading.mayBlock ? range.upperBound : (entered + 1) * size
        let target = min(end, (entered + 2) * size)
        guard start < target, !reading.segment.isResident(start..<target) else { return nil }
        return ReadAhead(file: file, range: start..<target)
    }
}
