// Reuse of the contexts of compression libraries: to create one costs more than to compress a batch.

import Synchronization

/// A limited number of unused contexts, by address. Any thread may call.
final class ContextStore: Sendable {
    private static let maxKept = 8

    private struct Free {
        var addresses: [UInt] = []
        /// The least number of addresses since the last `takeUnneeded`: nobody has needed these.
        var unneeded = 0
    }

    private let free = Mutex(Free())

    /// Removes a context and returns its address; 0, the null pointer, if there is none.
    func take() -> UInt {
        free.withLock { free in
            guard let address = free.addresses.popLast() else { return 0 }
            free.unneeded = min(free.unneeded, free.addresses.count)
            return address
        }
    }

    /// Adds a context. Returns false if there are enough; then the caller frees it.
    func keep(_ address: UInt) -> Bool {
        free.withLock { free in
            guard free.addresses.count < ContextStore.maxKept else { return false }
            free.addresses.append(address)
            return true
        }
    }

    /// Removes the contexts that were here all the time since the last call, and returns their addresses. The caller
    /// frees them.
    func takeUnneeded() -> [UInt] {
        free.withLock { free in
            let taken = Array(free.addresses.prefix(free.unneeded))
            free.addresses.removeFirst(free.unneeded)
            free.unneeded = free.addresses.count
            return taken
        }
    }
}
