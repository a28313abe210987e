// Caches compression library contexts for reuse, because creating one costs more than compressing a batch.

import Synchronization

/// A bounded pool of idle contexts, stored by address. Thread-safe.
final class CodecContextPool: Sendable {
    private static let maxPooled = 8

    private struct IdleContexts {
        var addresses: [UInt] = []
        /// The smallest pool size since the last `evictIdle`. This many contexts have not been used since then.
        var lowWaterMark = 0
    }

    private let free = Mutex(IdleContexts())

    /// Takes a context from the pool and returns its address, or 0 (the null pointer) if the pool is empty.
    func acquire() -> UInt {
        free.withLock { free in
            guard let address = free.addresses.popLast() else { return 0 }
            free.lowWaterMark = min(free.lowWaterMark, free.addresses.count)
            return address
        }
    }

    /// Returns a context to the pool. If the pool is full, returns false and the caller must free the context.
    func recycle(_ address: UInt) -> Bool {
        free.withLock { free in
            guard free.addresses.count < CodecContextPool.maxPooled else { return false }
            free.addresses.append(address)
            return true
        }
    }

    /// Removes and returns the contexts that have been idle since the previous call. The caller must free them.
    func evictIdle() -> [UInt] {
        free.withLock { free in
            let taken = Array(free.addresses.prefix(free.lowWaterMark))
            free.addresses.removeFirst(free.lowWaterMark)
            free.lowWaterMark = free.addresses.count
            return taken
        }
    }
}
