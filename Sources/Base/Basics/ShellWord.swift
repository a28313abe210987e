// Names in commands that people copy into a shell. Clients choose the names of groups, and a shell would run what
// follows a semicolon.

extension StringProtocol {
    /// The text as one word of a shell such as bash or zsh: as it is, or in quotation marks.
    package var shellWord: String {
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
        // With control characters, which no terminal should get.
        return "$'" + unicodeScalars.map(escaped).joined() + "'"
    }

    private func escaped(_ scalar: Unicode.Scalar) -> String {
        if scalar == "'" || scalar == "\\" { return "\\" + String(scalar) }
        guard String(scalar).printable != String(scalar) else { return String(scalar) }
        return String(scalar).utf8.map { "\\x" + ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
