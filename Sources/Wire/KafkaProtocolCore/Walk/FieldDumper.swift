// Field visitors that dump and compare `WalkedStruct` values: generated Kafka message structs whose `walk` method
// passes each field to a visitor. Dumps omit unknown tagged fields, but comparisons include them.

import Bytes

/// Adds each field to a dump.
struct FieldDumper: FieldVisitor {
    private(set) var dump = FieldDump()
    private let version: Int16

    init(_ version: Int16) { self.version = version }

    /// Kafka's JSON format lowercases the first letter of field names.
    private mutating func add(_ field: StaticString, value: FieldValue) {
        let name = "\(field)"
        dump.add(name.prefix(1).lowercased() + name.dropFirst(), value: value)
    }

    private func object(_ value: some WireStruct) -> FieldValue { .object(value.dump(version: version)) }

    mutating func value<Value: WireValue>(_ value: inout Value, _ flexible: Bool, _ field: StaticString) {
        add(field, value: value.dumped(version))
    }

    mutating func nullableValue<Value: NullableWireValue>(
        _ value: inout Value?, _ flexible: Bool, _ nullable: Bool, _ field: StaticString
    ) {
        add(field, value: value.dumped(version))
    }

    mutating func structure<Value: WireStruct>(_ value: inout Value, _ field: StaticString) {
        add(field, value: object(value))
    }

    mutating func nullableStructure<Value: WireStruct>(_ value: inout Value?, _ nullable: Bool, _ field: StaticString) {
        add(field, value: value.map(object) ?? .null)
    }

    mutating func structures<Value: WireStruct>(
        _ values: inout [Value], _ flexible: Bool, _ minimum: Int, _ field: StaticString
    ) {
        add(field, value: .array(values.map(object)))
    }

    mutating func nullableStructures<Value: WireStruct>(
        _ values: inout [Value]?, _ flexible: Bool, _ nullable: Bool, _ minimum: Int, _ field: StaticString
    ) {
        add(field, value: values.map { .array($0.map(object)) } ?? .null)
    }

    mutating func tags(_ tags: inout UnknownTags) {}
}

/// Collects the fields of one struct, then compares those of another of the same type.
struct FieldComparer: FieldVisitor {
    private(set) var isEqual = true
    private var collected: [any Equatable] = []
    // The index of the next field to compare; nil while collecting.
    private var next: Int?

    /// Switches from collecting to comparing. The next walk must visit the second struct.
    mutating func beginComparing() { next = 0 }

    private mutating func visit(_ value: some Equatable) {
        guard let index = next else { return collected.append(value) }
        next = index + 1
        isEqual = isEqual && FieldComparer.equal(value, collected[index])
    }

    private static func equal<Value: Equatable>(_ value: Value, _ other: any Equatable) -> Bool {
        other as? Value == value
    }

    mutating func value<Value: WireValue>(_ value: inout Value, _ flexible: Bool, _ field: StaticString) {
        visit(value)
    }

    mutating func nullableValue<Value: NullableWireValue>(
        _ value: inout Value?, _ flexible: Bool, _ nullable: Bool, _ field: StaticString
    ) {
        visit(value)
    }

    mutating func structure<Value: WireStruct>(_ value: inout Value, _ field: StaticString) { visit(value) }

    mutating func nullableStructure<Value: WireStruct>(_ value: inout Value?, _ nullable: Bool, _ field: StaticString) {
        visit(value)
    }

    mutating func structures<Value: WireStruct>(
        _ values: inout [Value], _ flexible: Bool, _ minimum: Int, _ field: StaticString
    ) {
        visit(values)
    }

    mutating func nullableStructures<Value: WireStruct>(
        _ values: inout [Value]?, _ flexible: Bool, _ nullable: Bool, _ minimum: Int, _ field: StaticString
    ) {
        visit(values)
    }

    mutating func tags(_ tags: inout UnknownTags) { visit(tags) }
}
