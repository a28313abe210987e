// Management API handlers that publish, get and move messages. They use a channel with the caller's permissions.
// If a request fails, the channel closes and requeues its unacked messages.

import AmqpEncoding
import Basics
import Bytes
import Environment
import MetadataService
import QueueEngine

extension ApiCall {
    /// A get, or one batch of a move, stops once it has fetched this many bytes.
    private static let maxFetchBytes = 4 << 20
    private static let maxFetchCount = 1000
    private static let moveBatchSize = 500
    /// A move starts no new batch after this time.
    private static let moveTimeLimit = Duration.seconds(4)

    /// Short, because a get removes messages even if its client has given up waiting.
    private static let fetchMemoryTimeout = Duration.seconds(5)

    /// Message sizes are unknown before a get, so this covers the usual maximum with its JSON. A small node reserves
    /// two thirds of its management share, and thus runs one get at a time beside other requests.
    private var fetchMemoryBytes: Int { min(64 << 20, engine.node.memory.limit(of: .management) / 3 * 2) }

    /// An unacked message on the request's channel.
    private struct FetchedMessage {
        let isRedelivered: Bool
        let exchange: ShortString
        let key: ShortString
        let readyCount: Int
        let properties: Properties
        let body: ByteSlice
    }

    private static func publication(_ exchange: ShortString, key: ShortString, properties: Properties, body: ByteSlice)
        throws(QueueError) -> QueueOperation
    {
        let message = try Message(exchange: exchange, keys: [key], properties: properties, body: body)
        return .publish(Publication(exchange: exchange, key: key, isMandatory: true), [message])
    }

    /// Publishes in a transaction. After the commit, reports whether every message was routed. `receiver` names the
    /// destination in errors.
    private func store(
        _ publications: [QueueOperation], in receiver: String, by channel: CallbackChannel,
        completion: @escaping (Bool) throws -> Void
    )
        throws
    {
        if let alarm = engine.alarms.current {
            throw ManagementError.unavailable("publishers are blocked: the broker is \(alarm)")
        }
        var isRouted = true
        channel.onEvent = { if case .returned = $0 { isRouted = false } }
        commit([.selectTransactions] + publications, to: receiver, by: channel) { try completion(isRouted) }
    }

    private func commit(
        _ operations: [QueueOperation], to receiver: String, by channel: CallbackChannel,
        next: @escaping () throws -> Void
    ) {
        channel.call(operations + [.commit]) { [self] error in
            attempt {
                guard let error else { return try next() }
                guard error.kind == .commitFailed else { throw error }
                throw ManagementError.badRequest(
                    "\(receiver) is full or currently cannot store messages: \(error.explanation)")
            }
        }
    }

    func publish() throws {
        var payload = Array(try body.text("payload").utf8)
        switch try body.text("payload_encoding", else: "string") {
        case "string": break
        case "base64":
            guard let decoded = Base64.decode(payload) else {
                throw ManagementError.badRequest("the payload is not valid Base64")
            }
            payload = decoded
        default: throw ManagementError.badRequest("payload_encoding must be string or base64")
        }
        let publication = try ApiCall.publication(
            try exchangeName(), key: try body.shortString("routing_key"),
            properties: try Properties(object: body.object("properties")), body: ByteSlice(payload))
        try store([publication], in: "a destination queue", by: openChannel()) {
            self.respond(["routed": .bool($0)])
        }
    }

    /// Gets up to `count` messages and leaves them unacked.
    private func get(
        _ count: Int, by channel: CallbackChannel, found: [FetchedMessage] = [], byteCount: Int = 0,
        completion: @escaping ([FetchedMessage]) throws -> Void
    ) throws {
        guard found.count < count, byteCount < ApiCall.maxFetchBytes else { return try completion(found) }
        run(.get(pathParameters[1], needsAcknowledgement: true), on: channel) { [self] response in
            guard case .fetched(let entry, let properties, _, let readyCount) = response else {
                return try completion(found)
            }
            // Copy a small body, which would otherwise keep its whole record batch in memory.
            let stored = entry.message.body
            let body = stored.count < stored.memory.capacity / 2 ? stored.copied() : stored
            let message = FetchedMessage(
                isRedelivered: entry.isRedelivered, exchange: entry.message.exchange, key: entry.message.routingKey,
                readyCount: readyCount, properties: properties, body: body)
            let messageBytes = body.count + max(properties.encoded.count, message.properties.headers?.memoryBytes ?? 0)
            try get(
                count, by: channel, found: found + [message], byteCount: byteCount + messageBytes,
                completion: completion)
        }
    }

    /// For a Kafka-protocol caller such as the CLI, whose name is empty, a requeue does not count as a delivery.
    func getMessages() throws {
        _ = try queue()
        let outcomes: [String: Disposition] = [
            "ack_requeue_true": .requeued, "reject_requeue_true": .requeued, "ack_requeue_false": .acknowledged,
            "reject_requeue_false": .rejected,
        ]
        guard let outcome = outcomes[try body.text("ackmode")] else {
            throw ManagementError.badRequest("ackmode must be one of \(outcomes.keys.sorted().joined(separator: ", "))")
        }
        let count = try body.number("count", else: 1, in: 0...Int.max)
        let maxBytes = try body.number("truncate", else: .max, in: 0...Int.max)
        let isBinary = try body.text("encoding", else: "auto") == "base64"
        reserve(fetchMemoryBytes, timeout: ApiCall.fetchMemoryTimeout) { [self] in
            let channel = try openChannel(requeuesAsUndelivered: caller.name.isEmpty)
            try get(min(count, ApiCall.maxFetchCount), by: channel) { [self] messages in
                try use(messages.reduce(0) { $0 + $1.body.count })
                runOnPool({ ApiCall.encode(messages, maxBytes: maxBytes, allowsText: !isBinary) }) { [self] json in
                    try use(json.byteCount)
                    channel.send(.acknowledge(Acknowledgement(.all, as: outcome)))
                    run(.ping, on: channel) { _ in self.respond(Outcome(json: json)) }
                }
            }
        }
    }

