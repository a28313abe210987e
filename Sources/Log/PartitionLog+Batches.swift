// Reads of single record batches: their headers, and where each lies in its segment's file. Share groups need to know the borders of batches,
// and send only those with records for the member.

package import Basics
package import Bytes
import Environment
package import Records

/// A record batch in a segment's file.
package struct LoggedBatch: Sendable {
    package let header: BatchHeader
    package let region: FileRegion
    private let file: any File

    fileprivate init(_ header: BatchHeader, _ file: any File, at position: Int) {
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
}

extension PartitionLog {
    /// Returns the batches from the one that holds `offset` on, none that begins at `limit` or later, up to `recordsMax` offsets and
    /// `bytesMax` bytes. The first batch may have more. They are of one segment: another read may find more of them.
    package func batches(
        from offset: Offset, limit: Offset, recordsMax: Int, bytesMax: Int, _ wait: DiskAccess
    ) throws(LogReadError) -> [LoggedBatch] {
        try readSegments(wait) { view throws(LogReadError) in
            let limit = min(limit, view.end)
            var found: [LoggedBatch] = []
            try withBatch(at: offset, below: limit, in: view, wait) { first, reading, _ throws(StorageError) in
                guard first.header.baseOffset < limit else { return }
                found = try batches(from: first, limit, recordsMax, bytesMax, &reading)
            }
            return found
        }
    }

    private func batches(
        from first: (position: Int, header: BatchHeader), _ limit: Offset, _ recordsMax: Int, _ bytesMax: Int,
        _ reading: inout SegmentReading
    ) throws(StorageError) -> [LoggedBatch] {
        var found = [first]
        var end = first.position + first.header.byteCount
        while let next = try next(at: end, &reading), next.position == end, next.header.baseOffset < limit,
            next.header.baseOffset - first.header.baseOffset < Int64(recordsMax),
            end + next.header.byteCount - first.position <= bytesMax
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
        return found.map { LoggedBatch($1, file, at: $0) }
    }

    /// Returns nil at the end, and at the header of a damaged batch.
    private func next(
        at position: Int, _ reading: inout SegmentReading
    ) throws(StorageError) -> (position: Int, header: BatchHeader)? {
        do throws(StorageError) {
            return try reading.next(at: position)
        } catch .corrupt {
            return nil
        }
    }
}
