// The definition of consumer lag, shared by the CLI, the console and broker metrics.
//
// A group's lag covers every partition of the topics that its members subscribe to or in which it has committed an
// offset. For a group that only stores offsets and never had members, it covers just the partitions with committed
// offsets. Without a committed offset, all of a partition's records count as lag, so a first commit never increases the
// lag.

package struct ConsumerLagPosition: Hashable, Sendable {
    /// Nil if the group has no committed offset for the partition.
    package var committed: Offset?
    /// The log start offset.
    package var start: Offset
    /// The end of the records that consumers can read.
    package var end: Offset

    package init(committed: Offset?, start: Offset, end: Offset) {
        self.committed = committed
        self.start = start
        self.end = end
    }

    /// The first offset that the group has not consumed, skipping deleted records.
    package var next: Offset { max(committed ?? start, start) }

    /// The number of unconsumed records.
    package var lag: Int64 { max(0, end - next) }

    /// Returns how many records the group would skip or consume again if its offset were reset to `offset`.
    package func change(to offset: Offset) -> (skipped: Int64, repeated: Int64) {
        let change = min(offset, end) - min(next, end)
        return (max(0, change), committed == nil ? 0 : max(0, -change))
    }
}