    private static func encode(_ messages: [FetchedMessage], maxBytes: Int, allowsText: Bool) -> JsonChunks {
        var json = JsonChunks()
        json.append(raw: "[")
        for (index, message) in messages.enumerated() {
            if index > 0 { json.append(raw: ",") }
            json.openObject([
                "payload_bytes": .long(message.body.count), "redelivered": .bool(message.isRedelivered),
                "exchange": .text(message.exchange), "routing_key": .text(message.key),
                "message_count": .long(message.readyCount), "properties": .table(message.properties.object),
            ])
            json.append(payload: message.body.prefix(maxBytes), allowsText: allowsText)
            json.append(raw: "}")
        }
        json.append(raw: "]")
        return json
    }

    /// Acknowledges each message only after the destination has stored it. Responds with the moved and remaining
    /// counts.
    func moveMessages() throws {
        let source = try queue()
        let destination = try body.shortString("destination")
        guard try virtualHost().queues[destination] != nil else {
            throw ManagementError.notFound("no \(ResourceTitle.queue(destination, in: pathParameters[0]))")
        }
        guard destination != source.name else {
            throw ManagementError.badRequest("the destination must differ from the source queue")
        }
        let count = try body.number("count", else: .max, in: 1...Int.max)
        reserve(fetchMemoryBytes, timeout: ApiCall.fetchMemoryTimeout) { [self] in
            try move(
                count, to: destination, by: openChannel(requeuesAsUndelivered: true), movedCount: 0,
                until: engine.loop.now + ApiCall.moveTimeLimit)
        }
    }

    /// Checks the ready count, because a get also returns nothing while the queue is at its unacked limit. Assumes that
    /// one message remains if the count is unavailable.
    private func finishMove(_ movedCount: Int, requestedCount: Int) throws {
        engine.proxy(of: try queue()).sendRequest(.count) { [self] reply in
            let remaining =
                if case .responded(let response) = reply { min(requestedCount, response.readyCount) } else { 1 }
            attempt {
                guard movedCount > 0 || remaining == 0 else {
                    throw ManagementError.unavailable(
                        """
                        the queue cannot deliver messages right now: try again after its consumers have \
                        acknowledged some
                        """)
                }
                respond(["moved": .long(movedCount), "remaining": .long(remaining)])
            }
        }
    }

    private func move(
        _ count: Int, to destination: ShortString, by channel: CallbackChannel, movedCount: Int, until deadline: Instant
    ) throws {
        try get(min(count, ApiCall.moveBatchSize), by: channel) { [self] messages in
            guard let last = messages.last else { return try finishMove(movedCount, requestedCount: count) }
            let publications = try messages.map { message in
                var properties = message.properties
                // These headers would route the message to other queues again, or carry over the old queue's delivery
                // count.
                properties.headers = properties.headers?.without("CC", "BCC", "x-delivery-count")
                return try ApiCall.publication("", key: destination, properties: properties, body: message.body)
            }
            let receiver = ResourceTitle.queue(destination, in: pathParameters[0])
            try store(publications, in: receiver, by: channel) { [self] isRouted in
                guard isRouted, engine.table.host(pathParameters[0]).queues[destination] != nil else {
                    throw ManagementError.notFound("\(receiver) was deleted after \(movedCount) messages were moved")
                }
                commit([.acknowledge(Acknowledgement(.all, as: .acknowledged))], to: receiver, by: channel) { [self] in
                    let moved = movedCount + messages.count
                    let remaining = min(count - messages.count, last.readyCount)
                    guard remaining > 0, engine.loop.now < deadline else {
                        return respond(["moved": .long(moved), "remaining": .long(remaining)])
                    }
                    try move(remaining, to: destination, by: channel, movedCount: moved, until: deadline)
                }
            }
        }
    }
}

extension Properties {
    /// Byte widths of the numeric properties.
    private static let widths: [Key: Int] = [.deliveryMode: 1, .priority: 1, .timestamp: 8]
    /// Keeps the properties within one frame, even with the longest names.
    private static let maxHeaderBytes = 100_000

    fileprivate init(object: FieldTable) throws {
        self.init()
        for key in Key.allCases {
            let name = ShortString(key.name.utf8)
            guard object[name] ?? .void != .void else { continue }
            if key == .headers {
                headers = try object.object(name)
            } else if let width = Properties.widths[key] {
                let number = try object.number(name, else: nil, in: 0...(width == 1 ? 255 : Int.max))
                self[key] = ShortString((0..<width).reversed().map { UInt8(truncatingIfNeeded: number >> ($0 * 8)) })
            } else {
                self[key] = try object[name]?.number.map { ShortString("\($0)".utf8) } ?? object.shortString(name)
            }
        }
        guard encoded.count <= Properties.maxHeaderBytes else {
            throw ManagementError.badRequest("headers must not exceed \(Properties.maxHeaderBytes) bytes")
        }
    }

    fileprivate var object: FieldTable {
        FieldTable(
            Key.allCases.compactMap { key in
                let value: FieldValue? =
                    key == .headers
                    ? headers.map(FieldValue.table)
                    : self[key].map {
                        Properties.widths[key] == nil ? .text($0) : .long($0.bytes.reduce(0) { $0 << 8 | Int($1) })
                    }
                return value.map { FieldTable.Field(name: ShortString(key.name.utf8), value: $0) }
            })
    }
}
