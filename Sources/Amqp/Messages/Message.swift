// A message, and the record that it is in the log of a queue. The value of the record is the body, and its key the routing key. Its header
// `amqp` has the rest:
//
//     exchange (short string) | number of keys (1) | keys (short strings) | flags and properties, as in a content header
//
// Two more headers are there only where they apply: `amqp-ttl` has the `message-ttl` that the policy of the queue had when the message came, as
// a decimal number, and the empty `amqp-republished` says that a client has published the message with an `x-death`.
//
// A record without the header `amqp` is from a client of Kafka. Its headers are texts of the message, which is persistent.

import Basics
import Bytes
import Records

final class Message: Sendable {
    enum Source {
        case amqp
        /// A client has published it with an `x-death`, which does not count when it dies again.
        case republished
        case kafka
    }

    /// A time to live that a clock can count: ten years.
    static let millisecondsMax = 315_360_000_000
    private static let headerName = "amqp"
    private static let lifetimeHeader = "amqp-ttl"
    private static let republishedHeader = "amqp-republished"
    /// What the headers of a record from Kafka may weigh: they must fit into one frame. Further ones are left out.
    private static let foreignHeadersMax = 100_000

    /// Where it was published.
    let exchange: Name
    /// The key of the publish, then those of the header CC. Those of BCC are not kept. Never empty.
    let keys: [Name]
    /// As they are sent.
    let properties: ByteSlice
    let body: ByteSlice
    let priority: Int?
    /// Milliseconds after its arrival in a queue at which it expires.
    let timeToLive: Int?
    let source: Source
    /// About what it takes in memory, and at least what it takes in a batch.
    let weight: Int

    init(
        exchange: Name, keys: [Name], _ properties: Properties, body: ByteSlice, from source: Source = .amqp, timeToLive: Int? = nil
    ) {
        (self.exchange, self.keys, self.properties, self.body) = (exchange, keys, properties.encoded, body)
        (priority, self.source) = (properties.priority, source)
        weight = keys.reduce(512 + self.properties.count + body.count) { $0 + 48 + 2 * $1.bytes.count }
        let own = properties[.expiration].flatMap { Int($0.description) }
        // A producer of Kafka can write any number.
        self.timeToLive = (timeToLive ?? own).map { max(0, min($0, own ?? .max, Message.millisecondsMax)) }
    }

    /// Nil if `envelope` is none.
    convenience init?(envelope: ByteSlice, body: ByteSlice, from source: Source = .amqp, timeToLive: Int? = nil) {
        var reader = FieldReader(envelope)
        guard let exchange = try? reader.name(), let count = try? reader.integer(UInt8.self), count > 0,
            let keys = try? (0..<count).map({ _ in try reader.name() }), let properties = try? Properties(reader.rest)
        else { return nil }
        self.init(exchange: exchange, keys: keys, properties, body: body, from: source, timeToLive: timeToLive)
    }

    private static func envelope(of record: Record) -> ByteSlice? {
        var reader = ByteReader(record.headerBytes)
        for _ in 0..<record.headerCount {
            guard let name = try? reader.readSlice(Int(reader.readVarint("name")), "name"),
                let count = try? reader.readVarint("value"),
                let value = try? reader.readSlice(Int(max(0, count)), "value")
            else { return nil }
            if name.isText(headerName) { return value }
        }
        return nil
    }

    /// The priority of the message that a record is, without the rest of it.
    static func priority(of record: Record) -> Int? {
        var reader = FieldReader(envelope(of: record) ?? .empty)
        do throws(AmqpError) {
            guard !reader.isAtEnd else { return nil }
            try reader.skipName()
            for _ in 0..<(try reader.integer(UInt8.self)) { try reader.skipName() }
            return try Properties.priority(&reader)
        } catch {
            return nil
        }
    }

    /// The message that a record of the queue `name` is.
    static func of(_ record: Record, in name: Name) -> Message {
        let body = record.value ?? .empty
        if let own = envelope(of: record) {
            var (source, lifetime) = (Source.amqp, Int?.none)
            if record.headerCount > 1 {
                if record.header(republishedHeader) != nil { source = .republished }
                lifetime = record.header(lifetimeHeader).flatMap { Int(Name($0).description) }
            }
            if let message = Message(envelope: own, body: body, from: source, timeToLive: lifetime) { return message }
        }
        var (fields, weight) = ([FieldTable.Field](), 0)
        for header in record.headers {
            let added = 6 + header.key.utf8.count + (header.value?.count ?? 0)
            guard weight + added <= foreignHeadersMax else { continue }
            weight += added
            fields.append(FieldTable.Field(name: Name(cutting: header.key), value: header.value.map { .text($0.array) } ?? .void))
        }
        var properties = Properties()
        (properties.headers, properties[.deliveryMode]) = (fields.isEmpty ? nil : FieldTable(fields), Name([2]))
        let lifetime = RecordTraits(record).expiry.map { Int($0.milliseconds - max(0, record.timestamp.milliseconds)) }
        return Message(exchange: "", keys: [name], properties, body: body, from: .kafka, timeToLive: lifetime)
    }

    /// All but the body.
    var envelope: ByteSlice {
        var writer = ByteWriter(capacity: 64 + properties.count)
        writer.write(name: exchange)
        writer.writeInteger(UInt8(clamping: keys.count))
        for key in keys { writer.write(name: key) }
        writer.write(properties)
        return writer.finishSlice()
    }

    /// The headers that the record of each message gets that comes into `queue` now.
    static func headers(for queue: QueueDefinition) -> [RecordHeader] {
        queue.settings.policyTimeToLive.map { [RecordHeader(key: lifetimeHeader, value: ByteSlice(Array("\($0)".utf8)))] } ?? []
    }

    func append(to builder: inout RecordBatchBuilder, at time: Timestamp, adding more: [RecordHeader]) {
        let envelope = envelope
        let headers = source == .republished ? more + [RecordHeader(key: Message.republishedHeader, value: ByteSlice.empty)] : more
        builder.append(
            timestamp: time, key: envelope.dropFirst(exchange.bytes.count + 3).prefix(keys[0].bytes.count), value: body,
            headers: [RecordHeader(key: Message.headerName, value: envelope)] + headers)
    }
}

/// What a queue must know of a message to take it back.
struct MessageMark: Sendable {
    /// Its place in the queue: in a log, its offset.
    let id: Int64
    let bodyCount: Int
    let priority: Int?
}

/// A message in one queue.
struct QueuedMessage: Sendable {
    let id: Int64
    let message: Message
    var arrival = Timestamp.none
    /// How often it has come back from a consumer.
    var returnCount = 0
    /// A former leader of the queue may have delivered it.
    var isInDoubt = false

    var mark: MessageMark { MessageMark(id: id, bodyCount: message.body.count, priority: message.priority) }
    var isRedelivered: Bool { returnCount > 0 || isInDoubt }
}
