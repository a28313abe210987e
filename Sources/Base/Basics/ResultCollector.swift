// Collects the results of several event loops or requests.

import Synchronization

/// Thread-safe.
package final class ResultCollector<Value: Sendable>: Sendable {
    private let state: Mutex<(values: [Value?], remaining: Int)>

    package init(count: Int) { state = Mutex(([Value?](repeating: nil, count: count), count)) }

    /// Stores the result for `index`, which must be set only once. The call that stores the last result returns all of
    /// them; earlier calls return nil.
    package func set(_ value: Value, at index: Int) -> [Value]? {
        state.withLock { state in
            state.values[index] = value
            state.remaining -= 1
            return state.remaining == 0 ? state.values.compactMap(\.self) : nil
        }
    }
}
