// Limits how many share partitions load their state concurrently, so that a node with many queues does not flood the
// share coordinators.

package struct LoadLimiter<Key: Hashable> {
    private let maxLoading: Int
    /// In arrival order. `waitingKeys` has the same keys.
    private var waiting: [Key] = []
    private var waitingKeys: Set<Key> = []
    /// Can exceed `maxLoading`, because urgent loads bypass the queue.
    private var loading: Set<Key> = []

    package init(maxLoading: Int) { self.maxLoading = maxLoading }

    package var hasNext: Bool { !waiting.isEmpty && loading.count < maxLoading }

    /// Returns false if the key is already queued.
    package mutating func add(_ key: Key) -> Bool {
        guard waitingKeys.insert(key).inserted else { return false }
        waiting.append(key)
        return true
    }

    /// Dequeues as many keys as there are free slots. A slot stays free until the caller calls `begin`.
    package mutating func takeNext() -> [Key] {
        let next = Array(waiting.prefix(max(0, maxLoading - loading.count)))
        waiting.removeFirst(next.count)
        waitingKeys.subtract(next)
        return next
    }

    /// Occupies a slot, whether or not the key was queued.
    package mutating func begin(_ key: Key) { loading.insert(key) }

    /// Returns false if it was not loading.
    package mutating func finish(_ key: Key) -> Bool { loading.remove(key) != nil }
}
