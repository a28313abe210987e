// Keeps the `guarantees` scenario and the manual's table in step.

import Foundation
import Simulation
import Testing

@Suite struct GuaranteeTableTests {
    private static func cells(_ line: Substring) -> [String] {
        line.split(separator: "|").map {
            $0.trimmingCharacters(in: .whitespaces).replacing(/\[(.*?)\]\(.*?\)/) { String($0.1) }
        }
    }

    @Test func `the scenario checks exactly the cells that say yes`() throws {
        let page = URL(fileURLWithPath: #filePath + "/../../../../Docs/concepts/guarantees.md").standardized
        let rows = try String(contentsOf: page, encoding: .utf8).split(separator: "\n").filter { $0.hasPrefix("|") }
            .map(Self.cells)
        let header = try #require(rows.first)
        var promised: Set<String> = []
        var section = ""
        for row in rows {
            if row[0].hasPrefix("**") { section = row[0] }
            // These acknowledgements wait for the same writes as those above. The `combined` scenario checks them.
            guard section != "**RocketMQ clients**" else { continue }
            for (column, cell) in zip(header, row) where cell.hasPrefix("Yes") {
                promised.insert("\(row[0]): \(column)")
            }
        }
        let checked = Guarantee.allCases.flatMap { guarantee in
            ToleratedFailure.allCases.filter(guarantee.survives).map { "\(guarantee.rawValue): \($0.rawValue)" }
        }
        #expect(promised == Set(checked))
    }
}
