// Presents a record's `amqp` header for display and search. The JSON is the same as the management API's. It drops the
// field types, so a copy of a record must use the raw header.

import AmqpEncoding
package import Bytes

package struct AmqpEnvelope: Sendable {
    /// Bounds the decoding work. A broker never writes a larger header, but a Kafka producer can.
    private static let maxBytes = 1 << 20

    package let exchange: String
    /// An object with the properties that are set, including `headers`.
    package let properties: Json

    /// Returns nil if there is no `amqp` header or it is malformed.
    package init?(headers: [RecordHeader]) {
        guard let bytes = headers.first(where: { $0.key == StoredEnvelope.headerName })?.value,
            bytes.count <= Self.maxBytes, let stored = try? StoredEnvelope(bytes)
        else { return nil }
        exchange = stored.exchange.description
        properties = stored.properties.json
    }

    /// Describes a Kafka producer's record as AMQP consumers receive it: a persistent message with string headers.
    package init(kafkaHeaders: [RecordHeader]) {
        let table = Json.object(kafkaHeaders.map { ($0.key, .optional($0.value?.string)) })
        var members: [(String, Json)] =
            (kafkaHeaders.isEmpty ? [] : [("headers", table)]) + [("delivery_mode", .int(2))]
        let priority = kafkaHeaders.last { $0.key == Record.priorityHeader }?.value.flatMap { UInt8($0.string) }
        if let priority { members.append(("priority", .int(priority))) }
        exchange = ""
        properties = .object(members)
    }

    /// The message's headers. Values other than strings are JSON text.
    package var headers: [RecordHeader] { Self.pairs(of: properties["headers"]) }
    /// The properties other than `headers`, as text.
    package var basicProperties: [RecordHeader] { Self.pairs(of: properties).filter { $0.key != "headers" } }

    /// Replaces a valid `amqp` header with the message headers that it contains.
    package static func expanding(_ headers: [RecordHeader]) -> [RecordHeader] {
        guard let envelope = AmqpEnvelope(headers: headers) else { return headers }
        return envelope.headers + headers.filter { $0.key != StoredEnvelope.headerName }
    }

    private static func pairs(of object: Json?) -> [RecordHeader] {
        guard case .members(let members) = object else { return [] }
        return members.map { member in
            if case .null = member.value { return RecordHeader(key: member.name, value: nil) }
            return RecordHeader(key: member.name, value: ByteSlice((member.value.text ?? member.value.encoded).utf8))
        }
    }
}
