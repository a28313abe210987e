// The JSON form of field values and properties, as in RabbitMQ's management API. It drops the field types.

package import Bytes

extension FieldValue {
    package var json: Json {
        switch self {
        case .bool(let value): .bool(value)
        case .integer(let number, _): .int(number)
        case .text(let bytes): .string(String(decoding: bytes, as: UTF8.self))
        case .void: .null
        case .array(let values): .array(values.map(\.json))
        case .table(let table): .object(table.fields.map { ($0.name.description, $0.value.json) })
        case .opaque(let bytes, let typeCode): FieldValue.json(bytes, typeCode: Unicode.Scalar(typeCode))
        }
    }

    /// The type codes are `T` (timestamp), `D` (decimal: a scale byte and a 32-bit value), `d` (double) and `f`
    /// (float).
    private static func json(_ bytes: [UInt8], typeCode: Unicode.Scalar) -> Json {
        let bits = bytes.suffix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        switch typeCode {
        case "T": return .int(bits)
        case "D": return .number("\(UInt32(truncatingIfNeeded: bits))e-\(bits >> 32)")
        case "d", "f":
            let number =
                typeCode == "d" ? Double(bitPattern: bits) : Double(Float(bitPattern: UInt32(truncatingIfNeeded: bits)))
            return number.isFinite ? .number("\(number)") : .null
        default: return .string(String(decoding: bytes, as: UTF8.self))
        }
    }
}

extension Properties.Key {
    private static let names = [
        "content_type", "content_encoding", "headers", "delivery_mode", "priority", "correlation_id", "reply_to",
        "expiration", "message_id", "timestamp", "type", "user_id", "app_id", "cluster_id",
    ]

    /// The name of the property in JSON.
    package var name: String { Properties.Key.names[rawValue] }
}

extension Properties {
    /// An object with the properties that are set, including `headers`.
    package var json: Json { .object(Key.allCases.compactMap { key in json(of: key).map { (key.name, $0) } }) }

    private func json(of key: Key) -> Json? {
        switch key {
        case .headers: headers.map { FieldValue.table($0).json }
        case .deliveryMode, .priority: bytes(of: key).map { .int($0[0]) }
        case .timestamp: bytes(of: key).map { .int($0.load(Int64.self, at: 0)) }
        default: bytes(of: key).map { .string($0.string) }
        }
    }
}
