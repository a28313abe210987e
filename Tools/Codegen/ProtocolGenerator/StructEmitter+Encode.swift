// Generates the encoding and size methods. The sizes of adjacent fixed-size fields are summed at generation time into
// one constant.

import ProtocolSchema

extension StructEmitter {
    /// Emits a method that returns a bitmask of the tagged fields to write. Bit `n` represents the nth field in tag
    /// order.
    func emitPresentTags(_ text: inout SwiftText) {
        text.block("private func presentTags(_ version: Int16) -> UInt32") { text in
            text.line("var present: UInt32 = 0")
            for (bit, (_, field)) in taggedFields.enumerated() {
                let versions = condition(field.versions, afterFlexible: true).map { "\($0), " } ?? ""
                text.line("if \(versions)\(field.differsFromDefault) { present |= \(1 << bit) }")
            }
            text.line("return present")
        }
    }

    func emitWrite(_ text: inout SwiftText) {
        text.block("package func write(to writer: inout ByteWriter, version: Int16)") { text in
            declaringFlexible(&text) { text in
                forEachVersionRun(untaggedFields, &text) { text, run in
                    for field in run { text.line(write(field, flexible(for: field))) }
                }
                guard isFlexible else { return }
                if flexible == "flexible" {
                    text.block("if flexible") { emitWriteTags(&$0) }
                } else {
                    emitWriteTags(&text)
                }
            }
        }
    }

    private func emitWriteTags(_ text: inout SwiftText) {
        if taggedFields.isEmpty { return text.line("writer.writeTags(self.unknownTags)") }
        text.line("let present = presentTags(version)")
        text.line("var tags = TagWriter(&writer, self.unknownTags, known: present.nonzeroBitCount)")
        for (bit, (tag, field)) in taggedFields.enumerated() {
            text.block("if present & \(1 << bit) != 0") { text in
                text.line("tags.begin(&writer, tag: \(tag), size: \(size(field, "true")))")
                text.line(write(field, "true"))
            }
        }
        text.line("tags.finish(&writer)")
    }

    private var writeInteger: String { inlinesIntegers ? "writeInteger" : "writeCalled" }

    /// The statement that writes `field`.
    private func write(_ field: Field, _ flexible: String) -> String {
        let value = "self.\(field.swiftName)"
        let null = field.nullable == nil ? "" : "Nullable"
        let allowed = nullableArgument(field)
        switch field.type {
        case .primitive(let primitive):
            switch primitive {
            case .bool: return "writer.writeBool(\(value))"
            case .double: return "writer.writeDouble(\(value))"
            case .uuid: return "writer.writeUuid(\(value))"
            case .error: return "writer.writeErrorCode(\(value).rawValue)"
            case .string: return "writer.write\(null)String(\(value), \(flexible)\(allowed))"
            case .bytes: return "writer.write\(null)Bytes(\(value), \(flexible)\(allowed))"
            case .records: return "writer.writeRecords(\(value), \(flexible))"
            default: return "writer.\(writeInteger)(\(value))"
            }
        case .structure:
            if field.nullable == nil { return "\(value).write(to: &writer, version: version)" }
            return "writer.writeNullableStruct(\(value), version\(allowed)\(field.taggedArgument))"
        case .array(.structure):
            return "writer.write\(null)Structs(\(value), version, \(flexible)\(allowed))"
        case .array:
            return "writer.write\(null)Array(\(value), \(flexible)\(allowed))"
        }
    }

    private func nullableArgument(_ field: Field) -> String {
        guard let nullable = field.nullable,
            let partial = ProtocolGenerator.condition(nullable, in: field.versions)
        else { return "" }
        return ", nullable: \(partial)"
    }

    func emitSize(_ text: inout SwiftText) {
        text.block("package func encodedSize(version: Int16) -> Int") { text in
            declaringFlexible(&text) { text in
                var baseSize = 0
                for field in untaggedFields where condition(field.versions) == nil { baseSize += fixedSize(field) ?? 0 }
                let varies =
                    isFlexible || untaggedFields.contains { condition($0.versions) != nil || fixedSize($0) == nil }
                guard varies else { return text.line("return \(baseSize)") }
                text.line("var size = \(baseSize)")
                forEachVersionRun(untaggedFields, &text) { text, run in
                    let fixed = run.compactMap(fixedSize).reduce(0, +)
                    if fixed > 0, condition(run[0].versions) != nil { text.line("size += \(fixed)") }
                    for field in run where fixedSize(field) == nil {
                        text.line("size += \(size(field, flexible(for: field)))")
                    }
                }
                if isFlexible { emitTagSize(&text) }
                text.line("return size")
            }
        }
    }

    private func emitTagSize(_ text: inout SwiftText) {
        func section(_ text: inout SwiftText) {
            if taggedFields.isEmpty { return text.line("size += self.unknownTags.sectionSize(known: 0)") }
            text.line("let present = presentTags(version)")
            text.line("size += self.unknownTags.sectionSize(known: present.nonzeroBitCount)")
            for (bit, (tag, field)) in taggedFields.enumerated() {
                text.line("if present & \(1 << bit) != 0 { size += WireSize.tag(\(tag), \(size(field, "true"))) }")
            }
        }
        if flexible == "flexible" {
            text.block("if flexible") { section(&$0) }
        } else {
            section(&text)
        }
    }

    private func fixedSize(_ field: Field) -> Int? {
        guard case .primitive(let primitive) = field.type else { return nil }
        return primitive.fixedSize
    }

    /// The expression for the encoded size of `field`.
    private func size(_ field: Field, _ flexible: String) -> String {
        if let fixed = fixedSize(field) { return "\(fixed)" }
        let value = "self.\(field.swiftName)"
        let null = field.nullable == nil ? "" : "nullable"
        let allowed = nullableArgument(field)
        func call(_ name: String, _ arguments: String) -> String {
            let function = null.isEmpty ? name : null + name.prefix(1).uppercased() + name.dropFirst()
            return "WireSize.\(function)(\(value), \(arguments)\(allowed))"
        }
        switch field.type {
        case .primitive(.string): return call("string", flexible)
        case .primitive(.records): return "WireSize.records(\(value), \(flexible))"
        case .primitive: return call("bytes", flexible)
        case .structure: return null.isEmpty ? "\(value).encodedSize(version: version)" : call("struct", "version")
        case .array(.structure): return call("structs", "version, \(flexible)")
        case .array: return call("array", flexible)
        }
    }
}
