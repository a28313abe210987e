// Finds fields in nested structs and arrays whose values cannot be encoded in a given message version.

/// Builds the nested field paths returned by the generated `unsupportedField` methods.
package enum FieldPath {
    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package static func unsupported(_ value: some WireStruct, _ version: Int16) -> String? {
        value.unsupportedField(version: version).map { ".\($0)" }
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package static func unsupported<Value: WireStruct>(_ value: Value?, _ version: Int16) -> String? {
        value?.unsupportedField(version: version).map { ".\($0)" }
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package static func unsupported(_ values: [some WireStruct], _ version: Int16) -> String? {
        for (index, value) in values.enumerated() {
            if let field = value.unsupportedField(version: version) { return "[\(index)].\(field)" }
        }
        return nil
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package static func unsupported<Value: WireStruct>(_ values: [Value]?, _ version: Int16) -> String? {
        values.flatMap { unsupported($0, version) }
    }
}
