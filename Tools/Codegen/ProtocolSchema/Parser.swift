// Parses a schema file into messages, reporting unknown syntax with file and line. Rules that span lines are in
// `Validation`.

/// Reads one schema file.
public struct Parser {
    private let file: String
    private var lines: ArraySlice<Line>
    private var structs: [Structure] = []

    private init(_ source: String, file: String) {
        self.file = file
        lines = Lexer.lines(source)[...]
    }

    /// Parses the messages in `source`. `file` is used in error messages.
    public static func parse(_ source: String, file: String) throws(SchemaError) -> [Message] {
        var parser = Parser(source, file: file)
        var messages: [Message] = []
        while !parser.lines.isEmpty { messages.append(try parser.message()) }
        return messages
    }

    private mutating func message() throws(SchemaError) -> Message {
        var text = ""
        while let line = lines.first, line.tokens.isEmpty {
            text += text.isEmpty ? line.text : " " + line.text
            lines.removeFirst()
        }
        guard let head = lines.popFirst() else { throw SchemaError(file, 0, "a description without a message") }
        guard head.opensBlock, head.tokens.count >= 2, let kind = MessageKind(rawValue: head.tokens[0]) else {
            throw SchemaError(file, head.number, "expected '<kind> <Name> … {'")
        }
        let (attributes, versions) = try headAttributes(head)
        structs = []
        let fields = try block(within: versions)
        let root = Structure(name: head.tokens[1], versions: versions, fields: fields, text: text, line: head.number)
        var message = Message(
            kind: kind, name: head.tokens[1], versions: versions, text: text, root: root, structs: structs, file: file,
            line: head.number)
        message.key = try attributes["key"].map { token throws(SchemaError) in try number(token, head.number) }
        if let flexible = attributes["flexible"] {
            guard let range = VersionRange(flexible), range.upper == VersionRange.open else {
                throw SchemaError(file, head.number, "flexible wants a range with an open end")
            }
            message.flexibleFrom = range.lower
        }
        message.listeners = attributes["listeners"]?.split(separator: ",").map(String.init) ?? []
        message.unstableFrom = try attributes["unstable"].map { token throws(SchemaError) in
            try number(token, head.number)
        }
        return message
    }

    private func headAttributes(_ head: Line) throws(SchemaError) -> ([String: String], VersionRange) {
        var attributes: [String: String] = [:]
        var tokens = head.tokens.dropFirst(2)
        while let name = tokens.popFirst() {
            guard ["key", "type", "versions", "flexible", "listeners", "unstable"].contains(name) else {
                throw SchemaError(file, head.number, "unknown word '\(name)'")
            }
            guard let value = tokens.popFirst() else { throw SchemaError(file, head.number, "'\(name)' wants a value") }
            attributes[name == "type" ? "key" : name] = value
        }
        guard let text = attributes["versions"], let versions = VersionRange(text), versions.upper < VersionRange.open
        else { throw SchemaError(file, head.number, "a message has 'versions' with two ends") }
        return (attributes, versions)
    }

    private func number(_ token: String, _ line: Int) throws(SchemaError) -> Int {
        guard let value = Int(token) else { throw SchemaError(file, line, "'\(token)' is no number") }
        return value
    }

    /// Parses fields up to the closing brace, adding any nested struct declarations to `structs`.
    private mutating func block(within versions: VersionRange) throws(SchemaError) -> [Field] {
        var fields: [Field] = []
        while let line = lines.popFirst() {
            if line.tokens == ["}"] { return fields }
            if line.tokens.first == "struct" {
                try structure(line, within: versions)
            } else {
                fields.append(try field(line, within: versions))
            }
        }
        throw SchemaError(file, 0, "a block is not closed")
    }

    private mutating func structure(_ line: Line, within versions: VersionRange) throws(SchemaError) {
        guard line.opensBlock, line.tokens.count >= 2 else {
            throw SchemaError(file, line.number, "expected 'struct <Name> {'")
        }
        var effectiveVersions = versions
        if line.tokens.count > 2 {
            guard line.tokens.count == 3, let range = VersionRange(line.tokens[2])?.intersection(versions) else {
                throw SchemaError(
                    file, line.number, "'\(line.tokens.dropFirst(2).joined(separator: " "))' are no versions here")
            }
            effectiveVersions = range
        }
        let fields = try block(within: effectiveVersions)
        structs.append(
            Structure(
                name: line.tokens[1], versions: effectiveVersions, fields: fields, text: line.text, line: line.number))
    }

    private mutating func field(_ line: Line, within versions: VersionRange) throws(SchemaError) -> Field {
        guard line.tokens.count >= 2 else { throw SchemaError(file, line.number, "a field has a name and a type") }
        let (type, nullableText) = try fieldType(line.tokens[1], line.number)
        var field = Field(name: line.tokens[0], type: type, versions: versions, text: line.text, line: line.number)
        try fieldAttributes(&field, line.tokens.dropFirst(2), within: versions)
        if let nullableText {
            let range = nullableText.isEmpty ? field.versions : VersionRange(nullableText)?.intersection(field.versions)
            guard let range else {
                throw SchemaError(file, line.number, "'\(nullableText)' are no versions of this field")
            }
            field.nullable = range
        }
        if line.opensBlock {
            guard let name = type.structName else {
                throw SchemaError(file, line.number, "a field of type \(type) has no fields of its own")
            }
            let fields = try block(within: field.versions)
            structs.append(
                Structure(name: name, versions: field.versions, fields: fields, text: line.text, line: line.number))
        }
        return field
    }

    private func fieldAttributes(
        _ field: inout Field, _ tokens: ArraySlice<String>, within versions: VersionRange
    ) throws(SchemaError) {
        var tokens = tokens
        while let token = tokens.popFirst() {
            switch token {
            case "=", "tag", "is", "answers", "refused":
                guard let value = tokens.popFirst() else {
                    throw SchemaError(file, field.line, "'\(token)' wants a value")
                }
                if token == "=" { field.defaultValue = value }
                if token == "is" { field.entity = value }
                if token == "answers" { field.answers = try fieldType(value, field.line).0 }
                if token == "refused" { field.refusedValue = value }
                if token == "tag" { field.tag = try number(value, field.line) }
            case "ignorable": field.ignorable = true
            case "mapKey": field.mapKey = true
            case "inflexible": field.inflexible = true
            default:
                guard let range = VersionRange(token) else {
                    throw SchemaError(file, field.line, "unknown word '\(token)'")
                }
                guard let effectiveVersions = range.intersection(versions) else {
                    throw SchemaError(file, field.line, "no version of the struct is in \(range)")
                }
                field.versions = effectiveVersions
            }
        }
    }

    /// Returns the type and the nullable versions after its `?`: empty for a bare `?`, nil without one.
    private func fieldType(_ token: String, _ line: Int) throws(SchemaError) -> (FieldType, String?) {
        var name = token[...]
        var nullable: String?
        if let mark = token.firstIndex(of: "?") {
            name = token[..<mark]
            nullable = String(token[token.index(after: mark)...])
        }
        var isArray = false
        if name.hasPrefix("["), name.hasSuffix("]") {
            isArray = true
            name = name.dropFirst().dropLast()
        }
        let element: FieldType
        if let primitive = Primitive(rawValue: String(name)) {
            element = .primitive(primitive)
        } else if name.first?.isUppercase == true, name.allSatisfy({ $0.isLetter || $0.isNumber }) {
            element = .structure(String(name))
        } else {
            throw SchemaError(file, line, "'\(token)' is no type")
        }
        return (isArray ? .array(element) : element, nullable)
    }
}
