// The share coordinator's settings and the limits derived from them.

package struct ShareStateSettings: Hashable, Sendable {
    /// Updates after which the next write is a snapshot.
    package var updatesPerSnapshot = 500
    /// A state gets a new snapshot after this time, so that the log can be pruned.
    package var snapshotInterval: Duration = .seconds(300)
    package var pruneInterval: Duration = .seconds(300)
    /// The size limit of a batch in the share state topic.
    package var maxRecordBytes = 1_048_588

    package init() {}

    /// The number of offset ranges (state batches) that fit into a snapshot, allowing 32 bytes for each and 1 KiB for
    /// the rest of the record.
    var maxBatches: Int { max(1, (maxRecordBytes - 1024) / 32) }

    /// The number of incomplete records that always fit, even if complete ranges separate them all. A leader may be one
    /// write ahead of the stored state.
    package var maxUnfinished: Int { max(1, maxBatches / 2 - 1) }
}
