// Lets a test wait for values from other threads without sleeping. Timeouts only guard against hangs.

import Basics
import Environment
import Reactor
import Synchronization

/// A thread-safe list of values that a test can wait on.
package final class Inbox<Value: Sendable>: Sendable {
    private let point = ConditionLock()
    private let stored = Mutex<[Value]>([])

    package init() {}

    package func put(_ value: Value) {
        stored.withLock { $0.append(value) }
        point.withLock { point.wakeAll() }
    }

    package var values: [Value] { stored.withLock { $0 } }

    /// Whether `condition` became true within `seconds`.
    @discardableResult
    package func wait(seconds: Int64 = 120, until condition: ([Value]) -> Bool) -> Bool {
        let deadline = SystemClock().now.nanoseconds + seconds * 1_000_000_000
        return point.withLock {
            while !condition(values) {
                if !point.wait(untilNanoseconds: deadline) { return condition(values) }
            }
            return true
        }
    }

    /// The first value; nil if none came in time.
    package func first() -> Value? {
        wait { !$0.isEmpty }
        return values.first
    }
}
