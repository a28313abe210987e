// Which part of which log is compacted next, and how its segments are grouped. Plain values; the rules are those of
// Kafka:
//
//     log:   | compacted      | dirty, cleanable              | not cleanable: too new, unstable, active    |
//            start            first dirty                      end of the cleanable range
//
// The log with the greatest share of dirty bytes is compacted first, if the share is above `min.cleanable.dirty.ratio`,
// or if its oldest dirty record is older than `max.compaction.lag.ms`.

package import Basics

/// The properties of a segment by which compaction decides.
package struct CompactionSegmentInfo: Hashable, Sendable {
    package var segment: SegmentInfo
    /// Timestamp of the first batch; nil unless `max.compaction.lag.ms` is set.
    package var firstTimestamp: Timestamp?
    package var offsetIndexBytes = 0
    package var timeIndexBytes = 0

    package init(_ segment: SegmentInfo) { self.segment = segment }
}

/// The part of a log that may be compacted now.
package struct CleanableRange: Hashable, Sendable {
    /// Everything below was compacted before.
    package var firstDirty: Offset
    /// The base offset of the first segment that must not be compacted.
    package var end: Offset
    package var cleanBytes = 0
    package var dirtyBytes = 0
    /// A dirty record is older than `max.compaction.lag.ms`.
    package var isOverdue = false

    package init(firstDirty: Offset, end: Offset) {
        self.firstDirty = firstDirty
        self.end = end
    }

    /// The share of bytes that are not compacted.
    package var dirtyRatio: Double {
        let total = cleanBytes + dirtyBytes
        return total == 0 ? 0 : Double(dirtyBytes) / Double(total)
    }

    /// The cleanable range of a log. `cleaned` is the end of the last compaction, nil if there was none. All records
    /// below `stable` are committed and synced, and their transactions have ended.
    package init(
        _ segments: [CompactionSegmentInfo], configuration: LogConfiguration, startOffset: Offset, cleaned: Offset?,
        stable: Offset, now: Timestamp
    ) {
        let logEnd = segments.last?.segment.end ?? startOffset
        let known = cleaned ?? startOffset
        // A checkpoint above the log end offset is from before a truncation: it does not count.
        firstDirty = known > logEnd ? startOffset : max(known, startOffset)
        let youngest = now.milliseconds - configuration.compactionLagMilliseconds
        let overdue = now.milliseconds.subtractingReportingOverflow(configuration.compactionLagMaxMilliseconds)
        end = segments.first?.segment.base ?? startOffset
        for metadata in segments {
            let segment = metadata.segment
            guard !segment.isActive, segment.end <= stable else { break }
            let isDirty = segment.end > firstDirty
            if isDirty, configuration.compactionLagMilliseconds > 0,
                segment.largestTimestamp.milliseconds > youngest
            {
                break
            }
            end = segment.end
            if isDirty { dirtyBytes += segment.size } else { cleanBytes += segment.size }
            if isDirty, !overdue.overflow, let first = metadata.firstTimestamp, first.milliseconds > 0 {
                isOverdue = isOverdue || first.milliseconds < overdue.partialValue
            }
        }
    }

    /// Whether the range is to be compacted.
    package func isDue(_ configuration: LogConfiguration) -> Bool {
        end > firstDirty && dirtyBytes > 0 && (isOverdue || dirtyRatio > configuration.cleanableRatio)
    }

    /// The index of the first range with the greatest `dirtyRatio`; nil if `ranges` is empty.
    package static func dirtiest(_ ranges: [CleanableRange]) -> Int? {
        ranges.indices.max { (ranges[$0].dirtyRatio, -$0) < (ranges[$1].dirtyRatio, -$1) }
    }
}

/// Which segments are merged into one.
package enum CompactionGroups {
    /// Groups adjacent segments that fit into one segment even if compaction removes nothing: .log file, indexes and
    /// relative offsets. A segment that is too large is a group of its own.
    package static func of(_ segments: [CompactionSegmentInfo], configuration: LogConfiguration) -> [Range<Int>] {
        var groups: [Range<Int>] = []
        var start = 0
        var sum = (bytes: 0, offsets: 0, times: 0)
        for (index, metadata) in segments.enumerated() {
            let grown = (
                bytes: sum.bytes + metadata.segment.size, offsets: sum.offsets + metadata.offsetIndexBytes,
                times: sum.times + metadata.timeIndexBytes
            )
            let fits =
                grown.bytes <= configuration.segmentBytes && grown.offsets <= configuration.segmentIndexBytes
                && grown.times <= configuration.segmentIndexBytes
                && metadata.segment.end - segments[start].segment.base - 1 <= Int64(Int32.max)
            if index > start, !fits {
                groups.append(start..<index)
                start = index
                sum = (metadata.segment.size, metadata.offsetIndexBytes, metadata.timeIndexBytes)
            } else {
                sum = grown
            }
        }
        if start < segments.count { groups.append(start..<segments.count) }
        return groups
    }
}
