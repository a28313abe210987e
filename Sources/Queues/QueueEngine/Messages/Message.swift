// An AMQP message and its encoding as a Kafka record. The record's value is the body and its key is the routing key.
// The `amqp` header holds the rest, as a `StoredEnvelope`.
//
// Two headers are optional. `amqp-ttl` is the policy's `message-ttl` at arrival, in decimal. The empty
// `amqp-republished` marks a message that a client published with an `x-death` header.
//
// A record without the `amqp` header comes from a Kafka client. It becomes a persistent message with string headers,
// and with the priority of its `priority` header. It can have an `amqp-ttl` header too.

package import AmqpEncoding
import Basics
package import Bytes
import Configuration
import Records

package struct Message: Sendable {
    package enum Source {
        case amqp
        /// Published by a client with an `x-death` header, which is reset if the message is dead-lettered again.
        case republished
        case kafka
    }

    /// The most encoded properties that an AMQP client can send or receive.
    package static let maxPropertiesBytes = (128 << 10) - 12
    /// The longest TTL: ten years.
    package static let maxTtlMilliseconds = 315_360_000_000
    /// The estimated memory of a message beyond its bytes. Brokers must agree on it, because it is part of the credit.
    static let overheadBytes = 512
    /// A Kafka record's headers must fit in one frame. Those beyond this size are omitted.
    private static let maxKafkaHeaderBytes = 100_000
    /// Headers that the broker adds or rewrites after a message is published.
    private static let brokerHeaderPrefixes = [
        "x-death", "x-first-death-", "x-last-death-", "x-delay",
    ]

    private let stored: StoredEnvelope
    package let body: ByteSlice
    let priority: Int?
    /// The TTL in milliseconds, measured from the message's arrival in a queue.
    package let timeToLive: Int?
    package let source: Source
    /// Approximate memory use, and an upper bound on the size in a batch.
    package let memoryBytes: Int

    /// Throws if `envelope` is malformed.
    package init(envelope: ByteSlice, body: ByteSlice, from source: Source = .amqp, timeToLive: Int? = nil)
        throws(QueueError)
    {
        let stored: StoredEnvelope
        do { stored = try StoredEnvelope(envelope) } catch { throw QueueError(error) }
        let properties = stored.properties
        self.stored = stored
        self.body = body
        priority = properties.priority
        self.source = source
        memoryBytes =
            Message.overheadBytes + properties.encoded.count + body.count + 48 * stored.keyCount + 2 * stored.keyBytes
        let expiration = properties.bytes(of: .expiration).flatMap { Int($0.string) }
        // Clamp, because a Kafka producer can write any value.
        self.timeToLive = (timeToLive ?? expiration).map {
            max(0, min($0, expiration ?? .max, Message.maxTtlMilliseconds))
        }
    }

    /// `keys` must not be empty. Throws if the headers are nested too deeply.
    package init(
        exchange: ShortString, keys: [ShortString], properties: Properties, body: ByteSlice,
        from source: Source = .amqp, timeToLive: Int? = nil
    ) throws(QueueError) {
        let envelope = StoredEnvelope.encode(exchange: exchange, keys: keys, properties: properties.encoded)
        try self.init(envelope: envelope, body: body, from: source, timeToLive: timeToLive)
    }

    /// The value of the record's `amqp` header. Always well-formed.
    var envelope: ByteSlice { stored.encoded }
    package var encodedExchange: ByteSlice { stored.encodedExchange }
    package var encodedRoutingKey: ByteSlice { stored.encodedRoutingKey }
    package var exchange: ShortString { stored.exchange }
    package var routingKey: ShortString { stored.routingKey }
    package var keys: [ShortString] { stored.keys }
    package var properties: Properties { stored.properties }

    /// The memory that a front end charges for a published message until it is stored.
    package var pendingBytes: Int { 224 + envelope.count + body.count }

    /// About the size of the message's record.
    var recordBytes: Int { 32 + envelope.count + encodedRoutingKey.count + body.count }

    /// Whether an AMQP client could have sent these properties in one content header. Kafka producers have no
    /// frames to limit them. The broker's own additions are not counted, so that dead-lettering never costs
    /// a message its publisher's headers.
    private static func canBePublished(_ properties: Properties) -> Bool {
        let limit = maxPropertiesBytes
        guard properties.encoded.count > limit else { return true }
        var published = properties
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
        if let envelopeBytes = record.amqpHeader, envelopeBytes.count <= MessageSizeLimits.envelopeBytes {
            var source = Source.amqp
            var ttl: Int?
            if record.headerCount > 1 {
                if record.header(Record.republishedHeader) != nil { source = .republished }
                ttl = record.policyTtl.map(Int.init)
            }
            if let message = try? Message(envelope: envelopeBytes, body: body, from: source, timeToLive: ttl),
                canBePublished(message.properties)
            {
                return message
            }
        }
        var fields: [FieldTable.Field] = []
        var memoryBytes = 0
        for header in record.headers where header.key != Record.policyTtlHeader {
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
        let traits = RecordTraits(record)
        properties[.priority] = traits.priority.map { ShortString([$0]) }
        let ownTtl = traits.expiry.map { $0.milliseconds - max(0, record.timestamp.milliseconds) }
        let ttl = [ownTtl, record.policyTtl].compactMap(\.self).min().map(Int.init)
        guard
            let message = try? Message(
                exchange: "", keys: [name], properties: properties, body: body, from: .kafka, timeToLive: ttl)
        else { preconditionFailure("the headers of a Kafka record must not be nested") }
        return message
    }

    static func append(
        _ messages: ArraySlice<Message>, to builder: inout RecordBatchBuilder, at time: Timestamp,
        adding extraHeaders: [RecordHeader]
    ) {
        // One array serves all records.
        var headers = [RecordHeader(key: StoredEnvelope.headerName, value: ByteSlice.empty)] + extraHeaders
        for message in messages {
            headers[0] = RecordHeader(key: StoredEnvelope.headerName, value: message.envelope)
            let isMarked = message.source == .republished
            if isMarked { headers.append(RecordHeader(key: Record.republishedHeader, value: ByteSlice.empty)) }
            builder.append(
                timestamp: time, key: message.encodedRoutingKey.dropFirst(1), value: message.body, headers: headers)
            if isMarked { headers.removeLast() }
        }
    }
}
