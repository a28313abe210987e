// A consumer on the broker that its client is connected to, and the parsing of its arguments.

import AmqpEncoding
import Basics
import ClusterImage
import MetadataService
import Selectors

package final class Consumer {
    /// The estimated memory use of one consumer.
    static let memoryBytes = 512
    private static let streamArguments: [ShortString] = [
        "x-stream-offset", "x-stream-filter", "x-stream-match-unfiltered",
    ]

    let tag: ShortString
    let channel: SessionChannel
    let proxy: QueueProxy
    let needsAcknowledgements: Bool
    /// A summary of the arguments, for the management API.
    let arguments: FieldTable
    var options: ConsumerOptions
    /// The limit for this consumer alone. `options` has the effective one.
    private(set) var ownPrefetch: Prefetch
    /// The `x-stream-filter-value` values that the consumer receives. Empty means all messages.
    private var filter: [FieldValue] = []
    private var matchesUnfiltered = false
    /// The leader has sent this browser its last message.
    private(set) var hasBrowsedAll = false

    init(_ subscription: Subscription, tag: ShortString, channel: SessionChannel, queue: QueueDefinition)
        throws(QueueError)
    {
        let arguments = subscription.arguments
        let kind = queue.declared.kind
        self.tag = tag
        self.channel = channel
        proxy = channel.engine.proxy(of: queue)
        self.arguments = FieldTable(Array(arguments.summary.fields.prefix(4)))
        needsAcknowledgements = subscription.needsAcknowledgements
        ownPrefetch = channel.prefetch.each
        let validator = QueueArguments(arguments, of: queue.declaration)
        try validator.rejectUnsupported(kind == .stream ? ["x-priority"] : Consumer.streamArguments, for: kind)
        options = ConsumerOptions(
            id: channel.engine.nextSerial(), client: channel.client.id, prefetch: .unlimited,
            priority: try validator.number("x-priority", in: .min ... .max) ?? 0,
            isExclusive: subscription.isExclusive && kind == .classic && arguments["x-browse"]?.isTrue != true)
        options.prefetch = effectivePrefetch
        try applySelection(arguments, validator: validator, kind: kind)
        guard kind != .stream || ownPrefetch.number > 0 else {
            throw QueueError(
                .preconditionFailed, explanation: "consumer prefetch count is not set for stream \(queue.title)")
        }
        guard kind == .classic || channel.prefetch.shared == .unlimited else {
            throw QueueError(.unsupported, explanation: "\(queue.title) does not support global qos")
        }
        guard kind == .stream else { return }
        guard needsAcknowledgements else {
            throw QueueError(
                .unsupported, explanation: "automatic acknowledgement not supported by stream \(queue.title)")
        }
        guard let start = Consumer.start(arguments["x-stream-offset"], now: channel.engine.node.wallClock) else {
            throw validator.invalid(
                "x-stream-offset",
                reason: "expected first, last, next, an offset, a timestamp, or a duration such as 1h")
        }
        options.start = start
        if case .array(let values) = arguments["x-stream-filter"] {
            filter = values
        } else {
            filter = [arguments["x-stream-filter"]].compactMap(\.self)
        }
        matchesUnfiltered = arguments["x-stream-match-unfiltered"]?.isTrue ?? false
    }

    /// Parses the arguments that decide which messages the consumer receives.
    private func applySelection(_ arguments: FieldTable, validator: QueueArguments, kind: QueueSettings.Kind)
        throws(QueueError)
    {
        let flags: [ShortString] = ["x-browse", "x-message-groups", "x-exclusive-standby"]
        for name in flags { try validator.requireBool(name) }
        var used = flags.filter { arguments[$0]?.isTrue ?? false }
        // Each consumer of a stream receives all messages, so its message groups are always complete and in order.
        if kind == .stream { try validator.rejectUnsupported(used.filter { $0 != "x-message-groups" }, for: kind) }
        options.isBrowser = used.contains("x-browse")
        options.usesGroups = used.contains("x-message-groups") && !options.isBrowser
        options.isStandby = used.contains("x-exclusive-standby") && !options.isBrowser
        if let value = arguments["x-selector"] {
            guard let text = value.string else {
                throw validator.invalid(
                    "x-selector", reason: "{unacceptable_type,\(value.typeName)}; expected a string")
            }
            do throws(SelectorError) {
                let selector = try Selector(text)
                if !selector.isEmpty { options.selector = selector }
            } catch {
                throw validator.invalid("x-selector", reason: error.description)
            }
            if options.selector != nil { used.insert("x-selector", at: 0) }
        }
        if let name = used.first, let blockers = channel.engine.node.blockedFeatures[.amqpSelectors] {
            throw QueueError(
                .preconditionFailed,
                explanation: "\(name) cannot be used until \(blockers.enablingCondition): some nodes would ignore it")
        }
    }

    /// Parses `x-stream-offset`, or returns nil if it is invalid. Type code `T` is an AMQP timestamp in seconds.
    private static func start(_ value: FieldValue?, now: Timestamp) -> StreamStart? {
        switch value {
        case nil: .next
        case .text where value?.string == "next": .next
        case .text where value?.string == "first": .offset(0)
        case .text where value?.string == "last": .last
        case .integer(let offset, _): .offset(offset)
        case .opaque(let bytes, UInt8(ascii: "T")):
            .time(Timestamp(milliseconds: Int64(min(bytes.reduce(UInt64(0)) { $0 << 8 | UInt64($1) }, 1 << 40)) * 1000))
        default:
            value?.shortString.flatMap(QueueSettings.parseMaxAge).map {
                .time(Timestamp(milliseconds: now.milliseconds - Int64($0)))
            }
        }
    }

    /// The estimated memory use, including the selector.
    var memoryBytes: Int { Consumer.memoryBytes + (options.selector?.memoryEstimate ?? 0) }

    /// Cancels a browser that has received all its messages, once the channel has passed them on.
    func endBrowse() {
        hasBrowsedAll = true
        if !channel.parkedDeliveries.contains(where: { $0.consumer === self }) { channel.handleQueueDeleted(self) }
    }

    var isStreamConsumer: Bool { proxy.queue.declared.kind == .stream }

    /// An auto-ack consumer has no limit of its own, but waits while the channel's limit is reached, so that limit also
    /// bounds its parked deliveries.
    private var effectivePrefetch: Prefetch {
        let own = needsAcknowledgements || ownPrefetch == .paused ? ownPrefetch : .unlimited
        return own.maxUnacked <= channel.prefetch.shared.maxUnacked ? own : channel.prefetch.shared
    }

    /// Sends the leader the prefetch that results from the consumer's and the channel's limits.
    func updatePrefetch(own: Prefetch) {
        ownPrefetch = own
        options.prefetch = effectivePrefetch
        proxy.setPrefetch(options.prefetch, of: options.id)
    }

    var hasFilter: Bool { !filter.isEmpty }

    func matchesFilter(_ message: Message) -> Bool {
        guard hasFilter else { return true }
        return message.properties.header("x-stream-filter-value").map(filter.contains)
            ?? matchesUnfiltered
    }
}
