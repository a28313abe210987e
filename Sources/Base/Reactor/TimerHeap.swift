// An event loop's timers: a binary heap ordered by deadline, then by scheduling order. Used only on the loop's thread.
//
//     heap:    (instant, sequence, slot) ... the earliest on top
//     actions: slot -> action and generation; a token is generation << 32 | slot
//
// `cancel` clears the slot immediately to release the action's captures, but leaves the entry in the heap. The heap is
// rebuilt when more than half of its entries are canceled.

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
    /// The total number of timers ever scheduled.
    private(set) var sequence: UInt64 = 0

    /// The number of pending timers.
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

    /// Cancels a timer and returns its action. The caller must release the action after this mutation, because
    /// releasing its captures may cancel other timers.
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

    /// Returns the earliest deadline.
    mutating func nextDeadline() -> Instant? {
        skipCancelled()
        return heap.min?.instant
    }

    /// Removes and returns the next timer due at `now`, unless its sequence number exceeds `maxSequence`.
    mutating func takeDue(at now: Instant, scheduledUpTo maxSequence: UInt64) -> (() -> Void)? {
        skipCancelled()
        guard let top = heap.min, top.instant <= now, top.sequence <= maxSequence else { return nil }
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
