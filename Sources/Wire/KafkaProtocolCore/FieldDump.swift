// Represents a message as a tree of named values, for `dump` commands and tests. Follows Kafka's JSON format for names,
// nulls and omitting tagged fields that have default values.
//
// Generated structs add their fields one call at a time, so no runtime schema is needed.

package import Basics
package import Bytes

/// The value of a field.
package indirect enum FieldValue: Sendable, Equatable {
    case null
    case bool(Bool)
    case integer(Int64)
    case double(Double)
    case text(String)
    case uuid(Uuid)
    case bytes(ByteSlice)
    case records(ByteSlice)
    case array([FieldValue])
    case object(FieldDump)
}

/// A struct's fields, in order.
///
/// The generic functions are never specialized: across 580 structs, that would produce more code than the decoders.
package struct FieldDump: Sendable, Equatable {
    package struct Entry: Sendable, Equatable {
        package var name: String
        package var value: FieldValue
    }

    package private(set) var entries: [Entry] = []

    package init() {}

    package mutating func add(_ name: String, value: FieldValue) { entries.append(Entry(name: name, value: value)) }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package mutating func add(_ name: StaticString, _ value: some Dumpable, _ version: Int16) {
        add("\(name)", value: value.dumped(version))
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package mutating func add(_ name: StaticString, _ value: some WireStruct, _ version: Int16) {
        add("\(name)", value: .object(value.dump(version: version)))
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package mutating func add<Value: WireStruct>(_ name: StaticString, _ value: Value?, _ version: Int16) {
        add("\(name)", value: value.map { .object($0.dump(version: version)) } ?? .null)
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package mutating func add(_ name: StaticString, _ values: [some WireStruct], _ version: Int16) {
        add("\(name)", value: .array(values.map { .object($0.dump(version: version)) }))
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package mutating func add<Value: WireStruct>(_ name: StaticString, _ values: [Value]?, _ version: Int16) {
        add("\(name)", value: values.map { .array($0.map { .object($0.dump(version: version)) }) } ?? .null)
    }
}

/// A primitive type that can be converted to a `FieldValue`.
package protocol Dumpable {
    func dumped(_ version: Int16) -> FieldValue
}

extension Dumpable where Self: BinaryInteger {
    package func dumped(_ version: Int16) -> FieldValue { .integer(Int64(self)) }
}

extension Int8: Dumpable {}
extension Int16: Dumpable {}
extension UInt16: Dumpable {}
extension Int32: Dumpable {}
extension UInt32: Dumpable {}
extension Int64: Dumpable {}

extension Bool: Dumpable {
    package func dumped(_ version: Int16) -> FieldValue { .bool(self) }
}

extension Double: Dumpable {
    package func dumped(_ version: Int16) -> FieldValue { .double(self) }
}

extension String: Dumpable {
    package func dumped(_ version: Int16) -> FieldValue { .text(self) }
}

extension Uuid: Dumpable {
    package func dumped(_ version: Int16) -> FieldValue { .uuid(self) }
}

extension ByteSlice: Dumpable {
    package func dumped(_ version: Int16) -> FieldValue { .bytes(self) }
}

extension ErrorCode: Dumpable {
    package func dumped(_ version: Int16) -> FieldValue { .integer(Int64(rawValue)) }
}

extension RecordsField: Dumpable {
    package func dumped(_ version: Int16) -> FieldValue {
        switch self {
        case .none: .null
        case .bytes(let slice): .records(slice)
        case .chunks: .text("\(count) bytes in chunks")
        }
    }
}

extension Optional: Dumpable where Wrapped: Dumpable {
    package func dumped(_ version: Int16) -> FieldValue { self?.dumped(version) ?? .null }
}

extension Array: Dumpable where Element: Dumpable {
    package func dumped(_ version: Int16) -> FieldValue { .array(map { $0.dumped(version) }) }
}
