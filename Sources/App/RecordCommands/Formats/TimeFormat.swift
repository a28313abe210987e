// Formats a record's timestamp like strftime, always in UTC. Any number of brackets, braces or # may enclose the
// pattern.
//
//     %d{strftime[%F %T]}   %d{strftime##%d.%m.%Y##}
//
//     %F 2026-11-21   %T 09:41:25   %R 09:41   %Y %m %d %H %M %S   %y 26   %j 325
//     %a Sat   %A Saturday   %b Nov   %B November
//     %s epoch seconds   %z +0000   %Z UTC   %n newline   %t tab   %%

import Basics
import CommandKit

package struct TimeFormat: Sendable {
    private enum Part: Sendable {
        case literal(String)
        case field(Character)
    }

    private static let fields = "FTRYmdHMSyjaAbBszZ"
    private static let days = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"]
    private static let months = [
        "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
        "December",
    ]

    private var parts: [Part] = []

    /// Consumes `{strftime[…]}` from the start of `rest`. Returns nil if `rest` starts with anything else.
    init?(_ rest: inout ArraySlice<UInt8>) throws(UsageError) {
        let start = Array("{strftime".utf8)
        guard rest.starts(with: start) else { return nil }
        let inner = rest.dropFirst(start.count)
        let closing: [UInt8: UInt8] = [
            UInt8(ascii: "["): UInt8(ascii: "]"), UInt8(ascii: "{"): UInt8(ascii: "}"),
            UInt8(ascii: "#"): UInt8(ascii: "#"),
        ]
        guard let open = inner.first, let close = closing[open] else { throw TimeFormat.malformed }
        let depth = inner.prefix { $0 == open }.count
        let end = Array(repeating: close, count: depth) + [UInt8(ascii: "}")]
        let pattern = inner.dropFirst(depth)
        guard let stop = pattern.indices.first(where: { pattern[$0...].starts(with: end) }) else {
            throw TimeFormat.malformed
        }
        rest = pattern[stop...].dropFirst(end.count)
        try parse(String(decoding: pattern[..<stop], as: UTF8.self))
    }

    private static let malformed = UsageError(description: "a time format must have the form %d{strftime[%F %T]}")

    private mutating func parse(_ pattern: String) throws(UsageError) {
        var rest = pattern[...]
        while let character = rest.popFirst() {
            guard character == "%" else {
                parts.append(.literal(String(character)))
                continue
            }
            switch rest.popFirst() {
            case "%": parts.append(.literal("%"))
            case "n": parts.append(.literal("\n"))
            case "t": parts.append(.literal("\t"))
            case let letter? where TimeFormat.fields.contains(letter): parts.append(.field(letter))
            case let other:
                let known = TimeFormat.fields.map { "%\($0)" }.joined(separator: " ")
                throw UsageError(
                    description: "a time format cannot contain %\(other.map { "\($0)" } ?? ""); expected \(known)")
            }
        }
    }

    func text(_ time: Timestamp) -> String {
        // Fields are sliced from the 24-character ISO 8601 form. A timestamp outside the years 1970 to 9999 has no such
        // form and ignores the pattern.
        let isoText = TimeExpression.text(time)
        guard isoText.utf8.count == 24 else { return isoText }
        return parts.map { part in
            switch part {
            case .literal(let text): text
            case .field(let letter): TimeFormat.field(letter, time: time, isoText: Array(isoText.utf8))
            }
        }.joined()
    }

    private static func field(_ letter: Character, time: Timestamp, isoText: [UInt8]) -> String {
        func part(_ range: Range<Int>) -> String { String(decoding: isoText[range], as: UTF8.self) }
        let day = Int(clamping: time.milliseconds / 86_400_000)
        // 1970-01-01 was a Thursday.
        let dayName = days[(day + 4) % 7]
        let monthName = months[(Int(part(5..<7)) ?? 1) - 1]
        switch letter {
        case "F": return part(0..<10)
        case "T": return part(11..<19)
        case "R": return part(11..<16)
        case "Y": return part(0..<4)
        case "y": return part(2..<4)
        case "m": return part(5..<7)
        case "d": return part(8..<10)
        case "H": return part(11..<13)
        case "M": return part(14..<16)
        case "S": return part(17..<19)
        case "j":
            let first = TimeExpression.time(part(0..<4) + "-01-01", now: time)?.milliseconds ?? 0
            let number = String(day - Int(clamping: first / 86_400_000) + 1)
            return String(repeating: "0", count: 3 - number.count) + number
        case "a": return String(dayName.prefix(3))
        case "A": return dayName
        case "b": return String(monthName.prefix(3))
        case "B": return monthName
        case "s": return String(time.milliseconds / 1000)
        case "z": return "+0000"
        default: return "UTC"
        }
    }
}
