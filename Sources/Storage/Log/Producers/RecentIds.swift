// A bounded FIFO set of deduplication IDs with their arrival times. Each ID takes 32 bytes: its digest and time in a
// ring buffer, plus two slots in a linear-probing hash table.
//
// `DeduplicationTable` owns the set. An ID is the hash of a record's `martlet-id` header.

package import Basics

package struct RecentIds: Sendable {
    private struct Entry {
        var digest: SipHash.Digest
        var time: Timestamp
    }

    private var maxCount: Int
    /// Entries in arrival order, starting at `first`. The size is a power of two.
    private var ring: [Entry] = []
    private var first = 0
    package private(set) var count = 0
    /// Each slot is 0 if empty, or 1 plus the ring index of the newest entry for a digest. At most half of the slots
    /// are used.
    private var slots: [UInt32] = []

    package init(maxCount: Int) { self.maxCount = maxCount }

    var oldestTime: Timestamp? { count > 0 ? ring[first].time : nil }

    /// A limit that shrinks the set must be a power of two, and at least `count`.
    mutating func setMaxCount(_ limit: Int) {
        maxCount = limit
        if limit <= ring.count / 2 { resize(limit) }
    }

    /// The ID's most recent arrival time, or nil if it is unknown.
    package func time(of digest: SipHash.Digest) -> Timestamp? {
        guard count > 0 else { return nil }
        let number = slots[slot(of: digest)]
        guard number > 0 else { return nil }
        return ring[Int(number) - 1].time
    }

    /// Adds an ID. Returns whether the oldest ID was evicted to make space.
    package mutating func add(_ digest: SipHash.Digest, at time: Timestamp) -> Bool {
        let isFull = count == maxCount
        if isFull { removeFirst() }
        if count == ring.count { resize(max(16, 2 * count)) }
        append(Entry(digest: digest, time: time))
        return isFull
    }

    /// Removes leading IDs that arrived at or before `time`.
    package mutating func expire(through time: Timestamp) {
        while count > 0, ring[first].time <= time { removeFirst() }
    }

    private func initialSlot(of digest: SipHash.Digest) -> Int {
        Int(truncatingIfNeeded: digest.first) & (slots.count - 1)
    }

    /// The slot that holds the digest, or the empty slot where it would be inserted.
    private func slot(of digest: SipHash.Digest) -> Int {
        var index = initialSlot(of: digest)
        while slots[index] > 0, ring[Int(slots[index]) - 1].digest != digest { index = (index + 1) & (slots.count - 1) }
        return index
    }

    private mutating func append(_ entry: Entry) {
        let ringIndex = (first + count) & (ring.count - 1)
        ring[ringIndex] = entry
        slots[slot(of: entry.digest)] = UInt32(truncatingIfNeeded: ringIndex + 1)
        count += 1
    }

    mutating func removeFirst() {
        // Keep the slot if it points to a newer entry for the same ID.
        let index = slot(of: ring[first].digest)
        if Int(slots[index]) == first + 1 { free(index) }
        first = (first + 1) & (ring.count - 1)
        count -= 1
    }

    /// Clears a slot and shifts later entries back so that probing still finds them.
    private mutating func free(_ index: Int) {
        let mask = slots.count - 1
        var free = index
        var next = (index + 1) & mask
        while slots[next] > 0 {
            if (next - initialSlot(of: ring[Int(slots[next]) - 1].digest)) & mask >= (next - free) & mask {
                slots[free] = slots[next]
                free = next
            }
            next = (next + 1) & mask
        }
        slots[free] = 0
    }

    private mutating func resize(_ size: Int) {
        let old = ring
        let start = first
        let oldCount = count
        ring = Array(repeating: Entry(digest: SipHash.Digest(first: 0, second: 0), time: .none), count: size)
        slots = Array(repeating: 0, count: 2 * size)
        first = 0
        count = 0
        for index in 0..<oldCount { append(old[(start + index) & (old.count - 1)]) }
    }
}
