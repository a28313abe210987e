// A priority queue with at most one deadline per key. Postponing a deadline is cheap, because every heartbeat does it.
//
// Deadlines expire in time order, with ties broken by insertion order, never by hash order. `earliest` is a lower
// bound: a postponed deadline keeps its heap position until its original time is reached.

public import Basics

/// Canceled deadlines stay in the heap until they reach the top or the heap is rebuilt. Like this module's other
/// generic types, the queue is inlinable so that other modules can specialize it.
@usableFromInline
package struct DeadlineQueue<Key: Hashable & Sendable>: Sendable {
    @usableFromInline
    struct Entry: Comparable, Sendable {
        @usableFromInline var instant: Instant
        @usableFromInline var number: UInt64
        @usableFromInline var key: Key

        @inlinable
        init(instant: Instant, number: UInt64, key: Key) {
            self.instant = instant
            self.number = number
            self.key = key
        }

        @inlinable
        static func < (left: Entry, right: Entry) -> Bool {
            (left.instant, left.number) < (right.instant, right.number)
        }

        @inlinable
        static func == (left: Entry, right: Entry) -> Bool { left.number == right.number }
    }

    @usableFromInline
    struct Deadline: Sendable {
        @usableFromInline var instant: Instant
        /// The sequence number of the `set` call, used to break ties.
        @usableFromInline var number: UInt64
        /// The deadline's heap entry, which is earlier than `instant` if the deadline was postponed.
        @usableFromInline var entry: (instant: Instant, number: UInt64)

        @inlinable
        init(instant: Instant, number: UInt64, entry: (instant: Instant, number: UInt64)) {
            self.instant = instant
            self.number = number
            self.entry = entry
        }
    }

    @usableFromInline var heap = Heap<Entry>()
    @usableFromInline var current: [Key: Deadline] = [:]
    @usableFromInline var nextNumber: UInt64 = 0

    @inlinable
    package init() {}

    @inlinable
    package var isEmpty: Bool { current.isEmpty }

    /// A time before which nothing is due; nil if there is no deadline.
    @inlinable
    package var earliest: Instant? { heap.min?.instant }

    /// Sets the deadline of `key` and replaces an older one; nil cancels it.
    @inlinable
    package mutating func set(_ key: Key, instant: Instant?) {
        guard let instant else {
            guard current.removeValue(forKey: key) != nil else { return }
            return dropStale()
        }
        nextNumber += 1
        if let known = current.index(forKey: key), current.values[known].entry.instant <= instant {
            current.values[known].instant = instant
            current.values[known].number = nextNumber
            return
        }
        current[key] = Deadline(instant: instant, number: nextNumber, entry: (instant, nextNumber))
        heap.insert(Entry(instant: instant, number: nextNumber, key: key))
        if heap.count > 64 + 2 * current.count { rebuild() } else { dropStale() }
    }

    /// Postpones the deadline of `key`, if it has one before `instant`.
    @inlinable
    package mutating func postpone(_ key: Key, until instant: Instant) {
        if let known = current.index(forKey: key), current.values[known].instant < instant {
            set(key, instant: instant)
        }
    }

    /// Whether a deadline has passed. If only postponed entries appeared due, rebuilds the heap so that `earliest` is
    /// exact. Removes no deadline.
    @inlinable
    package mutating func isDue(_ now: Instant) -> Bool {
        guard let earliest, earliest <= now else { return false }
        if current.values.contains(where: { $0.instant <= now }) { return true }
        heap = Heap()
        for (key, deadline) in current {
            current[key]?.entry = (deadline.instant, deadline.number)
            heap.insert(Entry(instant: deadline.instant, number: deadline.number, key: key))
        }
        return false
    }

    /// Removes and returns the next key whose deadline has passed.
    @inlinable
    package mutating func popDue(_ now: Instant) -> Key? {
        while let first = heap.min, first.instant <= now {
            heap.minPop()
            // The top of the heap is never stale.
            guard let deadline = current[first.key] else { continue }
            if deadline.number == first.number {
                current[first.key] = nil
                dropStale()
                return first.key
            }
            current[first.key]?.entry = (deadline.instant, deadline.number)
            heap.insert(Entry(instant: deadline.instant, number: deadline.number, key: first.key))
            dropStale()
        }
        return nil
    }

    /// Removes stale entries from the top of the heap.
    @inlinable
    mutating func dropStale() {
        while let first = heap.min, current[first.key]?.entry.number != first.number { heap.minPop() }
    }

    @inlinable
    mutating func rebuild() {
        heap = Heap(heap.elements.filter { current[$0.key]?.entry.number == $0.number })
    }
}
