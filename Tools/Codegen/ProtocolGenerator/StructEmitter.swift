// Generates the Swift struct for one schema struct: its fields, its unknown tagged fields and its `WireStruct`
// conformance. Extensions generate the decoding, encoding and inspection methods.

import ProtocolSchema

/// Emits a message's root struct or one of its nested structs.
struct StructEmitter {
    let message: Message
    let structure: Structure

    /// The expression that tests for a flexible version in generated code. A literal if the result is the same for all
    /// versions.
    var flexible: String {
        guard let from = message.flexibleFrom, from <= structure.versions.upper else { return "false" }
        return from <= structure.versions.lower ? "true" : "flexible"
    }

    var isFlexible: Bool { flexible != "false" }
    /// Produce and Fetch inline integer coding. Elsewhere, a call per field is fast enough and halves the code size.
    var inlinesIntegers: Bool { message.name.hasPrefix("Produce") || message.name.hasPrefix("Fetch") }
    var untaggedFields: [Field] { structure.fields.filter { $0.tag == nil } }
    var taggedFields: [(tag: Int, field: Field)] {
        structure.fields.compactMap { field in field.tag.map { ($0, field) } }.sorted { $0.tag < $1.tag }
    }

    func flexible(for field: Field) -> String { field.inflexible ? "false" : flexible }

    func condition(_ range: VersionRange) -> String? { ProtocolGenerator.condition(range, in: structure.versions) }

    /// Calls `body` for each run of adjacent fields with the same versions, wrapped in a version check if needed.
    func forEachVersionRun(_ fields: [Field], _ text: inout SwiftText, _ body: (inout SwiftText, [Field]) -> Void) {
        var rest = fields[...]
        while let first = rest.first {
            let run = Array(rest.prefix { $0.versions == first.versions })
            rest = rest.dropFirst(run.count)
            if let condition = condition(first.versions) {
                text.block("if \(condition)") { body(&$0, run) }
            } else {
                body(&text, run)
            }
        }
    }

    /// Emits `body`, preceded by a `flexible` variable if the emitted code uses it.
    func declaringFlexible(_ text: inout SwiftText, _ body: (inout SwiftText) -> Void) {
        var probe = SwiftText()
        body(&probe)
        if flexible == "flexible", let from = message.flexibleFrom, probe.text.contains("flexible") {
            text.line("let flexible = version >= \(from)")
        }
        body(&text)
    }

    /// Emits the stored properties and the default initializer. Defaults are assigned in the initializer, because each
    /// property initial value would compile to a separate function.
    func emitFields(_ text: inout SwiftText) {
        for field in structure.fields {
            text.line("/// \(field.text)")
            text.line("package var \(field.swiftName): \(field.swiftType)")
        }
        if isFlexible {
            text.line("/// Tagged fields that this release does not know, kept and written back.")
            text.line("package var unknownTags: UnknownTags")
        }
        text.line("")
        text.block("package init()") { text in
            for field in structure.fields { text.line("self.\(field.swiftName) = \(field.swiftDefault)") }
            if isFlexible { text.line("self.unknownTags = UnknownTags()") }
        }
    }

    func emitBody(_ text: inout SwiftText) {
        emitFields(&text)
        text.line("")
        if isWalked {
            emitWalk(&text)
            return emitUnsupported(&text)
        }
        emitDecode(&text)
        text.line("")
        if !taggedFields.isEmpty {
            emitPresentTags(&text)
            text.line("")
        }
        emitWrite(&text)
        text.line("")
        emitSize(&text)
        text.line("")
        emitDump(&text)
        emitUnsupported(&text)
    }
}
