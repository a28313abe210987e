// Quotes names in suggested shell commands. Clients choose group names, so an unquoted name could inject a command when
// an operator pastes it.

extension StringProtocol {
    /// The text as a single bash or zsh argument, quoted if necessary.
    package var shellQuoted: String {
        let isPlain =
            !isEmpty
            && unicodeScalars.allSatisfy {
                $0.properties.isAlphabetic || $0.properties.numericType != nil
                    || "._-:/@+,=".unicodeScalars.contains($0)
            }
        if isPlain { return String(self) }
        if printable == String(self) {
            let parts = String(self).unicodeScalars.split(separator: "'", omittingEmptySubsequences: false).map {
                String($0)
            }
            return "'" + parts.joined(separator: "'\\''") + "'"
        }
        // Use ANSI-C quoting, so that control characters never reach the terminal.
        return "$'" + unicodeScalars.map(escaped).joined() + "'"
    }

    private func escaped(_ scalar: Unicode.Scalar) -> String {
        if scalar == "'" || scalar == "\\" { return "\\" + String(scalar) }
        guard String(scalar).printable != String(scalar) else { return String(scalar) }
        return String(scalar).utf8.map { "\\x" + ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
