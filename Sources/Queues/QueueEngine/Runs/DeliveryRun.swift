// Messages with consecutive IDs that go to one consumer together.

package struct DeliveryRun: Sendable {
    /// Never empty.
    package private(set) var entries: [QueuedMessage]
    /// The credit that the run costs.
    private(set) var memoryBytes: Int
    private(set) var redeliveredCount: Int
    /// Set by the receiving `QueueHandle`; see `DeliveryReceipt`.
    var truncationCount: Int32 = 0

    init(_ entry: QueuedMessage) {
        entries = [entry]
        memoryBytes = entry.message.memoryBytes
        redeliveredCount = entry.isRedelivered ? 1 : 0
    }

    var count: Int { entries.count }
    var ids: Range<Int64> { entries[0].id..<entries[0].id + Int64(count) }
    /// The messages were sent to a browser, and are not acquired.
    var isCopy: Bool { entries[0].isCopy }
    var refs: MessageRefs { count == 1 ? MessageRefs(entries[0].ref) : MessageRefs(entries.map(\.ref)) }

    /// The same messages in runs of one.
    var singles: [DeliveryRun] {
        guard count > 1 else { return [self] }
        return entries.map { entry in
            var single = DeliveryRun(entry)
            single.truncationCount = truncationCount
            return single
        }
    }

    func isContinued(by entry: QueuedMessage) -> Bool { entry.id == ids.upperBound && entry.isCopy == isCopy }

    mutating func append(_ entry: QueuedMessage) {
        memoryBytes += entry.message.memoryBytes
        if entry.isRedelivered { redeliveredCount += 1 }
        entries.append(entry)
    }

    /// `consumer` is nil for a get.
    func receipt(for consumer: Int64?) -> DeliveryReceipt {
        DeliveryReceipt(ids: ids, consumer: consumer, truncationCount: truncationCount, isCopy: isCopy)
    }
}

/// Identifies delivered messages when they are settled.
struct DeliveryReceipt: Sendable {
    var ids: Range<Int64>
    /// Nil for a get, and after `Delivery.detachFromCanceledConsumer`.
    var consumer: Int64?
    /// The log truncations that the handle had seen at the delivery. After a later one, an ID may name another message.
    let truncationCount: Int32
    /// The messages went to a browser, so settling them only frees prefetch capacity.
    let isCopy: Bool
}
