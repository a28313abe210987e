// Limits the memory that one event loop uses for uncompressed delayed records until they reach their delay logs.

import Synchronization

final class DelayedBatchMemory: Sendable {
    private static let maxBytes = 2 * DelayedBatch.maxBytes

    private let used = Atomic(0)

    /// Returns whether usage is within the limit. The bytes count until `release` either way.
    func reserve(_ count: Int) -> Bool { used.add(count, ordering: .relaxed).newValue <= DelayedBatchMemory.maxBytes }
    func release(_ count: Int) { used.subtract(count, ordering: .relaxed) }
}

/// The memory reserved for one batch's delayed records, released on deinit.
final class DelayedBatchReservation: Sendable {
    private let memory: DelayedBatchMemory
    private let taken = Atomic(0)

    init(_ memory: DelayedBatchMemory) { self.memory = memory }
    deinit { memory.release(taken.load(ordering: .relaxed)) }

    func grow(by count: Int) -> Bool {
        taken.add(count, ordering: .relaxed)
        return memory.reserve(count)
    }
}
