// A queue for a single consumer (a thread or task) that has no event loop. Polling loops use `Mailbox` instead.
//
// The `async` API is in `MartletClient`, so that the broker does not depend on the Swift concurrency runtime.

package import Basics
import Synchronization

/// Supports multiple producer threads and one consumer.
package final class BlockingQueue<Value: Sendable, Failure: Error>: Sendable {
    private struct State {
        var values: [Value] = []
        /// The terminal result returned after the last value: end of stream or an error. Nil while the stream is open.
        var end: Result<Value?, Failure>?
        var waiter: (@Sendable () -> Void)?
    }

    private let condition = ConditionLock()
    private let state = Mutex(State())

    package init() {}

    package func put(_ value: Value) {
        state.withLock { $0.values.append(value) }
        wake()
    }

    /// Inserts a value before the first one for which `hasLowerPriority` returns true.
    package func put(_ value: Value, before hasLowerPriority: (Value) -> Bool) {
        state.withLock {
            $0.values.insert(value, at: $0.values.firstIndex(where: hasLowerPriority) ?? $0.values.endIndex)
        }
        wake()
    }

    /// Finishes the stream. `takeFirst` returns the remaining values, then `error` if given. Later calls can still
    /// discard values but cannot change the terminal result.
    package func finish(_ error: Failure? = nil, discardingPending: Bool = false) {
        state.withLock { state in
            if state.end == nil { state.end = error.map { .failure($0) } ?? .success(nil) }
            if discardingPending { state.values = [] }
        }
        wake()
    }

    /// Removes the values for which `shouldRemove` returns true, and returns them.
    package func remove(where shouldRemove: (Value) -> Bool) -> [Value] {
        state.withLock { state in
            let removed = state.values.filter(shouldRemove)
            state.values.removeAll(where: shouldRemove)
            return removed
        }
    }

    package func contains(where predicate: (Value) -> Bool) -> Bool {
        state.withLock { $0.values.contains(where: predicate) }
    }

    /// Wakes the consumer so that it checks the queue again.
    package func wake() {
        state.withLock { $0.waiter.take() }?()
        condition.withLock { condition.wakeAll() }
    }

    /// Calls `waiter` once: now if `takeFirst` has a result, or else at the next `wake`.
    package func whenReady(_ waiter: @escaping @Sendable () -> Void) {
        let isReady = state.withLock { state in
            guard state.values.isEmpty, state.end == nil else { return true }
            state.waiter = waiter
            return false
        }
        if isReady { waiter() }
    }

    /// Removes and returns the first value, or returns the end of the stream. Nil if there is neither.
    package func takeFirst() -> Result<Value?, Failure>? {
        state.withLock { $0.values.isEmpty ? $0.end : .success($0.values.removeFirst()) }
    }

    /// Blocks until the queue is nonempty, then removes and returns all values. Only for streams that never finish.
    package func takeAll() -> [Value] where Failure == Never {
        condition.withLock {
            while true {
                let taken = state.withLock { exchange(&$0.values, with: []) }
                if !taken.isEmpty { return taken }
                condition.wait()
            }
        }
    }
}

extension Confinement {
    /// Runs `body` on the loop and blocks until it calls its completion. Must not be called on the loop's thread.
    package func wait<Value: Sendable>(_ body: @escaping @Sendable (@escaping @Sendable (Value) -> Void) -> Void)
        -> Value
    {
        let queue = BlockingQueue<Value, Never>()
        post { body { queue.put($0) } }
        return queue.takeAll()[0]
    }

    /// Creates an object on the loop and blocks until it is ready. Must not be called on the loop's thread.
    package func make<Value>(_ body: @escaping @Sendable () -> Value) -> Confined<Value> {
        wait { $0(Confined(body(), to: self)) }
    }
}
