// The partitions of a parked read: their watchers, and a summary of their last results.
//
// No records are kept, only their size. The response therefore never has records that were since truncated or deleted,
// and a parked read keeps no segment file open.

import Basics
import Log
import Partitions

struct ParkedPartitions {
    private struct Entry {
        var replica: Partition?
        var token: Partition.WatchToken?
        var highWatermark = Offset.none
        var lastStable = Offset.none
        var logStart = Offset.none
        var availableBytes = 0
        /// Whether a consumer already had every record that it may see.
        var isCaughtUp = false
    }

    private var entries: [Entry] = []
    /// The bytes that count toward the read's minimum. Retention and truncation can make this too high.
    private(set) var availableBytes = 0
    /// The first partition that has records, which alone may exceed the size limits.
    private(set) var firstWithRecords = Int.max

    var count: Int { entries.count }

    mutating func extend(to count: Int) {
        entries.append(contentsOf: repeatElement(Entry(), count: count - entries.count))
    }

    /// Replaces the result and the watcher of a partition.
    mutating func set(_ result: PartitionRead, token: Partition.WatchToken?, at index: Int) {
        if let previous = entries[index].token { entries[index].replica?.unwatch(previous) }
        availableBytes += result.availableBytes - entries[index].availableBytes
        if result.byteCount > 0 { firstWithRecords = min(firstWithRecords, index) }
        entries[index] = Entry(
            replica: result.replica, token: token, highWatermark: result.highWatermark, lastStable: result.lastStable,
            logStart: result.logStart, availableBytes: result.availableBytes,
            isCaughtUp: result.isAtLimit && result.followerState == nil)
    }

    /// The partitions that must be read for a response: all but those that were caught up and have not changed.
    func outdatedIndices() -> [Int] {
        entries.indices.filter { index in
            guard entries[index].isCaughtUp, let replica = entries[index].replica else { return true }
            return replica.highWatermark != entries[index].highWatermark
                || replica.lastStableOffset != entries[index].lastStable
                || replica.log.startOffset != entries[index].logStart
        }
    }

    /// Returns one result per partition: `fresh` for the `outdated` ones, and the kept empty result for the others.
    func results(replacing outdated: [Int], with fresh: [PartitionRead], limit: PartitionReader.Limit)
        -> [PartitionRead]
    {
        var next = 0
        return entries.indices.map { index in
            if next < outdated.count, outdated[next] == index {
                next += 1
                return fresh[next - 1]
            }
            var result = PartitionRead()
            result.replica = entries[index].replica
            result.highWatermark = entries[index].highWatermark
            result.lastStable = entries[index].lastStable
            result.logStart = entries[index].logStart
            result.isAtLimit = true
            if limit == .lastStable { result.aborted = [] }
            return result
        }
    }

    /// Removes the partitions and their watchers.
    mutating func removeAll() {
        guard !entries.isEmpty else { return }
        for index in entries.indices {
            if let token = entries[index].token { entries[index].replica?.unwatch(token) }
        }
        self = ParkedPartitions()
    }
}
