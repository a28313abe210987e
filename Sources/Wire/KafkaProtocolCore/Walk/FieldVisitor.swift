// Visitor-based encoding, decoding, sizing, dumping and comparison for rarely used messages. Their generated code lists
// each field once, in `walk`. This costs a call per field, but needs much less machine code and compile time than the
// dedicated functions generated for hot-path messages.

package import Bytes

/// Visits a struct's fields in wire order.
///
/// `flexible`: lengths are varints (KIP-482). `nullable` is false in versions in which the field cannot be null.
package protocol FieldVisitor: ~Copyable {
    mutating func value<Value: WireValue>(_ value: inout Value, _ flexible: Bool, _ field: StaticString)
    mutating func nullableValue<Value: NullableWireValue>(
        _ value: inout Value?, _ flexible: Bool, _ nullable: Bool, _ field: StaticString)
    mutating func structure<Value: WireStruct>(_ value: inout Value, _ field: StaticString)
    mutating func nullableStructure<Value: WireStruct>(_ value: inout Value?, _ nullable: Bool, _ field: StaticString)
    /// `minimum` is the minimum encoded size of an element.
    mutating func structures<Value: WireStruct>(
        _ values: inout [Value], _ flexible: Bool, _ minimum: Int, _ field: StaticString)
    mutating func nullableStructures<Value: WireStruct>(
        _ values: inout [Value]?, _ flexible: Bool, _ nullable: Bool, _ minimum: Int, _ field: StaticString)
    /// Visits the tagged field section, in which all tags are unknown.
    mutating func tags(_ tags: inout UnknownTags)
}

/// A struct in a rarely used message, coded through a `FieldVisitor`. It defines no tagged fields and contains no
/// record batches.
package protocol WalkedStruct: WireStruct {
    /// Calls `fields` for each field of `version`, or of every version if `all` is set.
    mutating func walk(_ fields: inout some FieldVisitor & ~Copyable, _ version: Int16, all: Bool)
}

// These functions are never specialized: across 500 structs, that would undo the code size savings of `walk`.
extension WalkedStruct {
    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package init(from reader: inout ByteReader, version: Int16) throws(DecodeError) {
        self.init()
        var fields = FieldReader(reader, version: version)
        walk(&fields, version, all: false)
        reader = fields.reader
        if let error = fields.error { throw error }
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package func write(to writer: inout ByteWriter, version: Int16) {
        var copy = self
        var fields = FieldWriter(writer, version: version)
        copy.walk(&fields, version, all: false)
        writer = fields.finish()
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package func encodedSize(version: Int16) -> Int {
        var copy = self
        var fields = FieldSizer(version)
        copy.walk(&fields, version, all: false)
        return fields.size
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package func dump(version: Int16) -> FieldDump {
        var copy = self
        var fields = FieldDumper(version)
        copy.walk(&fields, version, all: false)
        return fields.dump
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package static func == (left: Self, right: Self) -> Bool {
        var left = left
        var right = right
        var fields = FieldComparer()
        left.walk(&fields, 0, all: true)
        fields.beginComparing()
        right.walk(&fields, 0, all: true)
        return fields.isEqual
    }
}
