// Limits the producer state of a log while it is rebuilt from a snapshot and the batches that follow. These may hold
// far more producers than fit in memory, including those that were evicted before.
//
// A loading log may use a whole share of its own, because its producers may be more recent than all others.
// `ProducerMemory.register` then evicts across all logs.

import Basics
import Synchronization

package final class ProducerReplayLimit: Sendable {
    /// The limit for all logs that are being loaded together, in shares.
    private static let maxLoadingShares = 4

    private struct State {
        /// This log's part of `ProducerMemory.loadingBytes`.
        var bytes = 0
        /// The size below which no eviction is attempted, because the last one found only open transactions.
        var minBytes = 0
    }

    private let memory: ProducerMemory
    /// Nil after `finish`.
    private let state = Mutex<State?>(State())

    /// The caller must call `finish`.
    package init(_ memory: ProducerMemory) {
        self.memory = memory
        memory.loadingCount.add(1, ordering: .relaxed)
    }

    /// Ends the limit, once the log is loaded or has failed to load.
    package func finish() {
        state.withLock { state in
            guard let bytes = state?.bytes else { return }
            state = nil
            memory.loadingBytes.subtract(bytes, ordering: .relaxed)
            memory.loadingCount.subtract(1, ordering: .relaxed)
        }
    }

    /// Evicts the oldest quarter of `states` if it exceeds a share, or its part of the limit for all loading logs.
    func enforce(on states: inout ProducerStates) {
        let bytes = states.chargedBytes
        guard bytes > 0, isExceeded(by: bytes) else { return }
        guard let eviction = ProducerEviction(freeing: bytes / 4, from: [states]) else {
            return state.withLock { $0?.minBytes = bytes + bytes / 4 }
        }
        memory.recordEviction(of: states.evict(eviction.ids[0][...], upTo: eviction.cutoff), upTo: eviction.cutoff)
    }

    private func isExceeded(by bytes: Int) -> Bool {
        state.withLock { state in
            guard let known = state else { return false }
            state?.bytes = bytes
            let total = memory.loadingBytes.add(bytes - known.bytes, ordering: .relaxed).newValue
            let allowance = memory.maxBytes * ProducerReplayLimit.maxLoadingShares
            let part = allowance / memory.loadingCount.load(ordering: .relaxed)
            return bytes > known.minBytes && (bytes > memory.maxBytes || total > allowance && bytes > part)
        }
    }
}
