// Steps through one line of JSON without building a tree of values, so that strings stay slices of the line.
//
// The cursor accepts a subset of what `JsonReader` accepts, and gives no reasons. After a method returns nil or false,
// the position is undefined, and the caller leaves the line to `JsonReader`.

import Bytes

struct JsonCursor {
    /// Well below the limit of `JsonReader`.
    private static let maxDepth = 32

    /// Valid UTF-8.
    private let line: ByteSlice
    private var position = 0

    init(_ line: ByteSlice) { self.line = line }

    /// The byte at the position, or 0 at the end, which no token contains.
    private var next: UInt8 { position < line.count ? line[position] : 0 }

    /// A line feed is not skipped, because a value that spans lines is stored without its indentation.
    private mutating func skipSpace() { while next == 0x20 || next == 0x09 || next == 0x0d { position += 1 } }

    /// Skips white space, and returns whether the line ends there.
    mutating func skipToEnd() -> Bool {
        skipSpace()
        return position == line.count
    }

    /// Skips white space, and `token` if it follows. The cursor stays usable if it does not.
    mutating func skip(_ token: Unicode.Scalar) -> Bool {
        skipSpace()
        guard next == UInt8(ascii: token) else { return false }
        position += 1
        return true
    }

    // MARK: Containers

    /// Calls `body` at each element of an array or object, whose opening bracket has been skipped.
    mutating func readElements(until closing: Unicode.Scalar, body: (inout JsonCursor) -> Bool) -> Bool {
        if skip(closing) { return true }
        repeat {
            guard body(&self) else { return false }
        } while skip(",")
        return skip(closing)
    }

    /// Reads a member's name and the colon after it. Returns the name's position, unless it has escapes.
    mutating func readName() -> Range<Int>? {
        guard let name = skipString(), !name.hasEscapes, skip(":") else { return nil }
        return name.range
    }

    func isText(_ text: String, at range: Range<Int>) -> Bool {
        text.utf8.count == range.count && line[range].isText(text)
    }

    func text(at range: Range<Int>) -> String { line[range].string }

    // MARK: Values

    /// Reads a string's content, nil for null, or the text of any other value.
    mutating func readBytes(into bytes: inout ByteSlice?) -> Bool {
        skipSpace()
        let start = position
        if next == UInt8(ascii: "\"") {
            guard let string = skipString() else { return false }
            bytes = content(of: string)
            return bytes != nil
        }
        guard skipValue() else { return false }
        bytes = line[start] == UInt8(ascii: "n") ? nil : line[start..<position]
        return true
    }

    mutating func readString() -> String? {
        guard let string = skipString() else { return nil }
        return content(of: string)?.string
    }

    /// Reads an integer of up to 18 digits, or nil for null.
    mutating func readInteger(into integer: inout Int64?) -> Bool {
        skipSpace()
        integer = nil
        if next == UInt8(ascii: "n") { return skipLiteral("null") }
        let isNegative = next == UInt8(ascii: "-")
        let start = position + (isNegative ? 1 : 0)
        guard skipInteger(), position - start <= 18 else { return false }
        var magnitude: Int64 = 0
        for index in start..<position { magnitude = magnitude * 10 + Int64(line[index] - UInt8(ascii: "0")) }
        integer = isNegative ? -magnitude : magnitude
        return true
    }

    mutating func skipValue(depth: Int = 0) -> Bool {
        guard depth < JsonCursor.maxDepth else { return false }
        skipSpace()
        switch next {
        case UInt8(ascii: "\""): return skipString() != nil
        case UInt8(ascii: "t"): return skipLiteral("true")
        case UInt8(ascii: "f"): return skipLiteral("false")
        case UInt8(ascii: "n"): return skipLiteral("null")
        case UInt8(ascii: "["):
            position += 1
            return readElements(until: "]") { $0.skipValue(depth: depth + 1) }
        case UInt8(ascii: "{"):
            position += 1
            return readElements(until: "}") { cursor in
                guard cursor.skipString() != nil, cursor.skip(":") else { return false }
                return cursor.skipValue(depth: depth + 1)
            }
        default: return skipNumber()
        }
    }

    private mutating func skipLiteral(_ literal: String) -> Bool {
        for byte in literal.utf8 {
            guard next == byte else { return false }
            position += 1
        }
        return true
    }

    // MARK: Numbers

    private mutating func skipNumber() -> Bool {
        guard skipInteger() else { return false }
        if next == UInt8(ascii: ".") {
            position += 1
            guard skipDigits() else { return false }
        }
        guard next == UInt8(ascii: "e") || next == UInt8(ascii: "E") else { return true }
        position += 1
        if next == UInt8(ascii: "+") || next == UInt8(ascii: "-") { position += 1 }
        return skipDigits()
    }

    private mutating func skipInteger() -> Bool {
        if next == UInt8(ascii: "-") { position += 1 }
        guard next == UInt8(ascii: "0") else { return skipDigits() }
        position += 1
        return true
    }

    private mutating func skipDigits() -> Bool {
        let start = position
        while (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(next) { position += 1 }
        return position > start
    }

    // MARK: Strings

    /// A valid string in the line.
    private struct StringToken {
        /// Without the quotation marks.
        var range: Range<Int>
        var hasEscapes: Bool
        /// The content of a string with `\u` escapes, which only `JsonReader` decodes.
        var decoded: ByteSlice?
    }

    private mutating func skipString() -> StringToken? {
        guard skip("\"") else { return nil }
        let start = position
        var hasEscapes = false
        var hasUnicodeEscapes = false
        position = JsonText.endOfPlainRun(in: line, from: position)
        while next != UInt8(ascii: "\"") {
            guard next == UInt8(ascii: "\\") else { return nil }
            position += 1
            guard next == UInt8(ascii: "u") || JsonCursor.unescaped(next) != nil else { return nil }
            hasEscapes = true
            hasUnicodeEscapes = hasUnicodeEscapes || next == UInt8(ascii: "u")
            position = JsonText.endOfPlainRun(in: line, from: position + 1)
        }
        var string = StringToken(range: start..<position, hasEscapes: hasEscapes)
        position += 1
        guard hasUnicodeEscapes else { return string }
        guard let text = (try? JsonReader.read(line[start - 1..<position]))?.text else { return nil }
        string.decoded = ByteSlice(text.utf8)
        return string
    }

    private func content(of string: StringToken) -> ByteSlice? {
        guard string.hasEscapes else { return line[string.range] }
        if let decoded = string.decoded { return decoded }
        var writer = ByteWriter(capacity: string.range.count)
        var index = string.range.lowerBound
        while index < string.range.upperBound {
            guard line[index] == UInt8(ascii: "\\") else {
                writer.writeInteger(line[index])
                index += 1
                continue
            }
            guard let byte = JsonCursor.unescaped(line[index + 1]) else { return nil }
            writer.writeInteger(byte)
            index += 2
        }
        return writer.finishSlice()
    }

    private static func unescaped(_ letter: UInt8) -> UInt8? {
        switch letter {
        case UInt8(ascii: "n"): 0x0a
        case UInt8(ascii: "t"): 0x09
        case UInt8(ascii: "r"): 0x0d
        case UInt8(ascii: "b"): 0x08
        case UInt8(ascii: "f"): 0x0c
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): letter
        default: nil
        }
    }
}
