// Messages in the management API: one is published, some are got, or many are moved to another queue.

import Basics
import Bytes
import Environment

extension ApiCall {
    /// A get ends with the message that reaches this weight, and so does a step of a move.
    private static let heldBytesMax = 4 << 20
    private static let gottenMax = 1000
    private static let movedPerStep = 500
    /// A move begins no further step after this time.
    private static let moveTime = Duration.seconds(4)

    /// A message that an errand holds.
    private struct Gotten {
        let isRedelivered: Bool
        let exchange: Name
        let key: Name
        let readyCount: Int
        let properties: Properties
        let body: [UInt8]

        init(_ reply: Errand.Reply) throws {
            var fields = reply.fields
            _ = try fields.integer(UInt64.self)
            (isRedelivered, exchange, key) = (try fields.bits()[0], try fields.name(), try fields.name())
            (readyCount, properties, body) = (Int(try fields.integer(UInt32.self)), try Properties(reply.properties), reply.body)
        }
    }

    private static func publication(_ exchange: Name, _ key: Name, _ properties: Properties, _ body: [UInt8]) -> Command {
        let content: Command.Content =
            body.count > CommandAssembler.bodyMax ? .tooLarge(UInt64(body.count)) : .message(properties, body: ByteSlice(body))
        return Errand.command(.publish(Publication(exchange: exchange, key: key, isMandatory: true, isImmediate: false)), content)
    }

    private static func acknowledgement(_ outcome: Acknowledgement.Outcome) -> Command {
        Errand.command(.acknowledge(Acknowledgement(tag: 0, isMultiple: true, outcome: outcome)))
    }

    /// `then` learns whether each message has had a queue, when all are stored.
    private func store(_ publications: [Command], in receiver: String, by errand: Errand, then: @escaping (Bool) throws -> Void)
        throws
    {
        if let alarm = host.alarm { throw ManagementProblem.unavailable("publishers wait: the broker is \(alarm)") }
        errand.explain = {
            $0.method == Errand.commitId
                ? AmqpError(.preconditionFailed, "\(receiver) is full, or cannot store messages now: \($0.explanation)") : $0
        }
        errand.run([Errand.command(.selectTransactions)] + publications + [Errand.command(.commit)]) { replies in
            try then(!replies.contains { $0.id == MethodId(60, 50) })
        }
    }

    func publish() throws {
        var payload = Array(try body.text("payload").utf8)
        switch try body.text("payload_encoding", else: "string") {
        case "string": break
        case "base64":
            guard let decoded = Base64.decode(payload) else { throw ManagementProblem.invalid("the payload is no Base64") }
            payload = decoded
        default: throw ManagementProblem.invalid("payload_encoding must be string or base64")
        }
        let publication = ApiCall.publication(
            try exchangeName(), try body.name("routing_key"), try Properties(object: body.object("properties")), payload)
        try store([publication], in: "a queue of the message", by: openErrand()) { self.respond(["routed": .bool($0)]) }
    }

    /// Gets at most `count` messages, and holds them.
    private func get(
        _ count: Int, by errand: Errand, _ found: [Gotten] = [], weight: Int = 0, then: @escaping ([Gotten]) throws -> Void
    ) throws {
        guard found.count < count, weight < ApiCall.heldBytesMax else { return try then(found) }
        errand.run([Errand.command(.get(names[1], needsAcknowledgement: true))]) { [self] replies in
            guard let reply = replies.first(where: { $0.id == MethodId(60, 71) }) else { return try then(found) }
            try get(
                count, by: errand, found + [Gotten(reply)], weight: weight + reply.body.count + reply.properties.count, then: then)
        }
    }

    func getMessages() throws {
        _ = try queue()
        let outcomes: [String: Acknowledgement.Outcome] = [
            "ack_requeue_true": .requeued, "reject_requeue_true": .requeued, "ack_requeue_false": .done,
            "reject_requeue_false": .rejected,
        ]
        guard let outcome = outcomes[try body.text("ackmode")] else {
            throw ManagementProblem.invalid("ackmode must be one of \(outcomes.keys.sorted().joined(separator: ", "))")
        }
        let (count, bytesMax) = (
            try body.number("count", else: 1, in: 0...Int.max), try body.number("truncate", else: .max, in: 0...Int.max)
        )
        let (isBinary, errand) = (
            try body.text("encoding", else: "auto") == "base64", try openErrand(isCarrier: caller.name.isEmpty)
        )
        try get(min(count, ApiCall.gottenMax), by: errand) { [self] messages in
            let rows = messages.map { message -> FieldTable in
                let shown = Array(message.body.prefix(bytesMax))
                let isText = !isBinary && String(validating: shown, as: UTF8.self) != nil
                return [
                    "payload_bytes": .long(message.body.count), "redelivered": .bool(message.isRedelivered),
                    "exchange": .text(message.exchange),
                    "routing_key": .text(message.key), "message_count": .long(message.readyCount),
                    "properties": .table(message.properties.object),
                    "payload": isText ? .text(shown) : .text(Base64.encode(shown)),
                    "payload_encoding": .text(isText ? "string" : "base64"),
                ]
            }
            errand.run([ApiCall.acknowledgement(outcome)]) { _ in self.respond(rows: rows) }
        }
    }

