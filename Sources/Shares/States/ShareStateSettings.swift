// The limits of share states in the node's configuration.

package struct ShareStateSettings: Hashable, Sendable {
    /// Updates after which the next write is a snapshot.
    package var updatesPerSnapshot = 500
    /// A state without a snapshot for so long gets one, so that the log can lose what lies before it.
    package var snapshotInterval: Duration = .seconds(300)
    package var pruneInterval: Duration = .seconds(300)
    /// The most bytes of one batch in the log.
    package var recordBytesMax = 1_048_588

    package init() {}

    /// Ranges that a snapshot has room for.
    var batchesMax: Int { max(1, (recordBytesMax - 1024) / 32) }

    /// Unfinished records of a partition for whose states a record has room, whatever becomes of each: between two of them there can be a
    /// range of finished ones. A leader may be one write ahead of the state.
    package var unfinishedMax: Int { max(1, batchesMax / 2 - 1) }
}
