// Splits a schema file into lines of whitespace-separated tokens. A line is a heading, a field, a closing brace or a
// description. `--` starts a description and `//` a comment.

/// A line's tokens, whether it opens a block, and the description after `--`.
struct Line: Equatable {
    var number: Int
    var tokens: [String]
    var opensBlock: Bool
    var text: String
}

enum Lexer {
    /// Tokenizes `source`, skipping blank lines and comments.
    static func lines(_ source: String) -> [Line] {
        var lines: [Line] = []
        var number = 0
        for raw in source.split(separator: "\n", omittingEmptySubsequences: false) {
            number += 1
            let (code, text) = splitDescription(raw)
            var tokens = code.split(whereSeparator: { $0 == " " || $0 == "\t" }).map(String.init)
            if tokens.first?.hasPrefix("//") == true { continue }
            let opens = tokens.last == "{"
            if opens { tokens.removeLast() }
            if tokens.isEmpty && text.isEmpty { continue }
            lines.append(Line(number: number, tokens: tokens, opensBlock: opens, text: text))
        }
        return lines
    }

    /// Splits a line at the first standalone `--`.
    private static func splitDescription(_ line: Substring) -> (Substring, String) {
        var previousBlank = true
        var index = line.startIndex
        while index < line.endIndex {
            let rest = line[index...]
            if previousBlank, rest.hasPrefix("-- ") || rest == "--" {
                return (line[..<index], trimmed(rest.dropFirst(2)))
            }
            previousBlank = line[index] == " "
            index = line.index(after: index)
        }
        return (line, "")
    }

    private static func trimmed(_ text: Substring) -> String {
        var text = text
        while text.first == " " { text.removeFirst() }
        while text.last == " " { text.removeLast() }
        return String(text)
    }
}
