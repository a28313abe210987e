// The values of AMQP's tables as JSON, and back. The management API makes tables, which become JSON outside of the loop.

import Bytes

extension FieldValue {
    static func text(_ name: Name) -> FieldValue { .text(name.bytes) }
    static func list(_ tables: [FieldTable]) -> FieldValue { .array(tables.map(FieldValue.table)) }
    static func optional(_ name: Name?) -> FieldValue { name.map { .text($0.bytes) } ?? .void }

    static func double(_ number: Double) -> FieldValue {
        .opaque((0..<8).reversed().map { UInt8(truncatingIfNeeded: number.bitPattern >> ($0 * 8)) }, letter: UInt8(ascii: "d"))
    }

    /// Any number.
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
        case .opaque(let bytes, let letter): FieldValue.json(bytes, Unicode.Scalar(letter))
        }
    }

    private static func json(_ bytes: [UInt8], _ letter: Unicode.Scalar) -> Json {
        let bits = bytes.suffix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        switch letter {
        case "T": return .int(bits)
        case "D": return .number("\(UInt32(truncatingIfNeeded: bits))e-\(bits >> 32)")
        case "d", "f":
            let number = letter == "d" ? Double(bitPattern: bits) : Double(Float(bitPattern: UInt32(truncatingIfNeeded: bits)))
            return number.isFinite ? .number("\(number)") : .null
        default: return .string(String(decoding: bytes, as: UTF8.self))
        }
    }

    /// Throws for a value that is too deep to be stored, or has a name that is too long.
    init(_ value: JsonValue, depth: Int = 0) throws {
        guard depth < 24 else { throw ManagementProblem.invalid("objects and arrays may lie 24 deep within each other") }
        switch value {
        case .null: self = .void
        case .bool(let value): self = .bool(value)
        case .number(let text):
            self = (Int(text) ?? Double(text).flatMap { Int(exactly: $0) }).map(FieldValue.long) ?? .double(Double(text) ?? 0)
        case .string(let bytes): self = .text(bytes)
        case .array(let values): self = .array(try values.map { try FieldValue($0, depth: depth + 1) })
        case .object(let fields):
            guard fields.allSatisfy({ $0.name.utf8.count <= 255 }) else {
                throw ManagementProblem.invalid("a key may have 255 bytes")
            }
            self = .table(
                FieldTable(try fields.map { .init(name: Name($0.name.utf8), value: try FieldValue($0.value, depth: depth + 1)) }))
        }
    }
}

/// The fields of a request. Programs write numbers and truth values as texts, too, and `null` for what they leave out.
extension FieldTable {
    static func + (left: FieldTable, right: FieldTable) -> FieldTable { FieldTable(left.fields + right.fields) }

    func without(_ names: Name...) -> FieldTable { FieldTable(fields.filter { !names.contains($0.name) }) }
    func list(_ name: Name) -> [FieldTable] { self[name]?.items.compactMap(\.table) ?? [] }

    private func given<Value>(_ key: Name, _ expected: String, _ usual: Value?, _ read: (FieldValue) -> Value?) throws -> Value {
        let value = self[key] ?? .void
        guard let found = value == .void ? usual : read(value) else {
            throw ManagementProblem.invalid("'\(key)' \(value == .void ? "is missing" : "is wrong"); expected \(expected)")
        }
        return found
    }

    func name(_ key: Name, else usual: Name? = nil) throws -> Name { try given(key, "a text of at most 255 bytes", usual, \.name) }
    func text(_ key: Name, else usual: String? = nil) throws -> String { try given(key, "a text", usual, \.string) }

    func flag(_ key: Name, else usual: Bool) throws -> Bool {
        try given(key, "true or false", usual) { Bool($0.shown.lowercased()) }
    }

    func number(_ key: Name, else usual: Int?, in range: ClosedRange<Int>) throws -> Int {
        try given(key, "a whole number from \(range.lowerBound) to \(range.upperBound)", usual) { value in
            Int(value.shown).flatMap { range.contains($0) ? $0 : nil }
        }
    }

    /// Erlang writes an empty object as an array.
    func object(_ key: Name) throws -> FieldTable { try given(key, "an object", [:]) { $0 == .array([]) ? [:] : $0.table } }

    /// An array of texts, or one text with commas.
    func words(_ key: Name) throws -> [String] {
        try given(key, "an array of texts", []) { value in
            guard case .array = value else { return value.string?.split { $0 == "," || $0 == " " }.map(String.init) }
            return value.items.compactMap(\.string)
        }
    }

    /// The first fields that are numbers, truth values or short texts: what is kept of a table that a client has sent.
    var summary: FieldTable {
        FieldTable(
            Array(fields.filter { $0.value.name != nil || $0.value.number != nil || $0.value.typeName == "bool" }.prefix(16)))
    }
}
