// Formats the timestamp of a record like strftime, always in UTC.
//
//     %d{strftime[%F %T]}   %d{strftime##%d.%m.%Y##}     any number of brackets, braces or # may enclose the format
//
//     %F 2026-11-21   %T 09:41:25   %R 09:41   %Y %m %d %H %M %S   %y 26   %j 325   %a Sat   %A Saturday   %b Nov   %B November
//     %s seconds since 1970   %z +0000   %Z UTC   %n line end   %t tab   %%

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

    /// Removes `{strftime[…]}` from the beginning of `rest`. Returns nil if `rest` begins with something else.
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
        let form = inner.dropFirst(depth)
        guard let stop = form.indices.first(where: { form[$0...].starts(with: end) }) else {
            throw TimeFormat.malformed
        }
        rest = form[stop...].dropFirst(end.count)
        try parse(String(decoding: form[..<stop], as: UTF8.self))
    }

    private static let malformed = UsageError(description: "a time format must have the form %d{strftime[%F %T]}")

    private mutating func parse(_ form: String) throws(UsageError) {
        var rest = form[...]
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
        // Times outside of the range of this format are printed as `TimeExpression` returns them.
        let whole = TimeExpression.text(time)
        guard whole.utf8.count == 24 else { return whole }
        return parts.map { part in
            switch part {
            case .literal(let text): text
            case .field(let letter): TimeFormat.field(letter, time: time, whole: Array(whole.utf8))
            }
        }.joined()
    }

    private static func field(_ letter: Character, time: Timestamp, whole: [UInt8]) -> String {
        func part(_ range: Range<Int>) -> String { String(decoding: whole[range], as: UTF8.self) }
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
