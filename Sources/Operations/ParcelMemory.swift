// Bounds the delayed records that one loop has in memory until their waiting logs have them: they are without compression.

import Synchronization

final class ParcelMemory: Sendable {
    private static let bytesMax = 2 * Parcel.bytesMax

    private let used = Atomic(0)

    /// The bytes count until `release`, also if there is no room.
    func take(_ count: Int) -> Bool { used.add(count, ordering: .relaxed).newValue <= ParcelMemory.bytesMax }
    func release(_ count: Int) { used.subtract(count, ordering: .relaxed) }
}

/// The share that the parcels of one batch have of it, for as long as somebody has them.
final class ParcelShare: Sendable {
    private let memory: ParcelMemory
    private let taken = Atomic(0)

    init(_ memory: ParcelMemory) { self.memory = memory }
    deinit { memory.release(taken.load(ordering: .relaxed)) }

    func grow(by count: Int) -> Bool {
        taken.add(count, ordering: .relaxed)
        return memory.take(count)
    }
}
