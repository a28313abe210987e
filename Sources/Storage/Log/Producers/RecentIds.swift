// The ids of the last records of a partition, each with the time at which it came. An id takes 32 bytes: its digest and
// its time in a ring, and two slots of a table with linear probing.

package import Basics

package struct RecentIds: Sendable {
    private struct Entry {
        var digest: SipHash.Digest
        var time: Timestamp
    }

    private let maxCount: Int
    /// In the order of their coming, from `first` on. Its size is a power of two.
    private var ring: [Entry] = []
    private var first = 0
    package private(set) var count = 0
    /// 0, or 1 and the place in the ring of the newest entry with some digest. At most half of the slots are used.
    private var slots: [UInt32] = []

    package init(maxCount: Int) { self.maxCount = maxCount }

    /// When the id came last; nil if it is not known.
    package func time(of digest: SipHash.Digest) -> Timestamp? {
        guard count > 0 else { return nil }
        let number = slots[slot(of: digest)]
        guard number > 0 else { return nil }
        return ring[Int(number) - 1].time
    }

    /// Returns whether the oldest id had to go for it.
    package mutating func add(_ digest: SipHash.Digest, at time: Timestamp) -> Bool {
        let isFull = count == maxCount
        if isFull { removeFirst() }
        if count == ring.count { resize(max(16, 2 * count)) }
        append(Entry(digest: digest, time: time))
        return isFull
    }

    /// Removes the first ids as long as they came at `time` or before.
    package mutating func forget(through time: Timestamp) {
        while count > 0, ring[first].time <= time { removeFirst() }
        if ring.count > 16, count <= ring.count / 8 { resize(ring.count / 2) }
    }

    private func home(of digest: SipHash.Digest) -> Int { Int(truncatingIfNeeded: digest.first) & (slots.count - 1) }

    /// The slot that has the digest, or else the free one that it would get.
    private func slot(of digest: SipHash.Digest) -> Int {
        var index = home(of: digest)
        while slots[index] > 0, ring[Int(slots[index]) - 1].digest != digest { index = (index + 1) & (slots.count - 1) }
        return index
    }

    private mutating func append(_ entry: Entry) {
        let place = (first + count) & (ring.count - 1)
        ring[place] = entry
        slots[slot(of: entry.digest)] = UInt32(truncatingIfNeeded: place + 1)
        count += 1
    }

    private mutating func removeFirst() {
        // The id may have come again.
        let index = slot(of: ring[first].digest)
        if Int(slots[index]) == first + 1 { free(index) }
        first = (first + 1) & (ring.count - 1)
        count -= 1
    }

    /// Empties a slot, and moves back those behind it that a search would not reach any more.
    private mutating func free(_ index: Int) {
        let mask = slots.count - 1
        var free = index
        var next = (index + 1) & mask
        while slots[next] > 0 {
            if (next - home(of: ring[Int(slots[next]) - 1].digest)) & mask >= (next - free) & mask {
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
