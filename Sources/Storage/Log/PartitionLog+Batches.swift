// Batch-level reads, which return each batch's header and location in its segment file. Share groups need batch
// boundaries so that they send a member only the batches containing its records.
//
// The second half of the file converts between offsets and approximate byte positions, for queue byte limits. `access`
// says whether a call may block on disk I/O or must throw `.wouldBlock` instead.

package import Basics
package import Bytes
import Environment
package import Records

/// A record batch in a segment's file.
package struct LoggedBatch: Sendable {
    package let header: BatchHeader
    package let region: FileRegion
    private let file: any File

    fileprivate init(_ header: BatchHeader, file: any File, at position: Int) {
        self.header = header
        self.file = file
        region = FileRegion(source: file.source, position: position, count: header.byteCount)
    }

    /// Reads the whole batch. May block on disk I/O.
    package func read() throws(StorageError) -> RecordBatch {
        guard let batch = RecordBatch(try file.storage.read(at: region.position, count: region.count)) else {
            throw .corrupt(path: file.path, position: region.position, reason: "\(DamageCause.truncated)")
        }
        return batch
    }

    /// Reads the bytes in `range`, which is relative to the start of the batch and clamped to its size. May block on
    /// disk I/O.
    package func read(_ range: Range<Int>) throws(StorageError) -> ByteSlice {
        let range = range.clamped(to: 0..<region.count)
        return try file.storage.read(at: region.position + range.lowerBound, count: range.count)
    }
}

extension PartitionLog {
    /// Returns consecutive batches, starting with the one containing `offset` and excluding any that start at or after
    /// `limit`. Every batch starts within `maxRecords` offsets of the first, so the last may extend beyond that. The
    /// total size is at most `maxBytes`, unless the first batch alone is larger. All batches come from one segment or
    /// one cached tiered storage chunk, so another call may find more.
    package func batches(
        from offset: Offset, limit: Offset, maxRecords: Int, maxBytes: Int, access: DiskAccess
    ) throws(LogReadError) -> [LoggedBatch] {
        try readSegments(access) { view throws(LogReadError) in
            func read(_ view: ReadView) throws(LogReadError) -> [LoggedBatch] {
                let limit = min(limit, view.end)
                var found: [LoggedBatch] = []
                try withBatch(at: offset, below: limit, in: view, access: access) {
                    first, cursor, _ throws(StorageError) in
                    guard first.header.baseOffset < limit else { return }
                    found = try batches(
                        from: first, limit: limit, maxRecords: maxRecords, maxBytes: maxBytes, cursor: &cursor)
                }
                return found
            }
            guard view.isRemoteOnly(offset) else { return try read(view) }
            return try readChunk(holding: offset, of: view) { chunk throws(LogReadError) in
                let found = try read(chunk)
                return (found, found.last?.header.nextOffset == chunk.end)
            }
        }
    }

    /// Unmaps the segment containing `offset` once a reader is done with it, because mapped pages count toward the
    /// process's memory use.
    package func unmapSegment(holding offset: Offset) {
        let view = view
        view.segments[PartitionLog.segmentIndex(holding: offset, in: view)].unmap()
    }

    private func batches(
        from first: (position: Int, header: BatchHeader), limit: Offset, maxRecords: Int, maxBytes: Int,
        cursor: inout SegmentCursor
    ) throws(StorageError) -> [LoggedBatch] {
        var found = [first]
        var end = first.position + first.header.byteCount
        while let next = try next(at: end, cursor: &cursor), next.position == end, next.header.baseOffset < limit,
            next.header.baseOffset - first.header.baseOffset < Int64(maxRecords),
            end + next.header.byteCount - first.position <= maxBytes
        {
            found.append(next)
            end += next.header.byteCount
        }
        // Stop before any damage. The next read starts there and throws.
        let undamagedEnd = try cursor.undamagedEnd(of: first.position..<end)
        found.removeAll { $0.position + $0.header.byteCount > undamagedEnd }
        guard let last = found.last else { return [] }
        try cursor.load(first.position..<last.position + last.header.byteCount)
        let file = try cursor.segment.file()
        return found.map { LoggedBatch($1, file: file, at: $0) }
    }

    /// Returns the next batch, or nil at the end of the segment or at a corrupt header.
    private func next(
        at position: Int, cursor: inout SegmentCursor
    ) throws(StorageError) -> (position: Int, header: BatchHeader)? {
        do throws(StorageError) {
            return try cursor.next(at: position)
        } catch .corrupt {
            return nil
        }
    }
}

/// The approximate byte position of a record in a log, assuming that all records in a batch have the same size.
package struct LogBytePosition: Hashable, Sendable {
    /// The segment's base offset.
    fileprivate var segment: Offset
    fileprivate var position: Int

    /// Before all batches.
    package static let first = LogBytePosition(segment: .none, position: 0)
}

extension PartitionLog {
    /// Returns the position of the first local record at or after `offset`, or the end of the log if there is none.
    /// Records that are only in tiered storage are ignored.
    package func bytePosition(of offset: Offset, access: DiskAccess) throws(LogReadError) -> LogBytePosition {
        try readSegments(access) { view throws(LogReadError) in
            var bytePosition = LogBytePosition(segment: view.active.base, position: view.activeSize)
            try withBatch(
                at: min(max(offset, view.localStartOffset), view.end), below: view.end, in: view, access: access
            ) {
                first, _, index in
                bytePosition = LogBytePosition(
                    segment: view.segments[index].base, position: first.position + first.header.byteCount(below: offset)
                )
            }
            return bytePosition
        }
    }

    /// Returns the offset reached by skipping at least `count` bytes of records from `offset`, capped at `limit`.
    package func offset(_ count: Int, bytesAfter offset: Offset, limit: Offset, access: DiskAccess) throws(LogReadError)
        -> Offset
    {
        var next = offset
        var remainingBytes = count
        while remainingBytes > 0, next < limit {
            let found = try batches(
                from: next, limit: limit, maxRecords: 10_000, maxBytes: min(remainingBytes, 4 << 20), access: access)
            guard !found.isEmpty else { break }
            for header in found.map(\.header) where remainingBytes > 0 {
                remainingBytes += header.byteCount(below: next)
                let records = Int(header.nextOffset - header.baseOffset)
                next =
                    header.baseOffset
                    + Int64((min(remainingBytes, header.byteCount) * records + header.byteCount - 1) / header.byteCount)
                remainingBytes -= header.byteCount
            }
        }
        return min(next, limit)
    }

    /// The number of bytes from `bytePosition` to the end of the log.
    package func byteCount(from bytePosition: LogBytePosition) -> Int {
        let view = view
        let first = PartitionLog.segmentIndex(holding: bytePosition.segment, in: view)
        let segmentBytes = (first..<view.segments.count).reduce(0) { $0 + view.size(of: $1) }
        guard view.segments[first].base == bytePosition.segment else { return segmentBytes }
        // Reclamation may have emptied the segment since the position was determined.
        return segmentBytes - min(bytePosition.position, view.size(of: first))
    }
}

extension BatchHeader {
    /// The estimated size of the batch's records below `offset`.
    fileprivate func byteCount(below offset: Offset) -> Int {
        byteCount * Int(max(0, min(offset, nextOffset) - baseOffset)) / Int(max(1, nextOffset - baseOffset))
    }
}
