// The first records that are due, of many more than fit into memory.

/// The order in which records appear: by their time, and then as they have come.
package struct DueKey: Hashable, Comparable, Sendable {
    /// Milliseconds since 1970.
    package var due: Int64
    /// In the waiting log.
    package var offset: Int64

    package init(due: Int64, offset: Int64) { (self.due, self.offset) = (due, offset) }

    static let first = DueKey(due: .min, offset: .min)
    static let last = DueKey(due: .max, offset: .max)

    package static func < (left: DueKey, right: DueKey) -> Bool {
        left.due < right.due || (left.due == right.due && left.offset < right.offset)
    }
}

/// A record in a waiting log.
package struct DueEntry: Hashable, Sendable {
    package var key: DueKey
    /// Where it is in its batch, and its bytes.
    var position: Int32
    package var size: Int32

    package init(key: DueKey, position: Int32, size: Int32) { (self.key, self.position, self.size) = (key, position, size) }
}

/// Invariant: of the entries that were offered, it has all up to `horizon` that were not removed, and no other.
package struct DueWindow: Sendable {
    /// A binary heap.
    private(set) var entries: [DueEntry] = []
    private(set) var horizon: DueKey
    /// It has at most one and a half times as many entries.
    var capacity: Int

    init(horizon: DueKey = .last, capacity: Int) { (self.horizon, self.capacity) = (horizon, max(1, capacity)) }

    package var count: Int { entries.count }
    var first: DueEntry? { entries.first }
    /// Whether no entry was left out.
    var isWhole: Bool { horizon == .last }

    package mutating func offer(_ entry: DueEntry) {
        guard entry.key <= horizon else { return }
        var index = entries.count
        entries.append(entry)
        while index > 0, case let parent = (index - 1) / 2, entry.key < entries[parent].key {
            (entries[index], index) = (entries[parent], parent)
        }
        entries[index] = entry
        if entries.count > capacity + capacity / 2 { trim() }
    }

    mutating func removeFirst() {
        let moved = entries.removeLast()
        guard !entries.isEmpty else { return entries = [] }
        var index = 0
        while case var child = 2 * index + 1, child < entries.count {
            if child + 1 < entries.count, entries[child + 1].key < entries[child].key { child += 1 }
            guard entries[child].key < moved.key else { break }
            (entries[index], index) = (entries[child], child)
        }
        entries[index] = moved
    }

    mutating func removeAll(where isGone: (DueEntry) -> Bool) {
        entries = entries.filter { !isGone($0) }.sorted { $0.key < $1.key }
    }

    /// Keeps the first `capacity` entries. They are in order afterwards.
    mutating func trim() {
        entries.sort { $0.key < $1.key }
        guard entries.count > capacity else { return }
        entries = entries.prefix(capacity).map(\.self)
        horizon = entries[capacity - 1].key
    }

    /// Takes the entries of `parts`, which together were offered all that lie behind the horizon.
    mutating func extend(by parts: [DueWindow], without isGone: (DueEntry) -> Bool) {
        let (before, next) = (horizon, parts.map(\.horizon).min() ?? horizon)
        guard next > before else { return }
        horizon = next
        for part in parts { for entry in part.entries where entry.key > before && !isGone(entry) { offer(entry) } }
    }
}
