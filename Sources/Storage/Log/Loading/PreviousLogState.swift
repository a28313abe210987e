// The state of a log as recorded by the node's previous run, and the rule that finds the offsets lost since then. The
// broker and the log tools both apply this rule, so that `martlet log verify` reports the losses that startup finds.

package import Basics
import Environment

package struct PreviousLogState: Sendable {
    /// The log's fingerprint at the clean shutdown; nil after a crash.
    package var fingerprint: LogFingerprint?
    /// The log was synced below this offset.
    package var recoveryPoint: Offset
    /// The log was compacted, which leaves gaps between segments.
    package var isCompacted: Bool
    /// Records that were missing already.
    package var missing: MissingRecords?
    /// The log start offset, which is checkpointed before segments are deleted; nil if unknown.
    package var startOffset: Offset?

    package init(
        fingerprint: LogFingerprint?, recoveryPoint: Offset, isCompacted: Bool, missing: MissingRecords?,
        startOffset: Offset? = nil
    ) {
        self.startOffset = startOffset
        self.fingerprint = fingerprint
        self.recoveryPoint = recoveryPoint
        self.isCompacted = isCompacted
        self.missing = missing
    }

    /// The log reached at least this offset.
    var end: Offset { max(fingerprint?.end ?? .zero, recoveryPoint) }

    /// Compares this state with the segments in `directory`, which span `stored`. Returns the offsets lost before and
    /// after those segments, and the lost ones among the `gaps` between them. Blocks on disk I/O.
    func lostOffsets(
        in directory: String, fileSystem: any FileSystem, stored: Range<Offset>,
        gaps: () throws(StorageError) -> [Range<Offset>]
    ) throws(StorageError) -> (ends: [Range<Offset>], gaps: [Range<Offset>]) {
        var ends: [Range<Offset>] = []
        // A follower that skips to its leader's log start offset checkpoints that only afterward.
        let hasSkipped = stored.isEmpty && stored.upperBound > end
        if let start = [fingerprint?.start, startOffset].compactMap(\.self).max(), start < stored.lowerBound,
            !hasSkipped
        {
            // Tiered storage removes the first segments without moving the log start offset.
            let localStart = max(start, try TieringMarkerFiles.localStart(in: directory, fileSystem: fileSystem))
            if localStart < stored.lowerBound { ends.append(localStart..<stored.lowerBound) }
        }
        if stored.upperBound < end { ends.append(stored.upperBound..<end) }
        if let compacted = try CompactionGaps.read(in: directory, fileSystem: fileSystem) {
            return (ends, compacted.unexplained(try gaps()))
        }
        // Without a record of compaction, its gaps are suspect only if something else shows that files have changed.
        let areGapsSuspect = !isCompacted || fingerprint != nil || !ends.isEmpty
        return (ends, areGapsSuspect ? try gaps() : [])
    }
}
