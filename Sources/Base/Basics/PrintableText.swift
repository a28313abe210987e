// Escapes client-supplied text for terminals and logs. Topic, group and client names may contain control characters
// that a terminal would interpret.

extension StringProtocol {
    /// The text with control characters and bidirectional formatting characters replaced by escapes such as `\n`, `\t`
    /// and `\u{1b}`.
    package var printable: String {
        guard unicodeScalars.contains(where: needsEscaping) else { return String(self) }
        var text = ""
        for scalar in unicodeScalars {
            switch scalar {
            case "\n": text += "\\n"
            case "\r": text += "\\r"
            case "\t": text += "\\t"
            default:
                if needsEscaping(scalar) {
                    text += "\\u{\(String(scalar.value, radix: 16))}"
                } else {
                    text.unicodeScalars.append(scalar)
                }
            }
        }
        return text
    }
}

private func needsEscaping(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    case 0..<0x20, 0x7f..<0xa0, 0x2028...0x202e, 0x2066...0x2069, 0xfeff: true
    default: false
    }
}
