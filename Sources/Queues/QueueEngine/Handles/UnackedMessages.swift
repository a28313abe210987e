// A `QueueHandle`'s record of the messages that this broker's clients have not settled. A nil consumer stands for gets.

struct UnackedMessages {
    /// By consumer, because several stream consumers can hold the same offset. No map is empty.
    private var runs: [Int64?: RunMap<Int64, MessageRefs>] = [:]
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }
    /// In no particular order.
    var consumers: [Int64?] { Array(runs.keys) }

    /// By ID, and then by consumer.
    var sorted: [(ref: MessageRef, consumer: Int64?)] {
        runs.flatMap { consumer, runs in runs.elements.flatMap(\.run).map { (ref: $0, consumer: consumer) } }
            .sorted { ($0.ref.id, $0.consumer ?? .min) < ($1.ref.id, $1.consumer ?? .min) }
    }

    /// Returns how many of the messages are new.
    mutating func insert(_ refs: MessageRefs, consumer: Int64?) -> Int {
        let added = runs[consumer, default: RunMap()].replace(refs)
        count += added
        return added
    }

    /// Returns how many of the messages were there.
    mutating func remove(_ ids: Range<Int64>, consumer: Int64?) -> Int {
        guard let index = runs.index(forKey: consumer) else { return 0 }
        let removed = runs.values[index].remove(ids)
        if runs.values[index].isEmpty { runs.remove(at: index) }
        count -= removed
        return removed
    }

    /// Returns the IDs of the messages that were there.
    mutating func moveToGets(_ ids: Range<Int64>, from consumer: Int64) -> [Int64] {
        let moved = ids.compactMap { runs[consumer]?.removeRun(at: $0, maxCount: 1) }
        if runs[consumer]?.isEmpty == true { runs[consumer] = nil }
        count -= moved.count
        for refs in moved { _ = insert(refs, consumer: nil) }
        return moved.map(\.ids.lowerBound)
    }
}

extension RunMap<Int64, MessageRefs> {
    /// Returns how many of the messages are new.
    fileprivate mutating func replace(_ refs: MessageRefs) -> Int {
        let replaced = remove(refs.ids)
        insert(refs, at: refs.first.id)
        return refs.count - replaced
    }
}
