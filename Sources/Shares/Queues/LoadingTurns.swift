// Which windows load their stored states now, and which wait for their turn: a node with many queues does not ask for all states at once.

package struct LoadingTurns<Key: Hashable> {
    private let loadingMax: Int
    /// In order, and as a set. `Set(waiting) == isWaiting`.
    private var waiting: [Key] = []
    private var isWaiting: Set<Key> = []
    /// More than `loadingMax` if some have begun out of turn.
    private var loading: Set<Key> = []

    package init(loadingMax: Int) { self.loadingMax = loadingMax }

    package var hasNext: Bool { !waiting.isEmpty && loading.count < loadingMax }

    /// Returns false if it waits already.
    package mutating func add(_ key: Key) -> Bool {
        guard isWaiting.insert(key).inserted else { return false }
        waiting.append(key)
        return true
    }

    /// Removes and returns those whose turn has come.
    package mutating func takeNext() -> [Key] {
        let next = Array(waiting.prefix(max(0, loadingMax - loading.count)))
        waiting.removeFirst(next.count)
        isWaiting.subtract(next)
        return next
    }

    /// In its turn, or out of it.
    package mutating func begin(_ key: Key) { loading.insert(key) }

    /// Returns false if it was not loading.
    package mutating func finish(_ key: Key) -> Bool { loading.remove(key) != nil }
}
