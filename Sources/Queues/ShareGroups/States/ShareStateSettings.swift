// The share coordinator's settings and the limits derived from them.

package struct ShareStateSettings: Hashable, Sendable {
    /// The limit of ranges in a packed state.
    static let maxPackedRanges = 33_000_000
    /// `maxUnfinished` for a packed state.
    static let maxPackedUnfinished = 15_000_000
    /// The size limit of the packed ranges in one partition's read response.
    static let maxPageBytes = 128 << 10

    /// Updates after which the next write is a snapshot.
    package var updatesPerSnapshot = 500
    /// A state gets a new snapshot after this time, so that the log can be pruned.
    package var snapshotInterval: Duration = .seconds(300)
    package var pruneInterval: Duration = .seconds(300)
    /// The size limit of a batch in the share state topic.
    package var maxRecordBytes = 1_048_588

    package init() {}

    /// The settings for a record whose checkpoint has this size.
    func reserving(checkpointBytes: Int) -> ShareStateSettings {
        var reduced = self
        reduced.maxRecordBytes -= min(max(0, checkpointBytes - ShareCheckpoint.maxBasicBytes), maxRecordBytes / 2)
        return reduced
    }

    /// The space for ranges in a record, after the checkpoint and 1 KiB for the other fields.
    var maxRangeBytes: Int { maxRecordBytes - ShareCheckpoint.maxBasicBytes - 1024 }

    /// The size limit of the ranges in a snapshot part, which is encoded in one event-loop iteration.
    var maxPartBytes: Int { min(maxRangeBytes, 256 << 10) }

    /// The number of offset ranges (state batches) that fit into a snapshot in Kafka's format, at 32 bytes each.
    var maxBatches: Int { max(1, maxRangeBytes / 32) }

    /// The number of incomplete records that always fit into Kafka's format, even if complete ranges separate them all.
    /// A leader may be one write ahead of the stored state.
    package var maxUnfinished: Int { max(1, maxBatches / 2 - 1) }
}
