// Golden-file testing: a scenario's transcript is checked in, so behavior changes show up in diffs.
//
// Lines starting with `>` are test steps, unindented lines are inputs to the code under test, and indented lines are
// its outputs.

import Foundation

/// The text that one run of a scenario produces.
package struct Transcript {
    private static let variable = "MARTLET_WRITE_TRANSCRIPTS"

    private var lines: [String]

    /// `title` says in a sentence what the scenario shows.
    package init(_ title: String) { lines = [title] }

    /// Writes down what the test does next.
    package mutating func step(_ text: String) { lines += ["", "> \(text)"] }

    /// Writes down an input of the code under test.
    package mutating func input(_ text: String) { lines.append(text) }

    /// Writes down what the last input led to.
    package mutating func output(_ text: String) { lines.append("    \(text)") }

    /// Compares the text with the file `name` in the folder `Transcripts` beside the test. Throws a `Difference` if
    /// there is one.
    package func compare(with name: String, test: String = #filePath) throws {
        let file = URL(fileURLWithPath: test).deletingLastPathComponent()
            .appendingPathComponent("Transcripts/\(name).txt")
        if ProcessInfo.processInfo.environment[Transcript.variable] != nil {
            return try (lines.joined(separator: "\n") + "\n").write(to: file, atomically: true, encoding: .utf8)
        }
        let text = (try? String(contentsOf: file, encoding: .utf8)) ?? ""
        let known = text.split(separator: "\n", omittingEmptySubsequences: false).map(String.init).dropLast()
        guard Array(known) != lines else { return }
        throw Difference(
            description: """
                \(file.path) is not what the scenario does now (- in the file, + now):
                \(Transcript.difference(from: Array(known), to: lines).joined(separator: "\n"))
                If the new behaviour is right, run this test with \(Transcript.variable)=1 and commit the file.
                """)
    }

    package struct Difference: Error, CustomStringConvertible {
        package var description: String
    }

    /// A diff with two lines of context.
    private static func difference(from old: [String], to new: [String]) -> [String] {
        var (removed, inserted): (Set<Int>, Set<Int>) = ([], [])
        for change in new.difference(from: old) {
            switch change {
            case .remove(let offset, _, _): removed.insert(offset)
            case .insert(let offset, _, _): inserted.insert(offset)
            }
        }
        var all: [(mark: String, line: String)] = []
        var left = 0
        var right = 0
        while left < old.count || right < new.count {
            if removed.contains(left) {
                all.append(("-", old[left]))
                left += 1
            } else if inserted.contains(right) {
                all.append(("+", new[right]))
                right += 1
            } else {
                all.append((" ", new[right]))
                left += 1
                right += 1
            }
        }
        let shown = all.indices.filter { index in
            all[max(0, index - 2)...min(all.count - 1, index + 2)].contains { $0.mark != " " }
        }
        return shown.enumerated().flatMap { place, index in
            let hasGap = place > 0 && shown[place - 1] + 1 < index
            return (hasGap ? ["  ..."] : []) + ["\(all[index].mark) \(all[index].line)"]
        }
    }
}
