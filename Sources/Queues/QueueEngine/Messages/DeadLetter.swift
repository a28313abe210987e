// Builds the message that is sent to a dead-letter exchange. Its `x-death` header records each queue and reason, most
// recent first. An `x-death` header that a client published (`.republished`) is discarded.

package import AmqpEncoding
package import Basics

package struct DeadLetter {
    package enum Reason: String {
        case rejected
        case expired
        case maxLength = "maxlen"
        case deliveryLimit = "delivery_limit"
    }

    let original: Message
    let queue: ShortString
    let reason: Reason
    let exchange: ShortString
    /// The dead-letter routing key, or nil to keep the original keys.
    let key: ShortString?

    package init(original: Message, queue: ShortString, reason: Reason, exchange: ShortString, key: ShortString?) {
        self.original = original
        self.queue = queue
        self.reason = reason
        self.exchange = exchange
        self.key = key
    }

    /// Builds the message to route. Returns nil if its headers would be nested too deeply.
    package func message(at time: Timestamp) -> Message? {
        var properties = original.properties
        var headers = properties.headers ?? [:]
        var deaths = original.source == .republished ? [] : DeadLetter.deaths(headers)
        let isFirst = deaths.isEmpty
        var death: FieldTable = [
            "count": .long(0), "reason": .text(reason.rawValue), "queue": .text(queue.bytes),
            "time": .time(seconds: time.milliseconds / 1000), "exchange": .text(original.exchange.bytes),
            "routing-keys": .array(original.keys.map { .text($0.bytes) }),
        ]
        death["original-expiration"] = properties[.expiration].map { .text($0.bytes) }
        if let index = deaths.firstIndex(where: { $0["queue"] == death["queue"] && $0["reason"] == death["reason"] }) {
            death = deaths.remove(at: index)
        }
        death["count"] = .long(min(death["count"]?.number ?? 0, .max - 1) + 1)
        headers["x-death"] = .array(([death] + deaths).map { .table($0) })
        for (part, value) in [
            ("queue", queue.bytes), ("reason", Array(reason.rawValue.utf8)), ("exchange", original.exchange.bytes),
        ] {
            if isFirst { headers[ShortString("x-first-death-\(part)".utf8)] = .text(value) }
            headers[ShortString("x-last-death-\(part)".utf8)] = .text(value)
        }
        properties.headers = headers
        properties[.expiration] = nil
        return try? Message(
            exchange: exchange, keys: key.map { [$0] } ?? original.keys, properties: properties, body: original.body)
    }

    /// Detects a dead-letter cycle: the message was dead-lettered from `queue` before, and no client has rejected it
    /// since.
    static func wouldCycle(_ headers: FieldTable, to queue: ShortString) -> Bool {
        for death in deaths(headers) {
            if death["reason"] == .text(Reason.rejected.rawValue) { return false }
            if death["queue"] == .text(queue.bytes) { return true }
        }
        return false
    }

    private static func deaths(_ headers: FieldTable) -> [FieldTable] {
        guard case .array(let values) = headers["x-death"] else { return [] }
        return values.compactMap { if case .table(let table) = $0 { table } else { nil } }
    }
}

extension Message {
    /// Whether the broker has published this message to a dead-letter exchange.
    package var isDeadLetter: Bool { source == .amqp && properties.header("x-death") != nil }
}
