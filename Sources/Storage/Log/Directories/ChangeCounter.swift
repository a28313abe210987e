// Lets periodic tasks find out in constant time that nothing has changed. Marking a change normally only reads a flag,
// so event loops do not contend for its cache line.

import Synchronization

/// Thread-safe.
package struct ChangeCounter: ~Copyable, Sendable {
    private let isChanged = Atomic(false)
    private let count = Atomic(0)

    /// Call after the change.
    package func mark() {
        if !isChanged.load(ordering: .sequentiallyConsistent) {
            isChanged.store(true, ordering: .sequentiallyConsistent)
        }
    }

    /// A number that increases after each `mark`. Read it before the state that it stands for.
    package func version() -> Int {
        let added = isChanged.exchange(false, ordering: .sequentiallyConsistent) ? 1 : 0
        return count.add(added, ordering: .relaxed).newValue
    }
}
