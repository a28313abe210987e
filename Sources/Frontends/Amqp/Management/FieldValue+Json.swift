// Converts between AMQP field values and JSON. The management API builds field tables, which are serialized off the
// event loop.

import Bytes

extension FieldValue {
    static func text(_ name: ShortString) -> FieldValue { .text(name.bytes) }
    static func list(_ tables: [FieldTable]) -> FieldValue { .array(tables.map(FieldValue.table)) }
    static func optional(_ name: ShortString?) -> FieldValue { name.map { .text($0.bytes) } ?? .void }

    static func double(_ number: Double) -> FieldValue {
        .opaque(
            (0..<8).reversed().map { UInt8(truncatingIfNeeded: number.bitPattern >> ($0 * 8)) },
            typeCode: UInt8(ascii: "d"))
    }

    /// The value of any numeric type.
    var double: Double? { if case .number(let text) = json { Double(text) } else { nil } }

    var items: [FieldValue] { if case .array(let values) = self { values } else { [] } }

    var json: Json {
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
    /// Concatenates the fields. For duplicate names, lookups find the left value.
    static func + (left: FieldTable, right: FieldTable) -> FieldTable { FieldTable(left.fields + right.fields) }

    func without(_ names: ShortString...) -> FieldTable { FieldTable(fields.filter { !names.contains($0.name) }) }
    func list(_ name: ShortString) -> [FieldTable] { self[name]?.items.compactMap(\.table) ?? [] }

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

    /// The first 16 number, boolean or short string fields. Bounds the memory kept for a client's table.
    var summary: FieldTable {
        FieldTable(
            Array(
                fields.filter { $0.value.shortString != nil || $0.value.number != nil || $0.value.typeName == "bool" }
                    .prefix(
                        16)))
    }
}
