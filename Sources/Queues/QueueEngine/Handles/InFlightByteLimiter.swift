// Limits the record batches in flight to queue leaders. Each batch is a copy, and one message may go to thousands of
// queues. Batches count against the node's memory budget, but a loop may always have one in flight to each broker, so
// that an unresponsive broker does not stop publishes to the others.
//
// Owner: the engine's event loop.

import Basics
import Environment

final class InFlightByteLimiter {
    /// Waking all waiting handles for each completed batch would take quadratic time.
    private static let wakesPerRelease = 16

    private let memory: MemoryBudget
    private let maxBytesPerBroker: Int
    private var bytesInFlight: [NodeId: Int] = [:]
    private var waiting: [NodeId: Deque<QueueHandle>] = [:]

    init(memory: MemoryBudget, loopCount: Int) {
        self.memory = memory
        maxBytesPerBroker = (32 << 20) / loopCount
    }

    /// If this returns false, `handle` is flushed once capacity is available.
    func checkCapacity(for node: NodeId, orWake handle: QueueHandle) -> Bool {
        if hasCapacity(for: node) { return true }
        if !handle.isAwaitingCapacity { waiting[node, default: []].append(handle) }
        handle.isAwaitingCapacity = true
        return false
    }

    private func hasCapacity(for node: NodeId) -> Bool {
        let bytes = bytesInFlight[node, default: 0]
        return bytes == 0 || bytes < maxBytesPerBroker && memory.allows(1, for: .appends)
    }

    func acquire(_ memoryBytes: Int, for node: NodeId) {
        bytesInFlight[node, default: 0] += memoryBytes
        memory.reserve(memoryBytes, for: .appends)
    }

    func release(_ memoryBytes: Int, for node: NodeId) {
        bytesInFlight[node, default: 0] -= memoryBytes
        memory.release(memoryBytes, for: .appends)
        guard let count = waiting[node]?.count, count > 0, hasCapacity(for: node) else { return }
        // After the last batch, no further release would wake the rest.
        for _ in 0..<(bytesInFlight[node] == 0 ? count : InFlightByteLimiter.wakesPerRelease) {
            guard let handle = waiting[node]?.popFirst() else { return }
            handle.isAwaitingCapacity = false
            handle.markDue()
        }
    }
}
