// Implements `ssl.principal.mapping.rules`, which maps a certificate's distinguished name to a user name. Rules are
// separated by commas or newlines; the first that matches the whole name applies:
//
//     RULE:^CN=([^,]+),OU=ops.*$/$1/L, DEFAULT
//
// `DEFAULT` takes the name as it is. L or U at the end of a rule converts the result to lower or upper case.

import Patterns
package import Security

package struct PrincipalRules: Sendable {
    private enum Part: Sendable {
        case text([UInt8])
        case group(Int)
    }

    private enum LetterCase: Sendable {
        case unchanged, lower, upper
    }

    private enum Rule: Sendable {
        case wholeName
        case pattern(JavaPattern, [Part], LetterCase)
    }

    private var rules: [Rule] = []

    package init(_ text: String) throws(SecurityError) {
        var rest = text[...]
        while true {
            rest = rest.drop { $0.isWhitespace || $0 == "," }
            if rest.isEmpty { break }
            let start = rest
            if rest.hasPrefix("DEFAULT") {
                rules.append(.wholeName)
                rest = rest.dropFirst("DEFAULT".count)
            } else if rest.hasPrefix("RULE:") {
                rest = rest.dropFirst("RULE:".count)
                guard let pattern = PrincipalRules.consumeField(&rest),
                    let replacement = PrincipalRules.consumeField(&rest)
                else {
                    throw SecurityError(
                        """
                        '\(start)' is missing a /; expected RULE:PATTERN/REPLACEMENT/, with any literal / escaped \
                        as \\/
                        """)
                }
                let compiled = try PrincipalRules.checked { () throws(PatternError) in try JavaPattern(pattern) }
                let parts = try PrincipalRules.parts(replacement, groupCount: compiled.groupCount)
                let letterCase: LetterCase = rest.first == "L" ? .lower : rest.first == "U" ? .upper : .unchanged
                if letterCase != .unchanged { rest = rest.dropFirst() }
                rules.append(.pattern(compiled, parts, letterCase))
            } else {
                throw SecurityError(
                    """
                    '\(start)' is not a valid rule; expected DEFAULT or RULE:PATTERN/REPLACEMENT/, with the \
                    keyword in uppercase
                    """)
            }
            let space = rest.prefix(while: \.isWhitespace)
            rest = rest[space.endIndex...]
            guard rest.isEmpty || rest.first == "," || space.contains(where: \.isNewline) else {
                throw SecurityError("'\(rest)' follows the rule '\(start.dropLast(rest.count))'; expected a comma")
            }
        }
        guard !rules.isEmpty else {
            throw SecurityError(
                "the rule list is empty, so no client could connect; specify at least one rule, such as DEFAULT")
        }
    }

    /// Consumes and returns the text up to the next unescaped `/`.
    private static func consumeField(_ rest: inout Substring) -> String? {
        var part = ""
        while let next = rest.popFirst() {
            if next == "/" { return part }
            part.append(next)
            if next == "\\" {
                guard let escaped = rest.popFirst() else { return nil }
                part.append(escaped)
            }
        }
        return nil
    }

    /// Parses a replacement string. As in Java, a group reference such as `$12` takes as many digits as still form a
    /// valid group number.
    private static func parts(_ replacement: String, groupCount: Int) throws(SecurityError) -> [Part] {
        var parts: [Part] = []
        var text = ""
        var rest = replacement[...]
        while let next = rest.popFirst() {
            if next == "\\", let escaped = rest.popFirst() {
                text.append(escaped)
                continue
            }
            guard next == "$" else {
                text.append(next)
                continue
            }
            guard var group = rest.first?.wholeNumberValue else {
                throw SecurityError(
                    "'\(replacement)' has a $ without a number; expected $1 for the first group, or \\$")
            }
            guard group <= groupCount else {
                guard groupCount > 0 else {
                    throw SecurityError("'\(replacement)' refers to a capture group, but the pattern has none")
                }
                text.append(next)
                continue
            }
            rest.removeFirst()
            while let digit = rest.first?.wholeNumberValue, group * 10 + digit <= groupCount {
                group = group * 10 + digit
                rest.removeFirst()
            }
            parts += [.text(Array(text.utf8)), .group(group)]
            text = ""
        }
        return parts + [.text(Array(text.utf8))]
    }

    /// Maps a certificate's distinguished name to a user name.
    package func user(for name: String) throws(SecurityError) -> String {
        let bytes = Array(name.utf8)
        for rule in rules {
            guard case .pattern(let pattern, let parts, let letterCase) = rule else { return name }
            let wholeMatch = try PrincipalRules.checked { () throws(PatternError) in
                try pattern.match(bytes, isAnchored: true)
            }
            guard wholeMatch != nil else { continue }
            let user = String(
                decoding: try PrincipalRules.replaced(bytes, pattern: pattern, parts: parts), as: UTF8.self)
            return letterCase == .lower ? user.lowercased() : letterCase == .upper ? user.uppercased() : user
        }
        throw SecurityError("no rule in ssl.principal.mapping.rules matches the certificate subject \(name)")
    }

    private static func checked<Value>(_ body: () throws(PatternError) -> Value) throws(SecurityError) -> Value {
        do {
            return try body()
        } catch {
            throw SecurityError(error.reason)
        }
    }

    /// Replaces every match, as Java does. A pattern that also matches the empty string, such as `.*`, matches a second
    /// time at the end of the name.
    private static func replaced(_ name: [UInt8], pattern: JavaPattern, parts: [Part]) throws(SecurityError) -> [UInt8]
    {
        var result: [UInt8] = []
        var copiedEnd = 0
        var start = 0
        while start <= name.count,
            let groups = try checked({ () throws(PatternError) in try pattern.match(name, from: start) }),
            let match = groups[0]
        {
            result += name[copiedEnd..<match.lowerBound]
            for part in parts {
                switch part {
                case .text(let text): result += text
                case .group(let group): result += groups[group].map { name[$0] } ?? []
                }
            }
            copiedEnd = match.upperBound
            start = match.isEmpty ? PrincipalRules.characterEnd(name, index: match.upperBound) : match.upperBound
        }
        return result + name[copiedEnd...]
    }

    /// Returns the end of the character that begins at `index`.
    private static func characterEnd(_ name: [UInt8], index: Int) -> Int {
        var end = index + 1
        while end < name.count, name[end] & 0xc0 == 0x80 { end += 1 }
        return end
    }
}
