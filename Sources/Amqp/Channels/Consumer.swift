// A consumer at the broker of its client, and what its arguments ask of a stream.

import Basics
import Metadata

final class Consumer {
    static let weight = 512
    private static let streamArguments: [Name] = ["x-stream-offset", "x-stream-filter", "x-stream-match-unfiltered"]

    let tag: Name
    let channel: AmqpChannel
    let handle: QueueHandle
    let needsAcknowledgements: Bool
    /// What the management API shows of them.
    let arguments: FieldTable
    /// As the next leader shall know it.
    var terms: ConsumerTerms
    /// Deliveries that it may hold, whatever its channel may; 0 for any number.
    var ownPrefetch: Int
    /// The values of `x-stream-filter-value` that it gets; empty for all messages.
    private var filter: [FieldValue] = []
    private var takesUnfiltered = false

    init(_ subscription: Subscription, tag: Name, _ channel: AmqpChannel, _ queue: QueueDefinition) throws(AmqpError) {
        let (arguments, kind) = (subscription.arguments, queue.declared.kind)
        (self.tag, self.channel, handle) = (tag, channel, channel.host.handle(of: queue))
        self.arguments = FieldTable(Array(arguments.summary.fields.prefix(4)))
        (needsAcknowledgements, ownPrefetch) = (subscription.needsAcknowledgements, channel.prefetch.each)
        let given = QueueArguments(arguments, of: queue.declaration)
        try given.refuse(kind == .stream ? ["x-priority"] : Consumer.streamArguments, for: kind)
        terms = ConsumerTerms(
            id: channel.host.nextSerial(), client: channel.client.id, prefetch: 0,
            priority: try given.number("x-priority", in: .min ... .max) ?? 0,
            isExclusive: subscription.isExclusive && kind == .classic)
        applyPrefetch()
        guard kind != .stream || ownPrefetch > 0 else {
            throw AmqpError(.preconditionFailed, "consumer prefetch count is not set for stream \(queue.title)")
        }
        guard kind == .classic || channel.prefetch.all == 0 else {
            throw AmqpError(.notImplemented, "\(queue.title) does not support global qos")
        }
        guard kind == .stream else { return }
        guard needsAcknowledgements else {
            throw AmqpError(.notImplemented, "automatic acknowledgement not supported by stream \(queue.title)")
        }
        guard let start = Consumer.start(arguments["x-stream-offset"], now: channel.host.node.wallClock) else {
            throw given.invalid("x-stream-offset", "expected first, last, next, an offset, a timestamp, or a time such as 1h")
        }
        terms.start = start
        if case .array(let values) = arguments["x-stream-filter"] {
            filter = values
        } else {
            filter = [arguments["x-stream-filter"]].compactMap(\.self)
        }
        takesUnfiltered = arguments["x-stream-match-unfiltered"]?.isTrue ?? false
    }

    private static func start(_ value: FieldValue?, now: Timestamp) -> StreamStart? {
        switch value {
        case nil: .next
        case .text where value?.string == "next": .next
        case .text where value?.string == "first": .offset(0)
        case .text where value?.string == "last": .last
        case .integer(let offset, _): .offset(offset)
        case .opaque(let bytes, UInt8(ascii: "T")):
            .time(Timestamp(milliseconds: Int64(min(bytes.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }, 1 << 40)) * 1000))
        default: value?.name.flatMap(QueueSettings.age).map { .time(Timestamp(milliseconds: now.milliseconds - Int64($0))) }
        }
    }

    var isOfStream: Bool { handle.queue.declared.kind == .stream }

    /// Follows the limit of its channel.
    func applyPrefetch() {
        terms.prefetch = needsAcknowledgements ? [ownPrefetch, channel.prefetch.all].filter { $0 > 0 }.min() ?? 0 : 0
    }

    func wants(_ message: Message) -> Bool {
        guard !filter.isEmpty else { return true }
        return (try? Properties(message.properties))?.headers?["x-stream-filter-value"].map(filter.contains) ?? takesUnfiltered
    }
}

/// A message that a channel holds.
struct Delivery {
    let tag: UInt64
    /// Its id in its queue.
    let id: Int64
    let handle: QueueHandle
    /// The id of its consumer; 0 after a basic.get.
    let consumer: Int64
    let time: Instant
}
