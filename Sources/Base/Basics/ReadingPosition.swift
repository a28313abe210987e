// How far a group is behind in a partition: the one definition for commands, the console and the metrics of brokers.
//
// A group reads all partitions of the topics to which its members subscribe, and of those in which it has committed an
// offset. One that only stores offsets, and never had members, reads the partitions of its offsets alone. Where a group
// has committed nothing, it has finished nothing: it would begin at the first record, and all of them wait. So a first
// commit never raises the lag.

package struct ReadingPosition: Hashable, Sendable {
    /// Nil where the group has committed nothing.
    package var committed: Offset?
    /// The first offset of the log.
    package var start: Offset
    /// The end of the records that consumers can read.
    package var end: Offset

    package init(committed: Offset?, start: Offset, end: Offset) {
        self.committed = committed
        self.start = start
        self.end = end
    }

    /// The first record that the group has not finished. Deleted ones do not count.
    package var next: Offset { max(committed ?? start, start) }

    /// The records that wait.
    package var lag: Int64 { max(0, end - next) }

    /// The number of waiting records that the group leaves out if its offset becomes `offset`, and of those that it
    /// reads again.
    package func change(to offset: Offset) -> (skipped: Int64, repeated: Int64) {
        let change = min(offset, end) - min(next, end)
        return (max(0, change), committed == nil ? 0 : max(0, -change))
    }
}
