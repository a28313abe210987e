// Parses hand-edited JSON for `martlet amqp import`, allowing comments (C style or `#`), trailing commas, non-breaking
// spaces and leading lines of other program output. These are replaced with spaces, so byte positions in error messages
// stay correct.

import Basics
import Bytes
import CommandKit

struct LenientJson {
    private let name: String
    private let source: [UInt8]
    /// The position of the first byte of each line. Lines end with LF (10), CR (13) or CRLF.
    private let lineStarts: [Int]

    /// `name` is the file name used in error messages.
    init(_ text: String, name: String) {
        let bytes = Array(text.utf8)
        self.name = name
        source = bytes
        let ends = bytes.indices.filter { bytes[$0] == 10 || bytes[$0] == 13 && !bytes[($0 + 1)...].starts(with: [10]) }
        lineStarts = [0] + ends.map { $0 + 1 }
    }

    func read() throws -> Json {
        let strict = try strictJsonBytes()
        do throws(JsonError) {
            return try JsonReader.read(ByteSlice(strict))
        } catch {
            // The parser has already consumed the newline that it found inside a string.
            if error.reason.contains("control character"), [10, 13].contains(source[error.position - 1]) {
                throw failure("invalid JSON: a string has no closing quote", at: error.position - 1)
            }
            guard error.position < source.count else {
                throw failure("invalid JSON: unexpected end of file", at: source.count)
            }
            let rest = String(decoding: source[error.position...].prefix(4), as: UTF8.self)
            // The parser reports a missing comma as a missing closing bracket.
            let reason =
                ["'}' is missing", "']' is missing"].contains(error.reason) ? "',' or \(error.reason)" : error.reason
            throw failure("invalid JSON: \(reason) before \(rest.prefix(1).printable)", at: error.position)
        }
    }

    /// Returns the 1-based line number.
    func line(at position: Int) -> Int {
        var low = 0
        var high = lineStarts.count
        while high - low > 1 {
            let middle = (low + high) / 2
            if lineStarts[middle] <= position { low = middle } else { high = middle }
        }
        return low + 1
    }

    /// Returns a usage failure with the line and column of a byte position. Columns do not count UTF-8 continuation
    /// bytes.
    func failure(_ reason: String, at position: Int) -> Failure {
        let number = line(at: position)
        let column = source[lineStarts[number - 1]..<position].count { $0 & 0xc0 != 0x80 } + 1
        return Failure("\(name), line \(number), column \(column): \(reason)", code: .usage)
    }

    private func strictJsonBytes() throws -> [UInt8] {
        var strict = source
        var position = 0
        // The last significant byte, and the position of a possible trailing comma.
        var (previous, comma): (UInt8?, Int?)
        while position < source.count {
            let byte = source[position]
            if byte == 32 || byte == 9 || byte == 10 || byte == 13 {
                position += 1
            } else if let end = try endOfIgnorableText(at: position, isBeforeDocument: previous == nil) {
                for index in position..<end { strict[index] = 32 }
                position = end
            } else {
                if let comma, "]}".utf8.contains(byte) { strict[comma] = 32 }
                comma = byte == UInt8(ascii: ",") && !"[{,:".utf8.contains(previous ?? byte) ? position : nil
                previous = byte
                position = byte == UInt8(ascii: "\"") ? endOfString(at: position) : position + 1
            }
        }
        guard previous != nil else { throw failure("no JSON found: no line begins with {", at: 0) }
        return strict
    }

    /// Returns the end of the comment or other ignorable text at `position`, or nil if JSON starts there.
    private func endOfIgnorableText(at position: Int, isBeforeDocument: Bool) throws -> Int? {
        let byte = source[position]
        let rest = source[position...]
        guard isBeforeDocument || byte == UInt8(ascii: "/") || byte == UInt8(ascii: "#") || byte == 0xc2 else {
            return nil
        }
        if rest.starts(with: "/*".utf8) {
            guard let end = rest.dropFirst(2).indices.first(where: { source[$0...].starts(with: "*/".utf8) }) else {
                throw failure("a comment has no closing */", at: position)
            }
            return end + 2
        }
        // Text copied from web pages is often indented with non-breaking spaces.
        if rest.starts(with: "\u{a0}".utf8) { return position + 2 }
        guard
            rest.starts(with: "//".utf8) || byte == UInt8(ascii: "#") || isBeforeDocument && !"{[\"".utf8.contains(byte)
        else {
            return nil
        }
        return rest.firstIndex { $0 == 10 || $0 == 13 } ?? source.count
    }

    /// An unterminated string ends at the newline, where the parser will report the error.
    private func endOfString(at start: Int) -> Int {
        var position = start + 1
        while position < source.count, source[position] != UInt8(ascii: "\""), source[position] != 10 {
            position += source[position] == UInt8(ascii: "\\") ? 2 : 1
        }
        return min(position + 1, source.count)
    }
}
