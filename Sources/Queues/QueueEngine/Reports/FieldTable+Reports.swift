// Builds and reads the field tables that reports consist of.

package import AmqpEncoding
import Bytes

extension FieldValue {
    package static func text(_ name: ShortString) -> FieldValue { .text(name.bytes) }
    package static func list(_ tables: [FieldTable]) -> FieldValue { .array(tables.map(FieldValue.table)) }
    package static func optional(_ name: ShortString?) -> FieldValue { name.map { .text($0.bytes) } ?? .void }

    package static func double(_ number: Double) -> FieldValue {
        .opaque(
            (0..<8).reversed().map { UInt8(truncatingIfNeeded: number.bitPattern >> ($0 * 8)) },
            typeCode: UInt8(ascii: "d"))
    }

    /// The value of any numeric type.
    package var double: Double? { if case .number(let text) = json { Double(text) } else { nil } }

    package var items: [FieldValue] { if case .array(let values) = self { values } else { [] } }
}

extension FieldTable {
    /// Concatenates the fields. For duplicate names, lookups find the left value.
    package static func + (left: FieldTable, right: FieldTable) -> FieldTable { FieldTable(left.fields + right.fields) }

    package func without(_ names: ShortString...) -> FieldTable {
        FieldTable(fields.filter { !names.contains($0.name) })
    }
    package func list(_ name: ShortString) -> [FieldTable] { self[name]?.items.compactMap(\.table) ?? [] }

    /// The first 16 number, boolean or short string fields. Bounds the memory kept for a client's table.
    package var summary: FieldTable {
        FieldTable(
            Array(
                fields.filter { $0.value.shortString != nil || $0.value.number != nil || $0.value.typeName == "bool" }
                    .prefix(
                        16)))
    }
}
