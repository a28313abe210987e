// A regular expression that clients and administrators write for names: of topics, of transactional ids, of clients. RE2 runs it,
// whose syntax Kafka has, too.
//
// Rule: a match takes at most `size` steps for each byte of the name, whatever the expression is. Who matches many names counts the
// steps, and lets others run in between. Compiling cannot be interrupted: an expression for which that would take long is rejected.

import CRe2

/// Why an expression is rejected.
package struct NamePatternProblem: Error, Hashable, Sendable {
    package var reason: String
}

/// A regular expression that must match whole names. Any thread may use it.
@safe
package final class NamePattern: Sendable {
    /// The longest expression in bytes: it must fit into the key of a record.
    package static let lengthLimit = Int(Int16.max)
    /// What an expression and its matching may take. That is enough for 20,000 steps, such as a list of 500 long names.
    private static let memoryLimit = 2 << 20

    /// What compiling has taken, in the steps of matching.
    package let compilationSteps: Int
    // Safety: the library guards what its matching changes with a lock of its own.
    nonisolated(unsafe) private let expression: UnsafeMutableRawPointer
    /// The most steps that one byte of a name takes.
    private let size: Int

    package init(_ text: String) throws(NamePatternProblem) {
        guard text.utf8.count <= NamePattern.lengthLimit else { throw NamePatternProblem(reason: "expression too long") }
        let weight = PatternWeight(text).total
        guard weight <= PatternWeight.max else {
            throw NamePatternProblem(reason: "expression has too many repetitions, alternatives or Unicode classes")
        }
        compilationSteps = 1000 * weight + 50 * text.utf8.count
        let bytes = try NamePattern.translated(text).utf8.map { CChar(bitPattern: $0) }
        // Safety: the library reads the text during the call only.
        let made = unsafe bytes.withUnsafeBufferPointer {
            unsafe martlet_re2_new($0.baseAddress, $0.count, NamePattern.memoryLimit)
        }
        guard let expression = unsafe made else { throw NamePatternProblem(reason: "no memory") }
        if let problem = unsafe martlet_re2_problem(expression) {
            let reason = unsafe String(cString: problem)
            unsafe martlet_re2_free(expression)
            throw NamePatternProblem(reason: reason)
        }
        unsafe self.expression = expression
        size = unsafe max(Int(martlet_re2_size(expression)), 1)
    }

    deinit { unsafe martlet_re2_free(expression) }

    /// Whether the whole of `name` matches.
    package func matches(_ name: String) -> Bool {
        var name = name
        // Safety: the library reads the name during the call only.
        return name.withUTF8 { name in
            unsafe name.withMemoryRebound(to: CChar.self) { unsafe martlet_re2_matches(expression, $0.baseAddress, $0.count) }
        }
    }

    /// The most steps that matching `name` takes.
    package func steps(for name: String) -> Int { size * (name.utf8.count + 1) }

    /// Returns the expression as Debian's RE2 reads it: `(?<name>` is `(?P<name>` there. Its `\C`, a single byte, is unknown to Kafka.
    private static func translated(_ text: String) throws(NamePatternProblem) -> String {
        var written = String.UnicodeScalarView()
        var rest = text.unicodeScalars[...]
        while let scalar = rest.popFirst() {
            written.append(scalar)
            if scalar == "\\", let escaped = rest.popFirst() {
                if escaped == "C" { throw NamePatternProblem(reason: "invalid escape sequence") }
                written.append(escaped)
            } else if scalar == "(", rest.starts(with: "?<".unicodeScalars) {
                let name = rest.dropFirst(2).prefix { $0 == "_" || $0.properties.isAlphabetic || $0.properties.numericType != nil }
                guard !name.isEmpty, rest[name.endIndex...].first == ">" else { continue }
                written.append(contentsOf: "?P".unicodeScalars)
                rest.removeFirst()
            }
        }
        return String(written)
    }
}
