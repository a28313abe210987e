// Parses `server.properties` files like java.util.Properties, accepting the encodings that common editors produce.

package import Basics

/// Returns the text of a properties file in UTF-8 or UTF-16, with or without a byte order mark. Comments may have any
/// encoding.
package func propertiesText(_ bytes: [UInt8]) throws(TextEncodingError) -> String {
    do throws(TextEncodingError) {
        return try decodeText(bytes)
    } catch {
        guard case .notUtf8 = error.reason else { throw error }
        return try decodeText(withAsciiComments(bytes))
    }
}

/// Replaces non-ASCII bytes in comments with question marks.
private func withAsciiComments(_ bytes: [UInt8]) -> [UInt8] {
    let lineFeed = UInt8(ascii: "\n")
    var isContinued = false
    let lines = bytes.split(separator: lineFeed, omittingEmptySubsequences: false).map { line -> [UInt8] in
        let isCommentLine = !isContinued && isComment(line.drop(while: isSpace))
        isContinued = !isCommentLine && line.last == backslash
        return isCommentLine ? line.map { $0 < 0x80 ? $0 : UInt8(ascii: "?") } : Array(line)
    }
    return Array(lines.joined(separator: [lineFeed]))
}

/// Parses a properties file like java.util.Properties. Keys and values are separated by `=`, `:` or whitespace,
/// comments start with `#` or `!`, and a trailing backslash continues the line. The parser works on bytes so that a
/// combining character cannot hide the preceding separator. `file` appears in error messages.
package func parseProperties(_ text: String, file: String = "") -> [ConfiguredValue] {
    var values: [ConfiguredValue] = []
    var pending: (line: Int, text: [UInt8])?
    func source(ofLine line: Int) -> String { file.isEmpty ? "line \(line)" : "\(file):\(line)" }
    for (index, line) in lines(of: text).enumerated() {
        let content = line.drop(while: isSpace)
        if pending == nil, content.isEmpty || isComment(content) { continue }
        let isContinued = content.reversed().prefix { $0 == backslash }.count % 2 == 1
        var joined = pending ?? (index + 1, [])
        joined.text += isContinued ? content.dropLast() : content
        pending = isContinued ? joined : nil
        if !isContinued { values.append(splitProperty(joined.text, source: source(ofLine: joined.line))) }
    }
    if let pending, !pending.text.isEmpty {
        values.append(splitProperty(pending.text, source: source(ofLine: pending.line)))
    }
    return values
}

/// Splits the text at LF, CR and CRLF.
private func lines(of text: String) -> [ArraySlice<UInt8>] {
    let lineFeed = UInt8(ascii: "\n")
    let carriageReturn = UInt8(ascii: "\r")
    return Array(text.utf8).split(separator: lineFeed, omittingEmptySubsequences: false).flatMap { line in
        let line = line.last == carriageReturn ? line.dropLast() : line
        return line.split(separator: carriageReturn, omittingEmptySubsequences: false)
    }
}

private func isComment(_ line: ArraySlice<UInt8>) -> Bool { line.first.map("#!".utf8.contains) ?? false }

private func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0c }

private let backslash = UInt8(ascii: "\\")

private func splitProperty(_ line: [UInt8], source: String) -> ConfiguredValue {
    let isSeparator = { (byte: UInt8) in byte == UInt8(ascii: "=") || byte == UInt8(ascii: ":") }
    var end = line.startIndex
    while end < line.endIndex, !isSeparator(line[end]), !isSpace(line[end]) { end += line[end] == backslash ? 2 : 1 }
    end = min(end, line.endIndex)
    var value = line[end...].drop(while: isSpace)
    if let first = value.first, isSeparator(first) { value = value.dropFirst().drop(while: isSpace) }
    value = value.dropLast(value.reversed().prefix(while: isSpace).count)
    return ConfiguredValue(key: unescaped(line[..<end]), value: unescaped(value), origin: .file, source: source)
}

/// Decodes the `\t`, `\n`, `\r`, `\f` and `\uXXXX` escapes. A backslash before any other byte is dropped.
private func unescaped(_ bytes: ArraySlice<UInt8>) -> String {
    var text: [UInt8] = []
    var rest = bytes
    while let byte = rest.popFirst() {
        guard byte == backslash else {
            text.append(byte)
            continue
        }
        guard let escaped = rest.popFirst() else { break }
        switch escaped {
        case UInt8(ascii: "t"): text.append(0x09)
        case UInt8(ascii: "n"): text.append(0x0a)
        case UInt8(ascii: "r"): text.append(0x0d)
        case UInt8(ascii: "f"): text.append(0x0c)
        case UInt8(ascii: "u"): text += Array(String(escapedCharacter(&rest)).utf8)
        default: text.append(escaped)
        }
    }
    return String(decoding: text, as: UTF8.self)
}

/// Parses the digits after `\u`. A character above U+FFFF needs two escapes, as in UTF-16.
private func escapedCharacter(_ rest: inout ArraySlice<UInt8>) -> Character {
    func codeUnit(_ digits: ArraySlice<UInt8>) -> UInt32? {
        UInt32(String(decoding: digits.prefix(4), as: UTF8.self), radix: 16)
    }
    guard let first = codeUnit(rest) else {
        rest = rest.dropFirst(4)
        return "\u{fffd}"
    }
    rest = rest.dropFirst(4)
    guard (0xd800..<0xdc00).contains(first) else { return Unicode.Scalar(first).map(Character.init) ?? "\u{fffd}" }
    let escapePrefix: [UInt8] = [backslash, UInt8(ascii: "u")]
    guard rest.starts(with: escapePrefix), let second = codeUnit(rest.dropFirst(2)), (0xdc00..<0xe000).contains(second)
    else {
        return "\u{fffd}"
    }
    rest = rest.dropFirst(6)
    return Unicode.Scalar(0x10000 + (first - 0xd800) << 10 + (second - 0xdc00)).map(Character.init) ?? "\u{fffd}"
}
