// Limits the memory that one event loop uses for records with delayed delivery, from their decompression in
// `DelaySplit` until they are stored. A producer whose batch exceeds the limit gets a retriable error.

import Synchronization

final class DelayedBatchMemory: Sendable {
    private static let maxBytes = 2 * DelayedBatch.maxBytes

    private let usedBytes = Atomic(0)

    /// Adds `count` bytes and returns whether usage is still within the limit. The caller must `release` them even if
    /// it is not.
    func reserve(_ count: Int) -> Bool {
        usedBytes.add(count, ordering: .relaxed).newValue <= DelayedBatchMemory.maxBytes
    }
    func release(_ count: Int) { usedBytes.subtract(count, ordering: .relaxed) }
}

/// The memory reserved for one batch's delayed records, released on deinit.
final class DelayedBatchReservation: Sendable {
    private let memory: DelayedBatchMemory
    private let reservedBytes = Atomic(0)

    init(_ memory: DelayedBatchMemory) { self.memory = memory }
    deinit { memory.release(reservedBytes.load(ordering: .relaxed)) }

    func grow(by count: Int) -> Bool {
        reservedBytes.add(count, ordering: .relaxed)
        return memory.reserve(count)
    }
}
