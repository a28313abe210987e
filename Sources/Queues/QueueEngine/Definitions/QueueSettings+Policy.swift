// Presents a queue's effective settings to its share partition, which serves Kafka clients, and to operators.

package import AmqpEncoding
import Configuration
import Partitions
import ShareGroups

extension QueueSettings {
    /// The raw values appear in the management API.
    enum Source: String {
        case argument, policy, `default`
        case topic = "topic setting"
        case group = "group setting"
    }

    /// Where each value comes from, if it is set.
    struct Sources {
        var deliveryLimit = Source.default
        var overflow = Source.default
        var timeToLive = Source.argument
        var maxLength = Source.argument
        var maxBytes = Source.argument
        var deadLetterExchange = Source.argument
        var singleActiveConsumer = Source.argument
    }

    /// `Int.max` is unlimited. Nil if nothing sets a limit: Kafka consumers then have the share-group default, and AMQP
    /// consumers none.
    private var maxDeliveries: Int? {
        kind == .quorum || sources.deliveryLimit != .default ? min(deliveryLimit, .max - 1) + 1 : nil
    }

    var sharePolicy: QueuePolicy {
        var policy = QueuePolicy()
        policy.queueTtl = timeToLive.map(Int64.init)
        policy.arrivalTtl = policyTimeToLive.map(Int64.init)
        policy.priorities = priorities
        policy.hasSingleActiveConsumer = hasSingleActiveConsumer
        if sources.deliveryLimit != .group { policy.maxDeliveries = maxDeliveries }
        policy.hasDeadLetterExchange = deadLetterExchange != nil
        if rejectsWhenFull { policy.publishLimits = .init(records: maxLength, bytes: maxBytes) }
        return policy
    }

    /// The effective values, each with its source.
    package var report: FieldTable {
        var report: FieldTable = [:]
        func add(_ name: ShortString, _ value: FieldValue?, from source: Source) {
            report[name] = value.map { .table(["value": $0, "source": .text(source.rawValue)]) }
        }
        func addLimit(_ name: ShortString, _ value: Int, from source: Source, topicValue: Int?) {
            let limit = min(value, topicValue ?? .max)
            add(name, limit < .max ? .long(limit) : nil, from: limit < value ? .topic : source)
        }
        guard kind != .stream else { return report }
        add("max_deliveries", maxDeliveries.map { .long($0 == .max ? -1 : $0) }, from: sources.deliveryLimit)
        add("retry_delays", retryDelays.map { .text($0) }, from: .group)
        add(
            "message_ttl", (policyTimeToLive ?? timeToLive).map { .long($0) },
            from: policyTimeToLive == nil ? sources.timeToLive : .policy)
        addLimit("max_length", maxLength, from: sources.maxLength, topicValue: topic.maxRecords)
        addLimit("max_length_bytes", maxBytes, from: sources.maxBytes, topicValue: topic.maxBytes)
        if maxLength < .max || maxBytes < .max {
            add("overflow", .text(overflow.rawValue), from: sources.overflow)
        } else if topic.hasLimit {
            let mode: Overflow = topic.rejectsOnOverflow ? .reject : .dropHead
            add("overflow", .text(mode.rawValue), from: topic.rejectsOnOverflow ? .topic : .default)
        }
        add("dead_letter_exchange", deadLetterExchange.map { .text($0.bytes) }, from: sources.deadLetterExchange)
        if deadLetterExchange == nil { add("dead_letter_topic", deadLetterTopic.map { .text($0) }, from: .group) }
        return report
    }
}
