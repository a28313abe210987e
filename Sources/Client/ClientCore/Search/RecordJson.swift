// Formats records as JSON Lines. An AMQP message also gets `exchange` and `properties`, decoded from its `amqp` header.
// That header stays in `headers`, so that `martlet produce --input json` copies the record exactly.

package import Basics
package import Bytes
package import Records

package enum RecordJson {
    /// Returns the record as one line. With `asMessage`, a Kafka producer's record gets the AMQP fields too.
    package static func line(
        _ record: Record, of partition: TopicPartition, asMessage: Bool = false, keyAndValue: [UInt8]? = nil
    ) -> [UInt8] {
        var line = ByteWriter(capacity: 256 + (record.value?.count ?? 0))
        writeLine(
            record, topic: ByteSlice(partition.topic.utf8), partition: partition.partition, asMessage: asMessage,
            keyAndValue: keyAndValue, to: &line)
        return line.finishSlice().array
    }

    /// Writes the record as one line. `keyAndValue` replaces the default fields for the key and the value. Each of its
    /// fields starts with a comma.
    package static func writeLine(
        _ record: Record, topic: ByteSlice, partition: Int32, asMessage: Bool, keyAndValue: [UInt8]?,
        to line: inout ByteWriter
    ) {
        line.write(utf8: "{\"topic\":")
        JsonText.quote(topic, into: &line)
        line.write(utf8: ",\"partition\":")
        line.writeDecimal(Int64(partition))
        line.write(utf8: ",\"offset\":")
        line.writeDecimal(record.offset.rawValue)
        line.write(utf8: ",\"timestamp\":")
        line.writeDecimal(record.timestamp.milliseconds)
        if let keyAndValue {
            line.write(keyAndValue)
        } else {
            writeField("key", bytes: record.key, to: &line)
            writeField("value", bytes: record.value, to: &line)
        }
        if record.headerCount > 0 || asMessage { writeHeaders(record.headers, asMessage: asMessage, to: &line) }
        line.write(utf8: "}\n")
    }

    /// Returns a JSON object with only the key, value and headers, for a record that may have no topic position.
    package static func content(_ key: ByteSlice?, value: ByteSlice?, headers: [RecordHeader]) -> String {
        var line = ByteWriter(capacity: 256)
        writeField("key", bytes: key, to: &line)
        writeField("value", bytes: value, to: &line)
        writeHeaders(headers, to: &line)
        let fields = line.finishSlice()
        return "{" + fields.dropFirst(1).string + "}"
    }

    /// Returns a comma and the field `name`, or `name_base64` if the bytes are not valid UTF-8.
    package static func field(_ name: String, bytes: ByteSlice?) -> [UInt8] {
        var field = ByteWriter(capacity: 64 + (bytes?.count ?? 0))
        writeField(name, bytes: bytes, to: &field)
        return field.finishSlice().array
    }

    /// Writes the AMQP fields and the headers, each preceded by a comma.
    private static func writeHeaders(_ headers: [RecordHeader], asMessage: Bool = false, to line: inout ByteWriter) {
        if let envelope = AmqpEnvelope(headers: headers) ?? (asMessage ? AmqpEnvelope(kafkaHeaders: headers) : nil) {
            line.write(utf8: ",\"exchange\":")
            writeString(envelope.exchange, to: &line)
            line.write(utf8: ",\"properties\":")
            line.write(utf8: envelope.properties.encoded)
        }
        guard !headers.isEmpty else { return }
        line.write(utf8: ",\"headers\":[")
        for (index, header) in headers.enumerated() {
            line.write(utf8: index == 0 ? "{\"key\":" : ",{\"key\":")
            writeString(header.key, to: &line)
            writeField("value", bytes: header.value, to: &line)
            line.writeInteger(UInt8(ascii: "}"))
        }
        line.writeInteger(UInt8(ascii: "]"))
    }

    private static func writeString(_ text: String, to line: inout ByteWriter) {
        // A typical name needs no escapes, and therefore no copy.
        guard text.utf8.contains(where: JsonText.needsEscape) else {
            line.writeInteger(UInt8(ascii: "\""))
            line.write(utf8: text)
            return line.writeInteger(UInt8(ascii: "\""))
        }
        JsonText.quote(ByteSlice(text.utf8), into: &line)
    }

    private static func writeField(_ name: String, bytes: ByteSlice?, to line: inout ByteWriter) {
        line.write(utf8: ",\"")
        line.write(utf8: name)
        guard let bytes else { return line.write(utf8: "\":null") }
        if bytes.isValidUtf8 {
            line.write(utf8: "\":")
            JsonText.quote(bytes, into: &line)
        } else {
            line.write(utf8: "_base64\":\"")
            line.write(utf8: Base64.encode(bytes.array))
            line.writeInteger(UInt8(ascii: "\""))
        }
    }
}
