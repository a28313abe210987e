// Parses and writes rows of fields, separated by commas, semicolons, tabs or spaces, as in spreadsheets, Kafka's tools
// and rpk. As in RFC 4180, a quoted field may contain separators, line ends, and "" for a quotation mark.

/// A row with the number of its first line.
struct SeparatedRow {
    var line: Int
    var fields: [String]
}

enum SeparatedText {
    /// The supported separators, the most common first. A space stands for any number of spaces and tabs.
    static let separators: [Unicode.Scalar] = [",", ";", "\t", " "]

    /// Returns the rows of a text without empty rows and comments, which begin with `#`.
    static func rows(_ text: String, separator: Unicode.Scalar) -> [SeparatedRow] {
        var reader = RowReader(separator: separator)
        for scalar in text.unicodeScalars { reader.append(scalar) }
        reader.endRow()
        return reader.rows
    }

    /// Returns a row with commas, without a line end. `rows` can read it.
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
    /// The length up to the last quoted character. Spaces after it are removed.
    private var kept = 0
    private var isQuoted = false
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
        if isQuoted {
            if scalar == "\"" { isQuoted = false } else { keep(scalar) }
        } else if isLineEnd {
            if !(scalar == "\n" && last == "\r") { endRow() }
        } else if isComment {
            return
        } else if scalar == "\"", wasQuoted ? last == "\"" : field.isEmpty {
            // Two quotation marks in a quoted field mean one.
            if wasQuoted { keep(scalar) }
            isQuoted = true
            wasQuoted = true
        } else if scalar == separator || (separator == " " && scalar == "\t") {
            if separator != " " || !field.isEmpty || wasQuoted { endField() }
        } else if scalar == "#", fields.isEmpty, field.isEmpty, !wasQuoted {
            isComment = true
        } else if !(field.isEmpty && scalar.properties.isWhitespace) {
            field.append(scalar)
        }
    }

    private mutating func keep(_ scalar: Unicode.Scalar) {
        field.append(scalar)
        kept = field.count
    }

    private mutating func endField() {
        while field.count > kept, field.last?.properties.isWhitespace ?? false { field.removeLast() }
        fields.append(String(field))
        field = String.UnicodeScalarView()
        kept = 0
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
