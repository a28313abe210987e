// Reads the JSON of a management request as field values.

import AmqpEncoding
import Bytes
import QueueEngine

extension FieldValue {
    /// Throws if the value is nested too deeply to store or has a key longer than 255 bytes.
    init(_ value: Json, depth: Int = 0) throws {
        guard depth < 24 else {
            throw ManagementError.badRequest("objects and arrays must not be nested more than 24 levels deep")
        }
        switch value {
        case .null: self = .void
        case .bool(let value): self = .bool(value)
        case .number(let text):
            self =
                (Int(text) ?? Double(text).flatMap { Int(exactly: $0) }).map(FieldValue.long)
                ?? .double(Double(text) ?? 0)
        case .string(let text): self = .text(Array(text.utf8))
        case .array(let values): self = .array(try values.map { try FieldValue($0, depth: depth + 1) })
        case .members(let fields):
            guard fields.allSatisfy({ $0.name.utf8.count <= 255 }) else {
                throw ManagementError.badRequest("keys must not exceed 255 bytes")
            }
            self = .table(
                FieldTable(
                    try fields.map {
                        .init(name: ShortString($0.name.utf8), value: try FieldValue($0.value, depth: depth + 1))
                    }))
        }
    }
}

/// Lenient accessors for request fields. Tools also send numbers and booleans as strings, and `null` for omitted
/// fields.
extension FieldTable {
    private func field<Value>(_ key: ShortString, expected: String, defaultValue: Value?, read: (FieldValue) -> Value?)
        throws -> Value
    {
        let value = self[key] ?? .void
        guard let found = value == .void ? defaultValue : read(value) else {
            throw ManagementError.badRequest(
                "'\(key)' \(value == .void ? "is missing" : "is invalid"); expected \(expected)")
        }
        return found
    }

    func shortString(_ key: ShortString, else defaultValue: ShortString? = nil) throws -> ShortString {
        try field(key, expected: "a string of at most 255 bytes", defaultValue: defaultValue, read: \.shortString)
    }
    func text(_ key: ShortString, else defaultValue: String? = nil) throws -> String {
        try field(key, expected: "a string", defaultValue: defaultValue, read: \.string)
    }

    func flag(_ key: ShortString, else defaultValue: Bool) throws -> Bool {
        try field(key, expected: "true or false", defaultValue: defaultValue) { Bool($0.displayText.lowercased()) }
    }

    func number(_ key: ShortString, else defaultValue: Int?, in range: ClosedRange<Int>) throws -> Int {
        try field(
            key, expected: "an integer from \(range.lowerBound) to \(range.upperBound)", defaultValue: defaultValue
        ) { value in
            Int(value.displayText).flatMap { range.contains($0) ? $0 : nil }
        }
    }

    /// Erlang writes an empty object as an array.
    func object(_ key: ShortString) throws -> FieldTable {
        try field(key, expected: "an object", defaultValue: [:]) { $0 == .array([]) ? [:] : $0.table }
    }

    /// Accepts a string array, or a string separated by commas or spaces.
    func stringList(_ key: ShortString) throws -> [String] {
        try field(key, expected: "an array of strings", defaultValue: []) { value in
            guard case .array = value else { return value.string?.split { $0 == "," || $0 == " " }.map(String.init) }
            return value.items.compactMap(\.string)
        }
    }

}
