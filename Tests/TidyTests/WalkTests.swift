// The walks of Docs/architecture.md: the files to read for a request, as the quoted lines under a heading name them.

import Foundation
import Testing

@Suite struct WalkTests {
    @Test(arguments: [("a produce", 18, 0), ("a fetch", 17, 0), ("a shared record", 18, 5)])
    func `a walk passes files that exist, and gets no longer`(subject: String, stopsMax: Int, turnsMax: Int) {
        let section = Tree.lines("Docs/architecture.md").drop { $0 != "## Life of \(subject)" }.dropFirst()
        let quoted = section.prefix { !$0.hasPrefix("## ") }.filter { $0.hasPrefix("> ") }.joined()
        let steps = quoted.split { ">, ".contains($0) }.map(String.init)
        let stops = steps.filter { !$0.hasPrefix("[") }
        #expect((1...stopsMax).contains(stops.count) && steps.count - stops.count <= turnsMax)
        let paths = Tree.swift("Sources").map(\.path)
        for stop in stops { #expect(paths.contains { $0.hasSuffix("/\(stop).swift") }, "there is no file \(stop)") }
        for (index, step) in steps.enumerated() where step.hasPrefix("[") {
            #expect(steps[..<index].contains(String(step.dropFirst().dropLast())), "the walk has not passed \(step)")
        }
    }
}
