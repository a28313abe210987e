// Tracks the end of a log and decides, for each appended batch, whether to roll the segment and whether to add index
// entries. Appending performs no I/O here.
//
// The rules match Kafka's, so that its tools can read the files. A segment rolls when it is full, its records span
// `segment.ms`, an index is full, or a relative offset would not fit in 31 bits. A batch gets an index entry when more
// than `index.interval.bytes` have been written since the previous entry.

package import Basics
import Bytes
import Environment
package import Records

/// The end of a log. An append plan advances a copy, which replaces the original once the write succeeds.
package struct LogTail: Hashable, Sendable {
    /// The offset that the next record gets.
    package var endOffset: Offset
    /// The active segment's base offset and size in bytes.
    package var segmentBase: Offset
    package var segmentSize = 0
    /// Timestamp of the first batch in the active segment; nil while it is empty.
    package var firstTimestamp: Timestamp?
    /// When this process first appended to the active segment. Used for `segment.ms` if the records have no timestamps.
    var firstAppendTime: Instant?
    /// Greatest timestamp in the active segment and the last offset of the batch that holds it.
    package var maxTimestamp: Timestamp = .none
    package var maxTimestampOffset: Offset
    package var bytesSinceIndexEntry = 0
    package var offsetEntryCount = 0
    package var timeEntryCount = 0
    package var lastTimeEntry: Timestamp = .none
    /// The checksum of the last batch in the active segment; 0 while it is empty.
    package var lastChecksum: UInt32 = 0
    /// Where that batch begins.
    var lastPosition = 0

    /// The tail of an empty log, or of one whose last segment is empty.
    package init(at offset: Offset) {
        endOffset = offset
        segmentBase = offset
        maxTimestampOffset = offset
    }

    /// Where a batch is written, and the index entries to add for it.
    package struct BatchPlacement: Hashable, Sendable {
        /// The batch begins a new segment.
        package var rolls: Bool
        /// Where the batch begins in its segment.
        package var position: Int
        package var offsetEntry: OffsetIndex.Entry?
        package var timeEntry: TimeIndex.Entry?
    }

    private func mustRoll(before batch: BatchHeader, configuration: LogConfiguration, now: Instant?) -> Bool {
        // This applies even to an empty segment: the first batch of a compacted log may be far from the base offset.
        if batch.lastOffset - segmentBase > Int64(Int32.max) { return true }
        guard segmentSize > 0 else { return false }
        if segmentSize + batch.byteCount > configuration.segmentBytes { return true }
        if offsetEntryCount >= configuration.maxOffsetIndexEntries { return true }
        if timeEntryCount >= configuration.maxTimeIndexEntries - 1 { return true }
        return age(with: batch, now: now) > configuration.segmentAge - configuration.jitter(at: segmentBase)
    }

    /// The base offset of a new segment that begins with `batch`. If a follower rolls at a gap in the leader's log, the
    /// new segment includes the gap, because startup treats a gap between segments as lost records. A compacted topic
    /// is no exception: its cleanup policy can change.
    private func nextSegmentBase(for batch: BatchHeader) -> Offset {
        batch.lastOffset - endOffset <= Int64(Int32.max) ? endOffset : batch.baseOffset
    }

    /// The time that the segment would span including `batch`. Uses record timestamps, or the clock if the first record
    /// has none.
    private func age(with batch: BatchHeader, now: Instant?) -> Duration {
        guard let firstTimestamp, firstTimestamp.milliseconds >= 0 else {
            guard let now, let firstAppendTime else { return .zero }
            return now - firstAppendTime
        }
        return .milliseconds(max(0, max(0, batch.maxTimestamp.milliseconds) - firstTimestamp.milliseconds))
    }

    /// Whether `batch` may follow: its offsets are valid, and not below the log end offset.
    package func isContinued(by batch: BatchHeader) -> Bool {
        batch.hasPossibleOffsets && batch.baseOffset >= endOffset
    }

    /// Advances past `batch`, which must follow the current end. `mayRoll` is false if the batch's segment is already
    /// determined. `now` is nil when replaying existing batches.
    package mutating func advance(
        _ batch: BatchHeader, configuration: LogConfiguration, mayRoll: Bool = true, at now: Instant? = nil
    ) -> BatchPlacement {
        let rolls = mayRoll && mustRoll(before: batch, configuration: configuration, now: now)
        if rolls { beginSegment(at: nextSegmentBase(for: batch)) }
        if firstAppendTime == nil { firstAppendTime = now }
        var placement = BatchPlacement(rolls: rolls, position: segmentSize)
        if batch.maxTimestamp > maxTimestamp {
            maxTimestamp = batch.maxTimestamp
            maxTimestampOffset = batch.lastOffset
        }
        if firstTimestamp == nil { firstTimestamp = batch.maxTimestamp }
        // Skip the entry if the offset or position does not fit. Lookups then scan from the previous entry.
        if bytesSinceIndexEntry > configuration.indexIntervalBytes, let relative = relativeOffset(of: batch.lastOffset),
            let position = Int32(exactly: segmentSize)
        {
            placement.offsetEntry = OffsetIndex.Entry(relativeOffset: relative, position: position)
            placement.timeEntry = nextTimeEntry()
            offsetEntryCount += 1
            if let entry = placement.timeEntry {
                timeEntryCount += 1
                lastTimeEntry = entry.timestamp
            }
            bytesSinceIndexEntry = 0
        }
        lastPosition = segmentSize
        segmentSize += batch.byteCount
        bytesSinceIndexEntry += batch.byteCount
        endOffset = batch.nextOffset
        lastChecksum = batch.crc
        return placement
    }

    /// The time index entry for the maximum timestamp so far, or nil if it is already indexed.
    package func nextTimeEntry() -> TimeIndex.Entry? {
        guard maxTimestamp > lastTimeEntry, maxTimestamp.milliseconds >= 0,
            let relative = relativeOffset(of: maxTimestampOffset)
        else { return nil }
        return TimeIndex.Entry(timestamp: maxTimestamp, relativeOffset: relative)
    }

    /// Converts `offset` to a relative index offset, or returns nil if it does not fit.
    private func relativeOffset(of offset: Offset) -> Int32? {
        Int32(exactly: offset - segmentBase).flatMap { $0 >= 0 ? $0 : nil }
    }

    /// Makes an empty segment at `base` the active one.
    package mutating func beginSegment(at base: Offset) {
        let end = endOffset
        self = LogTail(at: base)
        endOffset = max(end, base)
    }

    /// Positions the tail at the last indexed batch, where the segment scan resumes. If that entry does not match the
    /// .log file, clears both indexes so that the whole segment is scanned.
    mutating func resume(
        after offsets: inout OffsetIndex, times: inout TimeIndex, file: any File, fileSize: Int
    ) throws(StorageError) {
        let head = fileSize >= BatchHeader.size ? try file.storage.read(at: 0, count: BatchHeader.size) : .empty
        if let lastOffset = try offsets.last() {
            guard let first = BatchHeader(head),
                let indexedBatch = try lastOffset.batch(in: file, fileSize: fileSize, base: segmentBase)
            else {
                offsets = OffsetIndex()
                times = TimeIndex()
                return
            }
            firstTimestamp = first.maxTimestamp
            segmentSize = Int(lastOffset.position)
            endOffset = indexedBatch.baseOffset
        }
        offsetEntryCount = offsets.count
        timeEntryCount = times.count
        if let lastTime = try times.last() {
            maxTimestamp = lastTime.timestamp
            maxTimestampOffset = segmentBase + Int64(lastTime.relativeOffset)
            lastTimeEntry = lastTime.timestamp
        }
    }
}
