// How the bytes of a record are shown: as text where they are text, and otherwise as hexadecimal numbers.

import Bytes

enum RecordText {
    private static let previewMax = 300
    /// More of a value is only in the file.
    static let shownMax = 64 << 10

    /// The beginning, in one line.
    static func preview(_ bytes: ByteSlice?, whole: Int) -> Html {
        guard let bytes else { return "<span class=\"off\">null</span>" }
        guard !bytes.isEmpty else { return "<span class=\"off\">empty</span>" }
        let text = text(bytes.prefix(previewMax))
        let more: Html = whole > min(bytes.count, previewMax) ? " <span class=\"off\">… \(Figures.bytes(whole))</span>" : .none
        return "<span class=\"data\">\(text ?? hexadecimal(bytes.prefix(48)))</span>\(more)"
    }

    static func fileEnding(_ value: ByteSlice) -> String {
        let begin = value.prefix(1).array
        if begin == [UInt8(ascii: "{")] || begin == [UInt8(ascii: "[")], (try? JsonReader.read(value)) != nil { return "json" }
        return text(value) == nil ? "bin" : "txt"
    }

    /// Nil if the bytes are no text. A cut may go through the last character.
    static func text(_ bytes: ByteSlice, isCut: Bool = true) -> String? {
        for cut in 0..<(isCut ? 4 : 1) where bytes.count >= cut {
            guard let text = bytes.prefix(bytes.count - cut).validString else { continue }
            let isBinary = text.utf8.contains { $0 < 0x20 && $0 != 0x09 && $0 != 0x0a && $0 != 0x0d }
            return isBinary ? nil : text
        }
        return nil
    }

    static func hexadecimal(_ bytes: ByteSlice) -> String {
        bytes.array.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined(separator: " ")
    }

    /// The whole, with JSON in lines. `whole` is the size of what the bytes are the beginning of.
    static func block(_ bytes: ByteSlice?, whole: Int = 0) -> Html {
        guard let bytes else { return "<p class=\"off\">null</p>" }
        guard !bytes.isEmpty else { return "<p class=\"off\">empty</p>" }
        let (shown, size) = (bytes.prefix(shownMax), max(whole, bytes.count))
        let rest: Html =
            size > shownMax
            ? "<p class=\"hint\">The first \(Figures.bytes(shownMax)) of \(Figures.bytes(size)).</p>" : .none
        let text: String
        if size <= shownMax, (try? JsonReader.read(bytes)) != nil {
            text = JsonLayout.lines(shown)
        } else {
            text = RecordText.text(shown, isCut: size > shownMax) ?? dump(shown.prefix(4096))
        }
        return "<pre class=\"data\" tabindex=\"0\">\(text)</pre>\(rest)"
    }

    /// Lines of 16 bytes with their position, and the letters among them.
    private static func dump(_ bytes: ByteSlice) -> String {
        stride(from: 0, to: bytes.count, by: 16).map { start in
            let line = bytes.dropFirst(start).prefix(16)
            let position = String(start, radix: 16)
            let numbers = hexadecimal(line)
            let letters = line.array.map { $0 >= 0x20 && $0 < 0x7f ? String(Unicode.Scalar($0)) : "." }.joined()
            return String(repeating: "0", count: max(0, 6 - position.count)) + position + "  " + numbers
                + String(repeating: " ", count: max(0, 47 - numbers.count)) + "  " + letters
        }.joined(separator: "\n")
    }
}

/// Lays out JSON in lines. The text of each value stays as it was written.
enum JsonLayout {
    static func lines(_ bytes: ByteSlice) -> String {
        var text: [UInt8] = []
        var (depth, isInText, isEscaped) = (0, false, false)
        func breakLine() { text += [0x0a] + Array(repeating: 0x20, count: depth * 2) }
        let all = bytes.array
        for (index, byte) in all.enumerated() {
            if isInText {
                text.append(byte)
                if byte == UInt8(ascii: "\""), !isEscaped { isInText = false }
                isEscaped = byte == UInt8(ascii: "\\") && !isEscaped
                continue
            }
            switch byte {
            case UInt8(ascii: "\""):
                text.append(byte)
                isInText = true
            case UInt8(ascii: "{"), UInt8(ascii: "["):
                text.append(byte)
                let next = all[(index + 1)...].first { !isSpace($0) }
                if next == UInt8(ascii: "}") || next == UInt8(ascii: "]") { continue }
                depth += 1
                breakLine()
            case UInt8(ascii: "}"), UInt8(ascii: "]"):
                if let last = text.last, last != UInt8(ascii: "{"), last != UInt8(ascii: "[") {
                    depth -= 1
                    breakLine()
                }
                text.append(byte)
            case UInt8(ascii: ","):
                text.append(byte)
                breakLine()
            case UInt8(ascii: ":"): text += [byte, 0x20]
            case _ where isSpace(byte): continue
            default: text.append(byte)
            }
        }
        return String(decoding: text, as: UTF8.self)
    }

    private static func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0a || byte == 0x0d }
}
