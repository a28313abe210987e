// A priority queue of Kafka Streams processes (application instances, identified by index), least loaded first. Used by
// `StickyAssignment`.
//
// Ties break as in Kafka, so that both brokers assign the same tasks to the same members. In Kafka, the order results
// from hash table iteration, followed by a binary heap that does not move equal entries.

import Basics

struct ProcessQueue {
    private struct Entry: Comparable {
        let process: Int
        let load: Double

        static func < (left: Entry, right: Entry) -> Bool { left.load < right.load }
        static func == (left: Entry, right: Entry) -> Bool { left.load == right.load }
    }

    private var entries = Heap<Entry>()

    mutating func push(_ process: Int, load: Double) { entries.insert(Entry(process: process, load: load)) }

    mutating func pop() -> Int? { entries.minPop()?.process }

    /// Sorts `items` in the iteration order of a Java hash table with this initial capacity. Items in one bucket keep
    /// their order.
    static func inJavaHashOrder(_ items: [Int], capacity: Int, by key: (Int) -> String) -> [Int] {
        var buckets: UInt32 = 1
        while buckets < capacity || 3 * Int(buckets) < 4 * items.count { buckets *= 2 }
        let bucketIndexes = items.map { item in
            let hash = key(item).utf16.reduce(UInt32.zero) { $0 &* 31 &+ UInt32(truncatingIfNeeded: $1) }
            return (hash ^ hash >> 16) % buckets
        }
        return items.indices.sorted { (bucketIndexes[$0], $0) < (bucketIndexes[$1], $1) }.map { items[$0] }
    }
}
