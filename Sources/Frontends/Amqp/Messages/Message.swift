// An AMQP message and its encoding as a Kafka record. The record's value is the body and its key is the routing key.
// The `amqp` header holds the rest:
//
//     exchange (short string) | number of keys (1) | keys (short strings) | flags and properties, as in a content header
//
// Two headers are optional. `amqp-ttl` is the policy's `message-ttl` at arrival, in decimal. The empty
// `amqp-republished` marks a message that a client published with an `x-death` header.
//
// A record without the `amqp` header comes from a Kafka client. It becomes a persistent message with string headers.

package import Basics
package import Bytes
import Configuration
import Records

package final class Message: Sendable {
    enum Source {
        case amqp
        /// Published by a client with an `x-death` header, which is reset if the message is dead-lettered again.
        case republished
        case kafka
    }

    /// The longest TTL: ten years.
    static let maxTtlMilliseconds = 315_360_000_000
    private static let headerName = "amqp"
    private static let ttlHeader = "amqp-ttl"
    private static let republishedHeader = "amqp-republished"
    /// A Kafka record's headers must fit in one frame. Those beyond this size are omitted.
    private static let maxKafkaHeaderBytes = 100_000
    /// Headers that the broker adds or rewrites after a message is published.
    private static let brokerHeaderPrefixes = [
        "x-death", "x-first-death-", "x-last-death-", "x-delay",
    ]

    /// The exchange that the message was published to.
    let exchange: ShortString
    /// The routing key, followed by the CC keys. BCC keys are not kept. Never empty.
    let keys: [ShortString]
    /// The properties in wire format.
    let properties: ByteSlice
    package let body: ByteSlice
    let priority: Int?
    /// The TTL in milliseconds, measured from the message's arrival in a queue.
    let timeToLive: Int?
    let source: Source
    /// Approximate memory use, and an upper bound on the size in a batch.
    let memoryBytes: Int

    init(
        exchange: ShortString, keys: [ShortString], properties: Properties, body: ByteSlice,
        from source: Source = .amqp, timeToLive: Int? = nil
    ) {
        self.exchange = exchange
        self.keys = keys
        self.properties = properties.encoded
        self.body = body
        priority = properties.priority
        self.source = source
        memoryBytes = keys.reduce(512 + self.properties.count + body.count) { $0 + 48 + 2 * $1.bytes.count }
        let expiration = properties[.expiration].flatMap { Int($0.description) }
        // Clamp, because a Kafka producer can write any value.
        self.timeToLive = (timeToLive ?? expiration).map {
            max(0, min($0, expiration ?? .max, Message.maxTtlMilliseconds))
        }
    }

    /// Returns nil if `envelope` is malformed.
    convenience init?(envelope: ByteSlice, body: ByteSlice, from source: Source = .amqp, timeToLive: Int? = nil) {
        var reader = FieldReader(envelope)
        guard let exchange = try? reader.shortString(), let count = try? reader.integer(UInt8.self), count > 0,
            let keys = try? (0..<count).map({ _ in try reader.shortString() }),
            let properties = try? Properties(reader.rest)
        else { return nil }
        self.init(
            exchange: exchange, keys: keys, properties: properties, body: body, from: source, timeToLive: timeToLive)
    }

    /// The value of the record's `amqp` header.
    private static func envelope(of record: Record) -> ByteSlice? {
        var reader = ByteReader(record.headerBytes)
        for _ in 0..<record.headerCount {
            guard let name = try? reader.readSlice(Int(reader.readVarint("name")), field: "name"),
                let count = try? reader.readVarint("value"),
                let value = try? reader.readSlice(Int(max(0, count)), field: "value")
            else { return nil }
            if name.isText(headerName) { return value }
        }
        return nil
    }

    /// Reads a record's priority without decoding the whole message.
    static func priority(of record: Record) -> Int? {
        var reader = FieldReader(envelope(of: record) ?? .empty)
        do throws(AmqpError) {
            guard !reader.isAtEnd else { return nil }
            try reader.skipShortString()
            for _ in 0..<(try reader.integer(UInt8.self)) { try reader.skipShortString() }
            return try Properties.priority(&reader)
        } catch {
            return nil
        }
    }

    /// Whether an AMQP client could have sent these properties in one content header. Kafka producers have no
    /// frames to limit them. The broker's own additions are not counted, so that dead-lettering never costs
    /// a message its publisher's headers.
    private static func canBePublished(properties encoded: ByteSlice) -> Bool {
        let limit = Handshake.maxFrameSize - Frame.contentHeaderPrefixBytes
        guard encoded.count > limit else { return true }
        guard encoded.count <= MessageSizeLimits.envelopeBytes, var published = try? Properties(encoded) else {
            return false
        }
        // The broker replaces the direct reply-to pseudo-queue with a longer address.
        published[.replyTo] = nil
        let fields = published.headers?.fields ?? []
        published.headers = FieldTable(fields.filter { !brokerHeaderPrefixes.contains(where: $0.name.hasPrefix) })
        return published.encoded.count <= limit
    }

    /// Decodes a record from the queue `name`. A record with a malformed or oversized `amqp` header is treated as a
    /// Kafka client's.
    static func of(_ record: Record, in name: ShortString) -> Message {
        let body = record.value ?? .empty
        if let envelopeBytes = envelope(of: record), envelopeBytes.count <= MessageSizeLimits.envelopeBytes {
            var source = Source.amqp
            var ttl: Int?
            if record.headerCount > 1 {
                if record.header(republishedHeader) != nil { source = .republished }
                ttl = record.header(ttlHeader).flatMap { Int(ShortString($0).description) }
            }
            if let message = Message(envelope: envelopeBytes, body: body, from: source, timeToLive: ttl),
                canBePublished(properties: message.properties)
            {
                return message
            }
        }
        var fields: [FieldTable.Field] = []
        var memoryBytes = 0
        for header in record.headers {
            let added = 6 + header.key.utf8.count + (header.value?.count ?? 0)
            guard memoryBytes + added <= maxKafkaHeaderBytes else { continue }
            memoryBytes += added
            fields.append(
                FieldTable.Field(
                    name: ShortString(truncating: header.key), value: header.value.map { .text($0.array) } ?? .void))
        }
        var properties = Properties()
        properties.headers = fields.isEmpty ? nil : FieldTable(fields)
        properties[.deliveryMode] = ShortString([2])
        let ttl = RecordTraits(record).expiry.map { Int($0.milliseconds - max(0, record.timestamp.milliseconds)) }
        return Message(
            exchange: "", keys: [name], properties: properties, body: body, from: .kafka, timeToLive: ttl)
    }

    /// The encoded exchange, routing keys and properties.
    var envelope: ByteSlice {
        var writer = ByteWriter(capacity: 64 + properties.count)
        writer.write(shortString: exchange)
        writer.writeInteger(UInt8(clamping: keys.count))
        for key in keys { writer.write(shortString: key) }
        writer.write(properties)
        return writer.finishSlice()
    }

    /// Extra record headers for messages that enter `queue` now.
    static func headers(for queue: QueueDefinition) -> [RecordHeader] {
        queue.settings.policyTimeToLive.map {
            [RecordHeader(key: ttlHeader, value: ByteSlice(Array("\($0)".utf8)))]
        } ?? []
    }

    /// Appends the message as a record. Its key is the first routing key, which follows the exchange name and three
    /// length or count bytes in the envelope.
    func append(to builder: inout RecordBatchBuilder, at time: Timestamp, adding extraHeaders: [RecordHeader]) {
        let envelope = envelope
        let headers =
            source == .republished
            ? extraHeaders + [RecordHeader(key: Message.republishedHeader, value: ByteSlice.empty)] : extraHeaders
        builder.append(
            timestamp: time, key: envelope.dropFirst(exchange.bytes.count + 3).prefix(keys[0].bytes.count), value: body,
            headers: [RecordHeader(key: Message.headerName, value: envelope)] + headers)
    }
}

/// The message metadata needed to requeue it.
package struct MessageRef: Sendable {
    /// The position in the queue. For a topic-backed queue, the offset.
    package let id: Int64
    package let bodyBytes: Int
    package let priority: Int?
}

/// A message in one queue.
package struct QueuedMessage: Sendable {
    package let id: Int64
    package let message: Message
    package var arrival = Timestamp.none
    /// How many times the message has been requeued.
    package var requeueCount = 0
    /// A former leader of the queue may have delivered it.
    package var isPossiblyDelivered = false

    package var ref: MessageRef { MessageRef(id: id, bodyBytes: message.body.count, priority: message.priority) }
    package var isRedelivered: Bool { requeueCount > 0 || isPossiblyDelivered }
}
