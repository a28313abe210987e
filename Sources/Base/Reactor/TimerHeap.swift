// The timers of one loop: a binary heap, ordered by instant and then by the order of scheduling. Used only on the
// loop's thread.
//
//     heap:    (instant, sequence, slot) ... the earliest on top
//     actions: slot -> action and generation; a token is generation << 32 | slot
//
// `cancel` empties the slot at once, so that the captures of the action are released, and leaves the entry in the heap.
// If more than half of the entries are cancelled, the heap is rebuilt.

import Basics
import Environment

struct TimerHeap {
    private struct Entry: Comparable {
        var instant: Instant
        var sequence: UInt64
        var slot: UInt32
        var generation: UInt32

        static func < (left: Entry, right: Entry) -> Bool {
            left.instant != right.instant ? left.instant < right.instant : left.sequence < right.sequence
        }
    }

    private struct Slot {
        var action: (() -> Void)?
        var generation: UInt32 = 1
    }

    private var heap = Heap<Entry>()
    private var slots: [Slot] = []
    private var freeSlots: [UInt32] = []
    private var cancelled = 0
    /// The number of all timers that were scheduled.
    private(set) var sequence: UInt64 = 0

    /// The number of timers that are still to run.
    var count: Int { heap.count - cancelled }

    mutating func schedule(at instant: Instant, action: @escaping () -> Void) -> TimerToken {
        let slot: UInt32
        if let free = freeSlots.popLast() {
            slot = free
        } else {
            slot = UInt32(clamping: slots.count)
            slots.append(Slot())
        }
        slots[Int(slot)].action = action
        let generation = slots[Int(slot)].generation
        sequence += 1
        heap.insert(Entry(instant: instant, sequence: sequence, slot: slot, generation: generation))
        return TimerToken(rawValue: UInt64(generation) << 32 | UInt64(slot))
    }

    /// Cancels a timer and returns its action. The caller releases it after the heap was changed, since the release of
    /// its captures may cancel other timers.
    mutating func cancel(_ token: TimerToken) -> (() -> Void)? {
        let slot = UInt32(truncatingIfNeeded: token.rawValue)
        guard Int(slot) < slots.count, slots[Int(slot)].generation == UInt32(clamping: token.rawValue >> 32) else {
            return nil
        }
        let action = slots[Int(slot)].action
        free(slot)
        cancelled += 1
        if cancelled > 64, cancelled * 2 > heap.count { dropCancelled() }
        return action
    }

    /// The instant of the next timer.
    mutating func nextInstant() -> Instant? {
        skipCancelled()
        return heap.min?.instant
    }

    /// Removes and returns the next timer that is due at `now`, if its number is not above `last`.
    mutating func takeDue(at now: Instant, scheduledUpTo last: UInt64) -> (() -> Void)? {
        skipCancelled()
        guard let top = heap.min, top.instant <= now, top.sequence <= last else { return nil }
        let action = slots[Int(top.slot)].action
        free(top.slot)
        heap.minPop()
        return action
    }

    private func isCancelled(_ entry: Entry) -> Bool { slots[Int(entry.slot)].generation != entry.generation }

    private mutating func free(_ slot: UInt32) {
        slots[Int(slot)].action = nil
        slots[Int(slot)].generation &+= 1
        freeSlots.append(slot)
    }

    private mutating func skipCancelled() {
        while cancelled > 0, let top = heap.min, isCancelled(top) {
            cancelled -= 1
            heap.minPop()
        }
    }

    private mutating func dropCancelled() {
        heap = Heap(heap.elements.filter { !isCancelled($0) })
        cancelled = 0
    }
}
