// A `QueueHandle`'s record of its exclusive standbys and consumers of message groups. When such a consumer is canceled,
// its successor waits for its unacked messages, so each attachment must list it until they are settled.

struct OrderedConsumers {
    private var consumers: [Int64: (options: ConsumerOptions, unackedCount: Int)] = [:]

    /// The canceled consumers that still have unacked messages, in no particular order.
    var canceled: [ConsumerOptions] { consumers.values.map(\.options).filter(\.isCanceled) }

    /// Ignores a consumer that has no successor.
    mutating func add(_ options: ConsumerOptions) {
        if options.usesGroups || options.isStandby { consumers[options.id] = (options, 0) }
    }

    mutating func cancel(_ id: Int64) {
        consumers[id]?.options.isCanceled = true
        removeIfFinished(id)
    }

    mutating func countUnacked(_ change: Int, by id: Int64?) {
        guard !consumers.isEmpty, let id else { return }
        consumers[id]?.unackedCount += change
        if change < 0 { removeIfFinished(id) }
    }

    private mutating func removeIfFinished(_ id: Int64) {
        if let consumer = consumers[id], consumer.options.isCanceled, consumer.unackedCount <= 0 { consumers[id] = nil }
    }
}
