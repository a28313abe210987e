// Reads of single record batches: their headers, and where each lies in its segment's file. Share groups need to know
// the borders of batches, and send only those with records for the member.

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

    /// Reads the whole batch. May wait for the disk.
    package func read() throws(StorageError) -> RecordBatch {
        guard let batch = RecordBatch(try file.storage.read(at: region.position, count: region.count)) else {
            throw .corrupt(path: file.path, position: region.position, reason: "\(DamageCause.cutShort)")
        }
        return batch
    }

    /// Reads what the batch has of `range`, which counts from its start. May wait for the disk.
    package func read(_ range: Range<Int>) throws(StorageError) -> ByteSlice {
        let range = range.clamped(to: 0..<region.count)
        return try file.storage.read(at: region.position + range.lowerBound, count: range.count)
    }
}

extension PartitionLog {
    /// Returns the batches from the one that holds `offset` on, none that begins at `limit` or later, up to
    /// `maxRecords` offsets and `maxBytes` bytes. The first batch may have more. They are of one segment: another read
    /// may find more of them.
    package func batches(
        from offset: Offset, limit: Offset, maxRecords: Int, maxBytes: Int, wait: DiskAccess
    ) throws(LogReadError) -> [LoggedBatch] {
        try readSegments(wait) { view throws(LogReadError) in
            func read(_ view: Published) throws(LogReadError) -> [LoggedBatch] {
                let limit = min(limit, view.end)
                var found: [LoggedBatch] = []
                try withBatch(at: offset, below: limit, in: view, wait: wait) {
                    first, reading, _ throws(StorageError) in
                    guard first.header.baseOffset < limit else { return }
                    found = try batches(
                        from: first, limit: limit, maxRecords: maxRecords, maxBytes: maxBytes, reading: &reading)
                }
                return found
            }
            guard view.isInBucket(offset) else { return try read(view) }
            return try readChunk(holding: offset, of: view) { chunk throws(LogReadError) in
                let found = try read(chunk)
                return (found, found.last?.header.nextOffset == chunk.end)
            }
        }
    }

    /// Ends the mapping of the segment with `offset`, for a reader that will not come back to it: its pages count as
    /// memory of the process.
    package func unmapSegment(holding offset: Offset) {
        let view = view
        view.segments[PartitionLog.segmentIndex(holding: offset, in: view)].unmap()
    }

    private func batches(
        from first: (position: Int, header: BatchHeader), limit: Offset, maxRecords: Int, maxBytes: Int,
        reading: inout SegmentReading
    ) throws(StorageError) -> [LoggedBatch] {
        var found = [first]
        var end = first.position + first.header.byteCount
        while let next = try next(at: end, reading: &reading), next.position == end, next.header.baseOffset < limit,
            next.header.baseOffset - first.header.baseOffset < Int64(maxRecords),
            end + next.header.byteCount - first.position <= maxBytes
        {
            found.append(next)
            end += next.header.byteCount
        }
        // The next read begins with the damage, and throws.
        let undamagedEnd = try reading.undamagedEnd(of: first.position..<end)
        found.removeAll { $0.position + $0.header.byteCount > undamagedEnd }
        guard let last = found.last else { return [] }
        try reading.load(first.position..<last.position + last.header.byteCount)
        let file = try reading.segment.file()
        return found.map { LoggedBatch($1, file: file, at: $0) }
    }

    /// Returns nil at the end, and at the header of a damaged batch.
    private func next(
        at position: Int, reading: inout SegmentReading
    ) throws(StorageError) -> (position: Int, header: BatchHeader)? {
        do throws(StorageError) {
            return try reading.next(at: position)
        } catch .corrupt {
            return nil
        }
    }
}

/// Where a record is in the files of a log, if all records of a batch count as equally long.
package struct LogPlace: Hashable, Sendable {
    fileprivate var segment: Offset
    fileprivate var position: Int

    /// Before all batches.
    package static let first = LogPlace(segment: .none, position: 0)
}

extension PartitionLog {
    /// Returns the place of the record at `offset`, or of the next one; else the end of the log.
    package func place(of offset: Offset, wait: DiskAccess) throws(LogReadError) -> LogPlace {
        try readSegments(wait) { view throws(LogReadError) in
            var place = LogPlace(segment: view.active.base, position: view.activeSize)
            try withBatch(at: min(max(offset, view.localStartOffset), view.end), below: view.end, in: view, wait: wait)
            {
                first, _, index in
                place = LogPlace(
                    segment: view.segments[index].base, position: first.position + first.header.byteCount(below: offset)
                )
            }
            return place
        }
    }

    /// Returns the offset below which the records from `offset` on have at least `count` bytes, or `limit`.
    package func offset(_ count: Int, bytesAfter offset: Offset, limit: Offset, wait: DiskAccess) throws(LogReadError)
        -> Offset
    {
        var next = offset
        var left = count
        while left > 0, next < limit {
            let found = try batches(
                from: next, limit: limit, maxRecords: 10_000, maxBytes: min(left, 4 << 20), wait: wait)
            guard !found.isEmpty else { break }
            for header in found.map(\.header) where left > 0 {
                left += header.byteCount(below: next)
                let records = Int(header.nextOffset - header.baseOffset)
                next =
                    header.baseOffset
                    + Int64((min(left, header.byteCount) * records + header.byteCount - 1) / header.byteCount)
                left -= header.byteCount
            }
        }
        return min(next, limit)
    }

    /// Bytes of the log from `place` on.
    package func byteCount(from place: LogPlace) -> Int {
        let view = view
        let first = PartitionLog.segmentIndex(holding: place.segment, in: view)
        let whole = (first..<view.segments.count).reduce(0) { $0 + view.size(of: $1) }
        return max(0, whole - (view.segments[first].base == place.segment ? place.position : 0))
    }
}

extension BatchHeader {
    /// The share of the batch that its records below `offset` have.
    fileprivate func byteCount(below offset: Offset) -> Int {
        byteCount * Int(max(0, min(offset, nextOffset) - baseOffset)) / Int(max(1, nextOffset - baseOffset))
    }
}
