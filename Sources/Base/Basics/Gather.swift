// Joins concurrent callback-based operations on one event loop.

/// Starts `operation` for every part, and passes the results to `completion` in the order of `parts`. Calls back
/// synchronously if there are no parts. Each operation must call its completion exactly once.
///
/// This allocates a closure for each part, so per-message paths count their completions themselves.
package func gather<Part, Value>(
    _ parts: some Collection<Part>, operation: (Part, @escaping (Value) -> Void) -> Void,
    completion: @escaping ([Value]) -> Void
) {
    guard !parts.isEmpty else { return completion([]) }
    var results = [Value?](repeating: nil, count: parts.count)
    var remaining = results.count
    for (index, part) in parts.enumerated() {
        operation(part) { value in
            assert(results[index] == nil, "operation completed more than once")
            results[index] = .some(value)
            remaining -= 1
            if remaining == 0 { completion(results.compactMap { $0 }) }
        }
    }
}
