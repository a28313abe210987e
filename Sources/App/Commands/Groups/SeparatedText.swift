// Reads and writes CSV-style rows delimited by commas, semicolons, tabs or spaces, as produced by spreadsheets, Kafka's
// tools and rpk. As in RFC 4180, a quoted field may contain separators, newlines, and "" for a quotation mark.

/// A parsed row and the line number on which it starts.
struct SeparatedRow {
    var line: Int
    var fields: [String]
}

enum SeparatedText {
    /// The supported separators, the most common first. A space stands for any number of spaces and tabs.
    static let separators: [Unicode.Scalar] = [",", ";", "\t", " "]

    /// Parses `text` into rows, skipping empty rows and `#` comments.
    static func rows(_ text: String, separator: Unicode.Scalar) -> [SeparatedRow] {
        var reader = RowReader(separator: separator)
        for scalar in text.unicodeScalars { reader.append(scalar) }
        reader.endRow()
        return reader.rows
    }

    /// Formats a comma-separated row that `rows` can parse, without a trailing newline.
    static func row(_ fields: [String]) -> String {
        fields.map { field in
            let isPlain =
                !field.isEmpty
                && field.unicodeScalars.allSatisfy {
                    $0 != "," && $0 != ";" && $0 != "\"" && $0 != "#" && $0 != "\u{feff}" && !$0.properties.isWhitespace
                        && $0.value >= 0x20
                }
            // Split by scalar, because a quotation mark followed by a combining accent is a different `Character`.
            let parts = field.unicodeScalars.split(separator: "\"", omittingEmptySubsequences: false).map { String($0) }
            return isPlain ? field : "\"" + parts.joined(separator: "\"\"") + "\""
        }.joined(separator: ",")
    }
}

private struct RowReader {
    let separator: Unicode.Scalar
    private(set) var rows: [SeparatedRow] = []
    private var fields: [String] = []
    private var field = String.UnicodeScalarView()
    /// The field's length up to its last quoted character. Trailing whitespace is trimmed only beyond this point.
    private var quotedLength = 0
    private var isInsideQuotes = false
    private var wasQuoted = false
    private var isComment = false
    private var last: Unicode.Scalar = "\n"
    private var line = 1
    private var firstLine = 1

    init(separator: Unicode.Scalar) { self.separator = separator }

    mutating func append(_ scalar: Unicode.Scalar) {
        defer { last = scalar }
        let isLineEnd = scalar == "\n" || scalar == "\r"
        if scalar == "\r" || (scalar == "\n" && last != "\r") { line += 1 }
        if isInsideQuotes {
            if scalar == "\"" { isInsideQuotes = false } else { appendQuoted(scalar) }
        } else if isLineEnd {
            if !(scalar == "\n" && last == "\r") { endRow() }
        } else if isComment {
            return
        } else if scalar == "\"", wasQuoted ? last == "\"" : field.isEmpty {
            // A doubled quotation mark in a quoted field is an escaped one.
            if wasQuoted { appendQuoted(scalar) }
            isInsideQuotes = true
            wasQuoted = true
        } else if scalar == separator || (separator == " " && scalar == "\t") {
            if separator != " " || !field.isEmpty || wasQuoted { endField() }
        } else if scalar == "#", fields.isEmpty, field.isEmpty, !wasQuoted {
            isComment = true
        } else if !(field.isEmpty && scalar.properties.isWhitespace) {
            field.append(scalar)
        }
    }

    private mutating func appendQuoted(_ scalar: Unicode.Scalar) {
        field.append(scalar)
        quotedLength = field.count
    }

    private mutating func endField() {
        while field.count > quotedLength, field.last?.properties.isWhitespace ?? false { field.removeLast() }
        fields.append(String(field))
        field = String.UnicodeScalarView()
        quotedLength = 0
        wasQuoted = false
    }

    mutating func endRow() {
        if !field.isEmpty || wasQuoted || (separator != " " && !fields.isEmpty) { endField() }
        if !fields.allSatisfy(\.isEmpty) { rows.append(SeparatedRow(line: firstLine, fields: fields)) }
        fields = []
        isComment = false
        firstLine = line
    }
}
