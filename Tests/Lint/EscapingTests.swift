// Checks the code that escapes user input for Prometheus, CSV, JSON, HTML, log lines and shells. Swift compares
// grapheme clusters, so a quotation mark followed by a combining accent does not equal a plain quotation mark and would
// go unescaped. Escaping must therefore operate on Unicode scalars or bytes.

import Foundation
import Testing

@Suite struct EscapingTests {
    /// Matches the string literal for a character that is a delimiter in one of these formats.
    private static let delimiter = ##""(\\"|\\\\|'|<|>|&)""##
    private static let lineEnd = ##""(\\n|\\r)""##

    @Test func `escaping operates on scalars or bytes, never on characters`() throws {
        let replacement = try NSRegularExpression(
            pattern: #"\.replacing\((\#(Self.delimiter)|\#(Self.lineEnd)), with:"#)
        let comparison = try NSRegularExpression(
            pattern:
                #"(\$0 [!=]= |(?<!joined\()separator: |firstIndex\(of: |contains\(|components\(separatedBy: )\#(Self.delimiter)"#
        )
        for file in Tree.sources where !Self.isAllowed(file.path) {
            for (index, line) in file.lines.enumerated() where line.contains("\"") {
                let range = NSRange(line.startIndex..., in: line)
                #expect(
                    replacement.firstMatch(in: line, range: range) == nil,
                    "\(file.path):\(index + 1) replaces characters: a sign with an accent behind it stays")
                // The scalar or byte view may be obtained on one of the preceding lines.
                let statement = file.lines[max(0, index - 2)...index].joined()
                let isSafe = ["unicodeScalars", "utf8", "Unicode.Scalar"].contains { statement.contains($0) }
                #expect(
                    isSafe || comparison.firstMatch(in: line, range: range) == nil,
                    "\(file.path):\(index + 1) compares characters: a sign with an accent behind it is another one")
            }
        }
    }

    @Test func `no switch over characters matches a delimiter`() throws {
        let casePattern = try NSRegularExpression(pattern: #"^\s*case .*\#(Self.delimiter)(,|:)"#)
        for file in Tree.sources where !Self.isAllowed(file.path) {
            for (index, line) in file.lines.enumerated() {
                guard casePattern.firstMatch(in: line, range: NSRange(line.startIndex..., in: line)) != nil else {
                    continue
                }
                let function = file.lines[..<index].reversed().prefix { $0 != "    }" }.joined()
                #expect(
                    ["unicodeScalars", "utf8", "Unicode.Scalar", "UnicodeScalar"].contains { function.contains($0) },
                    "\(file.path):\(index + 1) compares characters: a sign with an accent behind it is another one")
            }
        }
    }

    /// These files only parse quoted text and never write it.
    private static func isAllowed(_ path: String) -> Bool {
        [
            "Sources/App/CommandKit/RabbitConfigurationSyntax.swift",
            "Sources/Client/ClientCore/BrokerAddresses.swift",
            "Sources/Cluster/MetadataService/Storage/MetadataStore.swift",
        ].contains(path)
    }
}
