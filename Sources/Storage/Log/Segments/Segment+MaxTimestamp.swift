// Finds the maximum timestamp of a sealed segment, which decides when retention deletes it.
//
// The time index has no checksum, so its last entry counts only if the batches confirm it. That normally reads one block
// of headers. If they do not, the whole segment is scanned.

package import Basics
import Environment
import Records
import Synchronization

extension Segment {
    /// Returns the maximum timestamp, or the file's modification time if no record has one.
    package func largestTimestamp() throws(StorageError) -> Timestamp {
        let timestamp = try maxTimestamp(mayWait: true).timestamp
        return timestamp.milliseconds >= 0 ? timestamp : try lastModified()
    }

    /// Returns the maximum timestamp, which may be `.none`, with an offset in the first batch that has it.
    func maxTimestamp(mayWait: Bool) throws(StorageError) -> TimestampedOffset {
        let (known, wasOpen) = state.withLock { ($0.maxTimestamp, $0.isOpen) }
        if let known { return known }
        guard mayWait else { throw .file(.wouldBlock) }
        // Retention and timestamp lookups visit many segments that they do not read.
        defer { if !wasOpen { close() } }
        let indexed = TimestampedOffset(
            try withTimeIndex(mayWait: true) { index throws(StorageError) in try index.last() }, base: base)
        let found = try isMaxTimestamp(indexed, size: sealedSize) ? indexed : try scanMaxTimestamp(indexed: indexed)
        state.withLock { $0.maxTimestamp = found }
        return found
    }

    /// Whether the batches confirm a time index's last entry: one of them has its timestamp, and no later one is newer.
    /// Besides the last batches, at most `maxLaterBytes` after the entry are compared.
    func isMaxTimestamp(_ indexed: TimestampedOffset, size: Int, maxLaterBytes: Int = .max) throws(StorageError) -> Bool
    {
        // The last batches usually suffice, and the entry is far from them if all timestamps are equal.
        for start in [base + Int64(Int32.max), indexed.offset] {
            var scanner = try headers(from: start, size: size)
            var newest = Timestamp.none
            var laterBytes = 0
            while laterBytes < maxLaterBytes, let header = try scanner.next() {
                newest = max(newest, header.maxTimestamp)
                if header.baseOffset > start { laterBytes += header.byteCount }
            }
            if newest >= indexed.timestamp { return newest == indexed.timestamp }
        }
        return false
    }

    private func scanMaxTimestamp(indexed: TimestampedOffset) throws(StorageError) -> TimestampedOffset {
        Coverage.mark("log: the batches contradict a time index")
        var found = TimestampedOffset(nil, base: base)
        var end = base
        var scanner = SegmentScanner(try file(), offset: base, fileSize: sealedSize)
        while let header = try scanner.next()?.header {
            if header.maxTimestamp > found.timestamp {
                found = TimestampedOffset(timestamp: header.maxTimestamp, offset: header.lastOffset)
            }
            end = header.nextOffset
        }
        // If the indexed batch is damaged or gone, the other replicas still have a record of that age.
        return indexed.offset >= end && indexed.timestamp > found.timestamp ? indexed : found
    }
}

extension TimestampedOffset {
    /// An entry of the time index of the segment at `base`. Without one, the timestamp is `.none`.
    init(_ entry: TimeIndex.Entry?, base: Offset) {
        self.init(timestamp: entry?.timestamp ?? .none, offset: base + Int64(max(0, entry?.relativeOffset ?? 0)))
    }
}
