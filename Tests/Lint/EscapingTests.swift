// Text of users in formats of others: Prometheus, CSV, JSON, HTML, log lines, shells. Swift compares whole characters,
// and takes a quotation mark with an accent behind it for another one than the mark. So escapes look at scalars or
// bytes.

import Foundation
import Testing

@Suite struct EscapingTests {
    /// Signs that begin or end something in one of these formats.
    private static let sign = ##""(\\"|\\\\|'|<|>|&)""##
    private static let lineEnd = ##""(\\n|\\r)""##

    @Test func `escapes look at scalars or bytes, never at characters`() throws {
        let replacement = try NSRegularExpression(pattern: #"\.replacing\((\#(Self.sign)|\#(Self.lineEnd)), with:"#)
        let comparison = try NSRegularExpression(
            pattern:
                #"(\$0 [!=]= |(?<!joined\()separator: |firstIndex\(of: |contains\(|components\(separatedBy: )\#(Self.sign)"#
        )
        for file in Tree.swift("Sources") {
            for (index, line) in file.lines.enumerated() where !Self.isAllowed(file.path) {
                let range = NSRange(line.startIndex..., in: line)
                #expect(
                    replacement.firstMatch(in: line, range: range) == nil,
                    "\(file.path):\(index + 1) replaces characters: a sign with an accent behind it stays")
                // The text may stand in one of the lines before.
                let statement = file.lines[max(0, index - 2)...index].joined()
                let isSafe = ["unicodeScalars", "utf8", "Unicode.Scalar"].contains { statement.contains($0) }
                #expect(
                    isSafe || comparison.firstMatch(in: line, range: range) == nil,
                    "\(file.path):\(index + 1) compares characters: a sign with an accent behind it is another one")
            }
        }
    }

    @Test func `no switch over characters looks for such a sign`() throws {
        let choice = try NSRegularExpression(pattern: #"^\s*case .*\#(Self.sign)(,|:)"#)
        for file in Tree.swift("Sources") where !Self.isAllowed(file.path) {
            for (index, line) in file.lines.enumerated() {
                guard choice.firstMatch(in: line, range: NSRange(line.startIndex..., in: line)) != nil else { continue }
                let function = file.lines[..<index].reversed().prefix { $0 != "    }" }.joined()
                #expect(
                    ["unicodeScalars", "utf8", "Unicode.Scalar", "UnicodeScalar"].contains { function.contains($0) },
                    "\(file.path):\(index + 1) compares characters: a sign with an accent behind it is another one")
            }
        }
    }

    /// These read texts with quotation marks, and write none.
    private static func isAllowed(_ path: String) -> Bool {
        [
            "Sources/Client/ClientCore/BrokerAddresses.swift",
            "Sources/Cluster/MetadataService/Storage/MetadataStore.swift",
        ].contains(path)
    }
}
