// A message that a queue has given up, on its way to the dead letter exchange. Its header `x-death` says where and why, the last death first.

import Basics

struct DeadLetter {
    enum Reason: String {
        case rejected
        case expired
        case length = "maxlen"
        case returns = "delivery_limit"
    }

    let former: Message
    let queue: Name
    let reason: Reason
    let exchange: Name
    /// Nil for the keys that the message had.
    let key: Name?

    /// The message to route, with its properties; nil if its headers have become so deep that they cannot be read.
    func message(at time: Timestamp) -> (Message, Properties)? {
        guard var properties = try? Properties(former.properties) else { return nil }
        var headers = properties.headers ?? [:]
        var deaths = former.source == .republished ? [] : DeadLetter.deaths(headers)
        let isFirst = deaths.isEmpty
        var death: FieldTable = [
            "count": .long(0), "reason": .text(reason.rawValue), "queue": .text(queue.bytes),
            "time": .time(seconds: time.milliseconds / 1000), "exchange": .text(former.exchange.bytes),
            "routing-keys": .array(former.keys.map { .text($0.bytes) }),
        ]
        death["original-expiration"] = properties[.expiration].map { .text($0.bytes) }
        if let index = deaths.firstIndex(where: { $0["queue"] == death["queue"] && $0["reason"] == death["reason"] }) {
            death = deaths.remove(at: index)
        }
        death["count"] = .long(min(death["count"]?.number ?? 0, .max - 1) + 1)
        headers["x-death"] = .array(([death] + deaths).map { .table($0) })
        for (part, value) in [("queue", queue.bytes), ("reason", Array(reason.rawValue.utf8)), ("exchange", former.exchange.bytes)]
        {
            if isFirst { headers[Name("x-first-death-\(part)".utf8)] = .text(value) }
            headers[Name("x-last-death-\(part)".utf8)] = .text(value)
        }
        (properties.headers, properties[.expiration]) = (headers, nil)
        return (Message(exchange: exchange, keys: key.map { [$0] } ?? former.keys, properties, body: former.body), properties)
    }

    /// Whether a letter would come to a queue where it has died before, and no client has rejected it since.
    static func wouldCircle(_ headers: FieldTable, to queue: Name) -> Bool {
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
