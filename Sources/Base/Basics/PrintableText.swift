// Text of clients in terminals and log lines. Names of topics, groups and clients may contain control characters, which
// a terminal would execute.

extension StringProtocol {
    /// The text with escapes such as `\n`, `\t`, `\u{1b}` for control characters and marks of the writing direction.
    package var printable: String {
        guard unicodeScalars.contains(where: isHidden) else { return String(self) }
        var text = ""
        for scalar in unicodeScalars {
            switch scalar {
            case "\n": text += "\\n"
            case "\r": text += "\\r"
            case "\t": text += "\\t"
            default:
                if isHidden(scalar) {
                    text += "\\u{\(String(scalar.value, radix: 16))}"
                } else {
                    text.unicodeScalars.append(scalar)
                }
            }
        }
        return text
    }
}

private func isHidden(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    case 0..<0x20, 0x7f..<0xa0, 0x2028...0x202e, 0x2066...0x2069, 0xfeff: true
    default: false
    }
}
