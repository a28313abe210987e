// The end of a log, and the decisions that each appended batch needs: whether a new segment begins, and whether the
// batch gets index entries. A plain value without files.
//
// The rules are those of Kafka, whose tools read these files. A segment ends when it is full, when its records span
// `segment.ms`, when an index is full, or when a relative offset would not fit in 31 bits. A batch gets an index entry
// when more than `index.interval.bytes` were written since the last one.

package import Basics
import Bytes
import Environment
package import Records

/// The end of a log. A plan advances a copy, which replaces the original after the write has succeeded.
package struct LogTail: Hashable, Sendable {
    /// The offset that the next record gets.
    package var endOffset: Offset
    /// The active segment's base offset and size in bytes.
    package var segmentBase: Offset
    package var segmentSize = 0
    /// Timestamp of the first batch in the active segment; nil while it is empty.
    package var firstTimestamp: Timestamp?
    /// When this process first appended to the active segment: counts for `segment.ms` if its records have no
    /// timestamps.
    var begun: Instant?
    /// Greatest timestamp in the active segment and the last offset of the batch that holds it.
    package var maxTimestamp: Timestamp = .none
    package var maxTimestampOffset: Offset
    package var bytesSinceIndexEntry = 0
    package var offsetEntryCount = 0
    package var timeEntryCount = 0
    package var lastTimeEntry: Timestamp = .none
    /// The checksum of the last batch in the active segment; 0 while it is empty.
    package var lastChecksum: UInt32 = 0

    /// The tail of an empty log, or of one whose last segment is empty.
    package init(at offset: Offset) {
        endOffset = offset
        segmentBase = offset
        maxTimestampOffset = offset
    }

    /// The decisions for one batch.
    package struct Admission: Hashable, Sendable {
        /// The batch begins a new segment.
        package var rolls: Bool
        /// Where the batch begins in its segment.
        package var position: Int
        package var offsetEntry: OffsetIndex.Entry?
        package var timeEntry: TimeIndex.Entry?
    }

    private func mustRoll(before batch: BatchHeader, configuration: LogConfiguration, now: Instant?) -> Bool {
        // Also if the segment is empty: the first batch of a compacted log may be far from the base offset.
        if batch.lastOffset - segmentBase > Int64(Int32.max) { return true }
        guard segmentSize > 0 else { return false }
        if segmentSize + batch.byteCount > configuration.segmentBytes { return true }
        if offsetEntryCount >= configuration.maxOffsetIndexEntries { return true }
        if timeEntryCount >= configuration.maxTimeIndexEntries - 1 { return true }
        return age(with: batch, now: now) > configuration.segmentAge - configuration.jitter(at: segmentBase)
    }

    /// The time that the segment spans with `batch`: that of its timestamps, or of the clock if the first record has
    /// none.
    private func age(with batch: BatchHeader, now: Instant?) -> Duration {
        guard let firstTimestamp, firstTimestamp.milliseconds >= 0 else {
            guard let now, let begun else { return .zero }
            return now - begun
        }
        return .milliseconds(max(0, max(0, batch.maxTimestamp.milliseconds) - firstTimestamp.milliseconds))
    }

    /// Whether `batch` may follow: its offsets are valid, and not below the log end offset.
    package func isContinued(by batch: BatchHeader) -> Bool {
        batch.hasPossibleOffsets && batch.baseOffset >= endOffset
    }

    /// Advances by `batch`, which continues the log. `mayRoll` is false for batches that are in one file already, and
    /// `now` is nil for batches that were in the log before.
    package mutating func advance(
        _ batch: BatchHeader, configuration: LogConfiguration, mayRoll: Bool = true, at now: Instant? = nil
    ) -> Admission {
        let rolls = mayRoll && mustRoll(before: batch, configuration: configuration, now: now)
        if rolls { beginSegment(at: batch.baseOffset) }
        if begun == nil { begun = now }
        var admission = Admission(rolls: rolls, position: segmentSize)
        if batch.maxTimestamp > maxTimestamp {
            maxTimestamp = batch.maxTimestamp
            maxTimestampOffset = batch.lastOffset
        }
        if firstTimestamp == nil { firstTimestamp = batch.maxTimestamp }
        // Offsets and positions that do not fit into an entry are found from the entry before.
        if bytesSinceIndexEntry > configuration.indexIntervalBytes, let relative = relativeOffset(of: batch.lastOffset),
            let position = Int32(exactly: segmentSize)
        {
            admission.offsetEntry = OffsetIndex.Entry(relativeOffset: relative, position: position)
            admission.timeEntry = nextTimeEntry()
            offsetEntryCount += 1
            if let entry = admission.timeEntry {
                timeEntryCount += 1
                lastTimeEntry = entry.timestamp
            }
            bytesSinceIndexEntry = 0
        }
        segmentSize += batch.byteCount
        bytesSinceIndexEntry += batch.byteCount
        endOffset = batch.nextOffset
        lastChecksum = batch.crc
        return admission
    }

    /// The entry of the greatest timestamp so far; nil if the time index ends with it already.
    package func nextTimeEntry() -> TimeIndex.Entry? {
        guard maxTimestamp > lastTimeEntry, maxTimestamp.milliseconds >= 0,
            let relative = relativeOffset(of: maxTimestampOffset)
        else { return nil }
        return TimeIndex.Entry(timestamp: maxTimestamp, relativeOffset: relative)
    }

    /// `offset` as an index entry holds it; nil if it does not fit.
    private func relativeOffset(of offset: Offset) -> Int32? {
        Int32(exactly: offset - segmentBase).flatMap { $0 >= 0 ? $0 : nil }
    }

    /// Makes an empty segment at `base` the active one.
    package mutating func beginSegment(at base: Offset) {
        let end = endOffset
        self = LogTail(at: base)
        endOffset = max(end, base)
    }

    /// Sets the tail to the batch of the last index entry, where the scan of the segment begins. If the entry does not
    /// match the .log file, empties both indexes, and the scan begins at the start.
    mutating func resume(
        behind offsets: inout OffsetIndex, times: inout TimeIndex, file: any File, fileSize: Int
    ) throws(StorageError) {
        let head = fileSize >= BatchHeader.size ? try file.storage.read(at: 0, count: BatchHeader.size) : .empty
        if let lastOffset = try offsets.last() {
            guard let first = BatchHeader(head),
                let named = try lastOffset.batch(in: file, fileSize: fileSize, base: segmentBase)
            else {
                offsets = OffsetIndex()
                times = TimeIndex()
                return
            }
            firstTimestamp = first.maxTimestamp
            segmentSize = Int(lastOffset.position)
            endOffset = named.baseOffset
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