    /// A message leaves its queue only when the other has stored it. The response says how many were moved, and how many are left.
    func moveMessages() throws {
        let (source, destination) = (try queue(), try body.name("destination"))
        guard try virtualHost().queues[destination] != nil else {
            throw ManagementProblem.missing("no \(Title.queue(destination, in: names[0]))")
        }
        guard destination != source.name else {
            throw ManagementProblem.invalid("the destination is the queue itself; name another")
        }
        let count = try body.number("count", else: .max, in: 1...Int.max)
        try move(
            count, to: destination, by: openErrand(isCarrier: true), movedCount: 0, until: host.loop.now + ApiCall.moveTime)
    }

    /// A get finds nothing, too, while consumers hold as many messages as they may.
    private func finishMove(_ movedCount: Int, wanted: Int) throws {
        host.handle(of: try queue()).ask(.count) { [self] reply in
            let left = if case .answered(let answer) = reply { min(wanted, answer.readyCount) } else { 1 }
            attempt {
                guard movedCount > 0 || left == 0 else {
                    throw ManagementProblem.unavailable(
                        "the queue hands out no message now: try again when its consumers have acknowledged some")
                }
                respond(["moved": .long(movedCount), "remaining": .long(left)])
            }
        }
    }

    private func move(_ count: Int, to destination: Name, by errand: Errand, movedCount: Int, until end: Instant) throws {
        try get(min(count, ApiCall.movedPerStep), by: errand) { [self] messages in
            guard let last = messages.last else { return try finishMove(movedCount, wanted: count) }
            let publications = messages.map { message in
                var properties = message.properties
                // These would send it to other queues again, and count returns that the new queue has not seen.
                properties.headers = properties.headers?.without("CC", "BCC", "x-delivery-count")
                return ApiCall.publication("", destination, properties, message.body)
            }
            try store(publications, in: Title.queue(destination, in: names[0]), by: errand) { [self] isRouted in
                guard isRouted, host.table.host(names[0]).queues[destination] != nil else {
                    throw ManagementProblem.missing(
                        "\(Title.queue(destination, in: names[0])) was deleted after \(movedCount) messages")
                }
                errand.run([ApiCall.acknowledgement(.done), Errand.command(.commit)]) { [self] _ in
                    let (moved, left) = (movedCount + messages.count, min(count - messages.count, last.readyCount))
                    guard left > 0, host.loop.now < end else { return respond(["moved": .long(moved), "remaining": .long(left)]) }
                    try move(left, to: destination, by: errand, movedCount: moved, until: end)
                }
            }
        }
    }
}

extension Properties {
    private static let names: [Name] = [
        "content_type", "content_encoding", "headers", "delivery_mode", "priority", "correlation_id", "reply_to", "expiration",
        "message_id",
        "timestamp", "type", "user_id", "app_id", "cluster_id",
    ]
    /// The bytes of those that are numbers.
    private static let widths: [Key: Int] = [.deliveryMode: 1, .priority: 1, .timestamp: 8]
    /// With the longest names they fit into a frame.
    private static let headersMax = 100_000

    fileprivate init(object: FieldTable) throws {
        self.init()
        for (key, name) in zip(Key.allCases, Properties.names) where object[name] ?? .void != .void {
            if key == .headers {
                headers = try object.object(name)
            } else if let width = Properties.widths[key] {
                let number = try object.number(name, else: nil, in: 0...(width == 1 ? 255 : Int.max))
                self[key] = Name((0..<width).reversed().map { UInt8(truncatingIfNeeded: number >> ($0 * 8)) })
            } else {
                self[key] = try object[name]?.number.map { Name("\($0)".utf8) } ?? object.name(name)
            }
        }
        guard encoded.count <= Properties.headersMax else {
            throw ManagementProblem.invalid("headers may have \(Properties.headersMax) bytes")
        }
    }

    fileprivate var object: FieldTable {
        FieldTable(
            zip(Key.allCases, Properties.names).compactMap { key, name in
                let value: FieldValue? =
                    key == .headers
                    ? headers.map(FieldValue.table)
                    : self[key].map { Properties.widths[key] == nil ? .text($0) : .long($0.bytes.reduce(0) { $0 << 8 | Int($1) }) }
                return value.map { FieldTable.Field(name: name, value: $0) }
            })
    }
}
