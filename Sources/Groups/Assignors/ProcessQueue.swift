// The processes of a streams group, the one with the least load first.
//
// Rule: of equal ones the same comes first as in Kafka, so that both give the same tasks to the same members. There the order of a hash
// table decides, and then the moves of a binary heap that leaves equal entries where they are.

struct ProcessQueue {
    private var entries: [(process: Int, load: Double)] = []

    mutating func push(_ process: Int, load: Double) { entries.pushToHeap((process, load)) { $0.load < $1.load } }

    mutating func pop() -> Int? { entries.popFromHeap { $0.load < $1.load }?.process }

    /// Sorts `items` as a hash table of Java with this initial capacity lists their keys. Those of one bucket keep their order.
    static func inTableOrder(_ items: [Int], capacity: Int, by key: (Int) -> String) -> [Int] {
        var buckets: UInt32 = 1
        while buckets < capacity || 3 * Int(buckets) < 4 * items.count { buckets *= 2 }
        let places = items.map { item in
            let hash = key(item).utf16.reduce(UInt32.zero) { $0 &* 31 &+ UInt32(truncatingIfNeeded: $1) }
            return (hash ^ hash >> 16) % buckets
        }
        return items.indices.sorted { (places[$0], $0) < (places[$1], $1) }.map { items[$0] }
    }
}
