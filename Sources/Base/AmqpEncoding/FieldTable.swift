// AMQP field tables, used for arguments, headers and peer properties. The type codes are RabbitMQ's, which differ from
// the specification.

package enum FieldValue: Hashable, Sendable {
    case bool(Bool)
    /// The type code determines the width on the wire.
    case integer(Int64, typeCode: UInt8)
    /// A value that the broker only forwards and compares: a float, decimal, timestamp or byte array.
    case opaque([UInt8], typeCode: UInt8)
    case text([UInt8])
    case void
    case array([FieldValue])
    case table(FieldTable)

    /// A signed 64-bit integer.
    package static func long(_ number: Int) -> FieldValue { .integer(Int64(number), typeCode: UInt8(ascii: "l")) }
    package static func text(_ text: String) -> FieldValue { .text(Array(text.utf8)) }

    package static func time(seconds: Int64) -> FieldValue {
        .opaque(bytes(of: UInt64(bitPattern: seconds)), typeCode: UInt8(ascii: "T"))
    }

    package var number: Int? { if case .integer(let number, _) = self { Int(number) } else { nil } }
    package var isTrue: Bool { self == .bool(true) }
    package var table: FieldTable? { if case .table(let table) = self { table } else { nil } }
    package var string: String? {
        if case .text(let bytes) = self { String(decoding: bytes, as: UTF8.self) } else { nil }
    }
    /// The string value, if it fits a short string.
    package var shortString: ShortString? {
        if case .text(let bytes) = self, bytes.count <= 255 { ShortString(bytes) } else { nil }
    }

    /// Compares integers by value, regardless of their encoded width.
    package func isEquivalent(to other: FieldValue) -> Bool {
        self == other || (number != nil && number == other.number)
    }

    /// The value as headers and hash exchanges compare it: timestamps become integers, byte arrays become strings, and
    /// numbers are widened.
    package var normalized: FieldValue {
        guard case .opaque(let bytes, let typeCode) = self else { return number.map(FieldValue.long) ?? self }
        let bits = bytes.prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        switch Unicode.Scalar(typeCode) {
        case "x": return .text(bytes)
        case "T": return .long(Int(truncatingIfNeeded: bits))
        case "f":
            let wide = Double(Float(bitPattern: UInt32(truncatingIfNeeded: bits))).bitPattern
            return .opaque(FieldValue.bytes(of: wide), typeCode: UInt8(ascii: "d"))
        default: return self
        }
    }

    private static func bytes(of bits: UInt64) -> [UInt8] {
        (0..<8).reversed().map { UInt8(truncatingIfNeeded: bits >> ($0 * 8)) }
    }

    /// The type's name in RabbitMQ's error messages.
    package var typeName: String {
        switch self {
        case .bool: "bool"
        case .integer(_, let typeCode), .opaque(_, let typeCode):
            FieldValue.typeNames[Unicode.Scalar(typeCode)] ?? "binary"
        case .text: "longstr"
        case .void: "void"
        case .array: "array"
        case .table: "table"
        }
    }

    private static let typeNames: [Unicode.Scalar: String] = [
        "b": "byte", "B": "unsignedbyte", "s": "short", "u": "unsignedshort", "I": "signedint", "i": "unsignedint",
        "l": "long", "f": "float", "d": "double", "D": "decimal", "T": "timestamp",
    ]

    /// The value as shown in error messages.
    package var displayText: String {
        switch self {
        case .bool(let value): "\(value)"
        case .integer(let number, _): "\(number)"
        case .text(let bytes): ShortString(bytes).description
        default: typeName
        }
    }
}

package struct FieldTable: Hashable, Sendable, ExpressibleByDictionaryLiteral {
    package struct Field: Hashable, Sendable {
        package let name: ShortString
        package var value: FieldValue

        package init(name: ShortString, value: FieldValue) {
            self.name = name
            self.value = value
        }
    }

    /// In wire order. For duplicate names, the first wins.
    package private(set) var fields: [Field] = []

    package init(_ fields: [Field]) { self.fields = fields }
    package init(dictionaryLiteral pairs: (ShortString, FieldValue)...) { fields = pairs.map(Field.init) }

    package subscript(name: ShortString) -> FieldValue? {
        get { fields.first { $0.name == name }?.value }
        set {
            fields.removeAll { $0.name == name }
            if let newValue { fields.append(Field(name: name, value: newValue)) }
        }
    }

    /// The table in canonical order.
    package var sorted: FieldTable {
        FieldTable(fields.sorted { $0.name.bytes.lexicographicallyPrecedes($1.name.bytes) })
    }

    /// Approximate memory use.
    package var memoryBytes: Int { fields.reduce(0) { $0 + 96 + $1.name.bytes.count + $1.value.memoryBytes } }
}

extension FieldValue {
    fileprivate var memoryBytes: Int {
        switch self {
        case .text(let bytes), .opaque(let bytes, _): 32 + bytes.count
        case .array(let values): values.reduce(32) { $0 + 16 + $1.memoryBytes }
        case .table(let table): 32 + table.memoryBytes
        case .bool, .integer, .void: 0
        }
    }
}
