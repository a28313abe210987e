// JSON output (RFC 8259). Numbers are texts, so that 64-bit integers keep all digits.

/// A JSON value for output.
package indirect enum Json: Sendable {
    case null
    case bool(Bool)
    case number(String)
    case string(String)
    case array([Json])
    case object([(String, Json)])

    package static func int(_ value: some BinaryInteger) -> Json { .number(String(value)) }

    package static func optional(_ text: String?) -> Json { text.map { .string($0) } ?? .null }

    package static func optional(_ number: Int64?) -> Json { number.map { .int($0) } ?? .null }

    package var text: String {
        var bytes: [UInt8] = []
        append(to: &bytes)
        return String(decoding: bytes, as: UTF8.self)
    }

    package func append(to bytes: inout [UInt8]) {
        switch self {
        case .null: bytes += "null".utf8
        case .bool(let value): bytes += (value ? "true" : "false").utf8
        case .number(let text): bytes += text.utf8
        case .string(let text): JsonText.quote(text.utf8, into: &bytes)
        case .array(let items):
            bytes.append(UInt8(ascii: "["))
            for (index, item) in items.enumerated() {
                if index > 0 { bytes.append(UInt8(ascii: ",")) }
                item.append(to: &bytes)
            }
            bytes.append(UInt8(ascii: "]"))
        case .object(let fields):
            bytes.append(UInt8(ascii: "{"))
            for (index, field) in fields.enumerated() {
                if index > 0 { bytes.append(UInt8(ascii: ",")) }
                JsonText.quote(field.0.utf8, into: &bytes)
                bytes.append(UInt8(ascii: ":"))
                field.1.append(to: &bytes)
            }
            bytes.append(UInt8(ascii: "}"))
        }
    }
}

extension JsonValue {
    /// The elements of an array; none for other values.
    package var items: [JsonValue] { if case .array(let items) = self { items } else { [] } }
}

extension Json {
    package init(_ value: JsonValue) {
        self =
            switch value {
            case .null: .null
            case .bool(let value): .bool(value)
            case .number(let text): .number(text)
            case .string(let bytes): .string(String(decoding: bytes, as: UTF8.self))
            case .array(let values): .array(values.map(Json.init))
            case .object(let fields): .object(fields.map { ($0.name, Json($0.value)) })
            }
    }
}
