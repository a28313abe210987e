// Searches optional values and arrays for values that a version of a message does not have.

/// The paths that `unsupportedField` of a generated struct returns for the fields of its parts.
package enum FieldPath {
    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package static func unsupported(_ value: some WireStruct, version: Int16) -> String? {
        value.unsupportedField(version: version).map { ".\($0)" }
    }

    @inline(never)
    @_semantics("optimize.sil.specialize.generic.never")
    package static func unsupported<Value: WireStruct>(_ value: Value?, version: Int16) -> String? {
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
