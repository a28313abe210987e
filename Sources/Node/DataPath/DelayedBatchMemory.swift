// Limits the memory that one event loop uses for uncompressed delayed records until they reach their delay logs.

import Synchronization

final class DelayedBatchMemory: Sendable {
    private static let maxBytes = 2 * DelayedBatch.maxBytes

    private let usedBytes = Atomic(0)

    /// Returns whether usage is within the limit. The bytes count until `release` either way.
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
