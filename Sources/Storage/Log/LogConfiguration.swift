// The settings of one partition's log, derived from the topic configuration.

package import Basics

/// Controls segment rolling, indexing, retention and compaction. The defaults match Kafka's.
package struct LogConfiguration: Hashable, Sendable {
    /// `segment.bytes`: a segment rolls before it would exceed this size.
    package var segmentBytes = 1 << 30
    /// The maximum size of a .log file, even after compaction. Kafka cannot open a larger one.
    package var maxFileBytes = Int(Int32.max)
    /// `segment.ms`: a segment rolls when its records span more than this.
    package var segmentAge: Duration = .seconds(7 * 24 * 3600)
    /// `segment.jitter.ms`: the age is shortened by at most this, so that not all partitions roll at once.
    package var segmentJitter: Duration = .zero
    /// `segment.index.bytes`: bounds both indexes of a segment.
    package var segmentIndexBytes = 10 << 20
    /// `index.interval.bytes`: the minimum number of bytes between index entries.
    package var indexIntervalBytes = 4096

    /// `cleanup.policy` includes "delete".
    package var hasDeletePolicy = true
    /// `cleanup.policy` includes "compact".
    package var isCompacted = false
    /// `retention.ms`; -1 is no limit.
    package var retentionMilliseconds: Int64 = 7 * 24 * 3_600_000
    /// `retention.bytes`; -1 is no limit.
    package var retentionBytes = -1
    /// `delete.retention.ms`: how long tombstones are retained.
    package var deleteRetentionMilliseconds: Int64 = 24 * 3_600_000
    /// `min.cleanable.dirty.ratio`.
    package var cleanableRatio = 0.5
    /// `min.compaction.lag.ms` and `max.compaction.lag.ms`.
    package var compactionLagMilliseconds: Int64 = 0
    package var compactionLagMaxMilliseconds: Int64 = .max
    /// `file.delete.delay.ms`.
    package var fileDeleteDelay: Duration = .seconds(60)
    /// The ID in this log's tiered storage object keys: the topic ID, unless `martlet.remote.id` overrides it. Nil
    /// unless `remote.storage.enable` is set.
    package var remoteId: Uuid?
    /// The seed of the jitter; different for each partition.
    package var jitterSeed: UInt64 = 0

    package init() {}

    /// The roll jitter of the segment at `base`. Pseudorandom, but stable across calls.
    func jitter(at base: Offset) -> Duration {
        guard segmentJitter > .zero else { return .zero }
        let maxJitterMs = min(segmentJitter, segmentAge).wholeMilliseconds
        guard maxJitterMs > 0 else { return .zero }
        var random = SeededRandom(seed: jitterSeed ^ UInt64(bitPattern: base.rawValue))
        return .milliseconds(Int64.random(in: 0..<maxJitterMs, using: &random))
    }

    /// The capacity of an offset index, in 8-byte entries.
    package var maxOffsetIndexEntries: Int { segmentIndexBytes / OffsetIndex.entrySize }
    /// The capacity of a time index, in 12-byte entries.
    package var maxTimeIndexEntries: Int { segmentIndexBytes / TimeIndex.entrySize }
}
