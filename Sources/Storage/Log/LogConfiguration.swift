// The settings of one partition's log, as the topic's configuration gives them.

package import Basics

/// When segments end, how they are indexed, and when they are deleted. The defaults are those of Kafka.
package struct LogConfiguration: Hashable, Sendable {
    /// `segment.bytes`: a segment ends before it would exceed this.
    package var segmentBytes = 1 << 30
    /// The greatest size of a .log file, also after compaction: Kafka opens no larger one.
    package var maxFileBytes = Int(Int32.max)
    /// `segment.ms`: a segment ends when its records span more than this.
    package var segmentAge: Duration = .seconds(7 * 24 * 3600)
    /// `segment.jitter.ms`: the age is shortened by at most this, so that not all partitions roll at once.
    package var segmentJitter: Duration = .zero
    /// `segment.index.bytes`: bounds both indexes of a segment.
    package var segmentIndexBytes = 10 << 20
    /// `index.interval.bytes`: the least number of bytes between two index entries.
    package var indexIntervalBytes = 4096

    /// `cleanup.policy` has "delete".
    package var hasDeletePolicy = true
    /// `cleanup.policy` has "compact".
    package var isCompacted = false
    /// `retention.ms`; -1 is no limit.
    package var retentionMilliseconds: Int64 = 7 * 24 * 3_600_000
    /// `retention.bytes`; -1 is no limit.
    package var retentionBytes = -1
    /// `delete.retention.ms`: how long a tombstone stays.
    package var deleteRetentionMilliseconds: Int64 = 24 * 3_600_000
    /// `min.cleanable.dirty.ratio`.
    package var cleanableRatio = 0.5
    /// `min.compaction.lag.ms` and `max.compaction.lag.ms`.
    package var compactionLagMilliseconds: Int64 = 0
    package var compactionLagMaxMilliseconds: Int64 = .max
    /// `file.delete.delay.ms`.
    package var fileDeleteDelay: Duration = .seconds(60)
    /// The id under which the bucket has the records; nil unless the topic has `remote.storage.enable`.
    package var remoteId: Uuid?
    /// The seed of the jitter; different for each partition.
    package var jitterSeed: UInt64 = 0

    package init() {}

    /// The jitter of the segment at `base`: random, but the same at each call.
    func jitter(at base: Offset) -> Duration {
        guard segmentJitter > .zero else { return .zero }
        let most = min(segmentJitter, segmentAge).wholeMilliseconds
        guard most > 0 else { return .zero }
        var random = SeededRandom(seed: jitterSeed ^ UInt64(bitPattern: base.rawValue))
        return .milliseconds(Int64.random(in: 0..<most, using: &random))
    }

    /// Entries of 8 bytes that an offset index may hold.
    package var maxOffsetIndexEntries: Int { segmentIndexBytes / OffsetIndex.entrySize }
    /// Entries of 12 bytes that a time index may hold.
    package var maxTimeIndexEntries: Int { segmentIndexBytes / TimeIndex.entrySize }
}
