// Primitives for sharing or transferring values between threads without posting to an event loop.

import Synchronization

/// A counter that several threads decrement.
package final class SharedCounter: Sendable {
    private let value: Atomic<Int>

    package init(_ count: Int) { value = Atomic(count) }

    /// Decrements the counter and returns the new value.
    package func decrement() -> Int { value.subtract(1, ordering: .acquiringAndReleasing).newValue }
}

/// Passes a value that is not `Sendable` to another thread, once. The creator must not use the value afterwards.
package final class Handover<Value>: Sendable {
    private let content: Mutex<Value?>

    package init(_ value: sending Value) { content = Mutex(value) }

    /// Returns the value. May be called once.
    package func take() -> sending Value {
        let taken = content.withLock { content in
            let value = content
            content = nil
            return value
        }
        guard let taken else { preconditionFailure("value was already taken") }
        return taken
    }
}
