// Parses and formats durations and points in time.
//
//     duration   250ms  10s  5m  2h  7d  1w  1h30m  P1DT2H30M  0
//     time       -1h (ago)   now   1700000000 (s)   1700000000000 (ms)   2026-11-21   2026-11-21T09:41:25[.123][Z|+02:00]
//
// A time may start with `@`. Everything that `text` formats can be parsed.

package enum TimeExpression {
    /// RocketMQ's delay levels, starting at level 1.
    package static let rocketMqDelays = "1s,5s,10s,30s,1m,2m,3m,4m,5m,6m,7m,8m,9m,10m,20m,30m,1h,2h"

    /// Returns nil if the text is invalid or negative. Several units must be in descending order, as in `1h30m`.
    package static func duration(_ text: String) -> Duration? {
        if text.hasPrefix("P") { return isoDuration(text.dropFirst()) }
        var rest = text[...]
        var total = 0.0
        var previousUnit = Double.infinity
        repeat {
            let digits = rest.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
            guard let number = Double(digits), number < 1e15 else { return nil }
            // A number without a unit is ambiguous, except 0.
            if number == 0, digits == text { return .zero }
            rest = rest.dropFirst(digits.count).drop { $0 == " " }
            let name = rest.prefix(while: \.isLetter)
            let unit: Double
            switch name {
            case "ms": unit = 1
            case "s": unit = 1000
            case "m", "min": unit = 60_000
            case "h": unit = 3_600_000
            case "d": unit = 86_400_000
            case "w": unit = 604_800_000
            default: return nil
            }
            guard unit < previousUnit else { return nil }
            previousUnit = unit
            total += number * unit
            rest = rest.dropFirst(name.count).drop { $0 == " " }
        } while !rest.isEmpty
        return .milliseconds(Int64(min(total.rounded(), 9e15)))
    }

    /// Parses the part after the P of an ISO 8601 duration, as far as Java's Duration supports it: days, then T and
    /// smaller units.
    private static func isoDuration(_ text: Substring) -> Duration? {
        let parts = text.split(separator: "T", maxSplits: 1, omittingEmptySubsequences: false)
        let units: [[(letter: Character, milliseconds: Double)]] = [
            [("D", 86_400_000)], [("H", 3_600_000), ("M", 60_000), ("S", 1000)],
        ]
        var milliseconds = 0.0
        for (part, units) in zip(parts, units) {
            var rest = part
            var units = units[...]
            while !rest.isEmpty {
                let digits = rest.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
                rest = rest.dropFirst(digits.count)
                guard let number = Double(digits), let letter = rest.popFirst(),
                    let index = units.firstIndex(where: { $0.letter == letter })
                else { return nil }
                milliseconds += number * units[index].milliseconds
                units = units[(index + 1)...]
            }
        }
        guard parts.last?.isEmpty == false, milliseconds < 9e15 else { return nil }
        return .milliseconds(Int64(milliseconds))
    }

    /// Parses a point in time. Relative times are based on `now`.
    package static func time(_ text: String, now: Timestamp) -> Timestamp? {
        let text = text.hasPrefix("@") ? String(text.dropFirst()) : text
        if text == "now" { return now }
        if text.hasPrefix("-") {
            guard let ago = duration(String(text.dropFirst())) else { return nil }
            return Timestamp(milliseconds: now.milliseconds - ago.wholeMilliseconds)
        }
        if text.allSatisfy({ $0.isASCII && $0.isNumber }), let number = Int64(text) {
            // Infer the unit from the number of digits: seconds, milliseconds, microseconds or nanoseconds.
            switch text.utf8.count {
            case ...10: return Timestamp(milliseconds: number * 1000)
            case ...14: return Timestamp(milliseconds: number)
            case 15...17: return Timestamp(milliseconds: number / 1000)
            default: return Timestamp(milliseconds: number / 1_000_000)
            }
        }
        // The console shows times with this suffix.
        return calendar(text.hasSuffix(" UTC") ? String(text.dropLast(4)) : text)
    }

    /// Parses an ISO 8601 date with an optional time and UTC offset.
    package static func calendar(_ text: String) -> Timestamp? {
        var rest = text[...]
        guard let year = number(&rest, count: 4), skipCharacter(&rest, character: "-"),
            let month = number(&rest, count: 2), skipCharacter(&rest, character: "-"),
            let day = number(&rest, count: 2), (1...12).contains(month),
            (1...daysInMonth(year, month: month)).contains(day)
        else { return nil }
        var milliseconds = daysSinceEpoch(year, month: month, day: day) * 86_400_000
        if rest.isEmpty { return Timestamp(milliseconds: milliseconds) }
        guard skipCharacter(&rest, character: "T") || skipCharacter(&rest, character: " "),
            let hour = number(&rest, count: 2), skipCharacter(&rest, character: ":"),
            let minute = number(&rest, count: 2), hour < 24, minute < 60
        else { return nil }
        milliseconds += hour * 3_600_000 + minute * 60_000
        if skipCharacter(&rest, character: ":") {
            guard let second = number(&rest, count: 2), second <= 60 else { return nil }
            milliseconds += second * 1000
        }
        if skipCharacter(&rest, character: ".") {
            let digits = rest.prefix { $0.isASCII && $0.isNumber }
            guard let fraction = Int64((digits + "000").prefix(3)), !digits.isEmpty else { return nil }
            milliseconds += fraction
            rest = rest.dropFirst(digits.count)
        }
        guard let zone = zone(&rest), rest.isEmpty else { return nil }
        return Timestamp(milliseconds: milliseconds - zone * 60_000)
    }

    /// Returns the minutes east of UTC. The default is UTC.
    private static func zone(_ rest: inout Substring) -> Int64? {
        if rest.isEmpty || skipCharacter(&rest, character: "Z") { return 0 }
        let sign: Int64 = rest.first == "-" ? -1 : 1
        guard skipCharacter(&rest, character: "+") || skipCharacter(&rest, character: "-"),
            let hours = number(&rest, count: 2)
        else {
            return nil
        }
        _ = skipCharacter(&rest, character: ":")
        guard let minutes = number(&rest, count: 2), hours < 24, minutes < 60 else { return nil }
        return sign * (hours * 60 + minutes)
    }

    private static func number(_ rest: inout Substring, count: Int) -> Int64? {
        let digits = rest.prefix(count)
        guard digits.count == count, digits.allSatisfy({ $0.isASCII && $0.isNumber }) else { return nil }
        rest = rest.dropFirst(count)
        return Int64(digits)
    }

    private static func skipCharacter(_ rest: inout Substring, character: Character) -> Bool {
        guard rest.first == character else { return false }
        rest = rest.dropFirst()
        return true
    }

    private static func daysInMonth(_ year: Int64, month: Int64) -> Int64 {
        let next =
            month == 12 ? daysSinceEpoch(year + 1, month: 1, day: 1) : daysSinceEpoch(year, month: month + 1, day: 1)
        return next - daysSinceEpoch(year, month: month, day: 1)
    }

    /// Returns the days since 1970-01-01 in the Gregorian calendar (Howard Hinnant, days_from_civil).
    private static func daysSinceEpoch(_ year: Int64, month: Int64, day: Int64) -> Int64 {
        let y = month <= 2 ? year - 1 : year
        let era = (y >= 0 ? y : y - 399) / 400
        let yearOfEra = y - era * 400
        let dayOfYear = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1
        let dayOfEra = yearOfEra * 365 + yearOfEra / 4 - yearOfEra / 100 + dayOfYear
        return era * 146_097 + dayOfEra - 719_468
    }

    /// Formats a duration with up to two units, such as `350ms`, `4.2s`, `3m20s`, `5h07m` or `2d03h`.
    package static func text(_ duration: Duration) -> String {
        let milliseconds = max(0, duration.wholeMilliseconds)
        let seconds = milliseconds / 1000
        func pair(_ high: Int64, _ first: String, _ low: Int64, _ second: String) -> String {
            "\(high)\(first)\(low < 10 ? "0" : "")\(low)\(second)"
        }
        switch seconds {
        case 0: return milliseconds == 0 ? "0s" : "\(milliseconds)ms"
        case ..<60: return "\(seconds).\(milliseconds % 1000 / 100)s"
        case ..<3600: return pair(seconds / 60, "m", seconds % 60, "s")
        case ..<86_400: return pair(seconds / 3600, "h", seconds % 3600 / 60, "m")
        default: return pair(seconds / 86_400, "d", seconds % 86_400 / 3600, "h")
        }
    }

    /// Formats a timestamp like `2026-11-21T09:41:25.123Z`, or as `-` if there is none.
    package static func text(_ time: Timestamp) -> String {
        guard time.milliseconds >= 0, time.milliseconds < 253_402_300_800_000 else {
            return time == .none ? "-" : "\(time.milliseconds)"
        }
        return "\(dateAndTime(seconds: time.milliseconds / 1000)).\(pad(time.milliseconds % 1000, 3))Z"
    }

    /// Formats seconds since 1970 like `2026-11-21T09:41:25`. The year must be from 1 to 9999.
    package static func dateAndTime(seconds: Int64) -> String {
        let rest = (seconds % 86_400 + 86_400) % 86_400
        let day = (seconds - rest) / 86_400
        // Howard Hinnant's civil_from_days algorithm.
        let z = day + 719_468
        let era = z / 146_097
        let dayOfEra = z - era * 146_097
        let yearOfEra = (dayOfEra - dayOfEra / 1460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
        let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let mp = (5 * dayOfYear + 2) / 153
        let month = mp < 10 ? mp + 3 : mp - 9
        let year = yearOfEra + era * 400 + (month <= 2 ? 1 : 0)
        let date = "\(pad(year, 4))-\(pad(month, 2))-\(pad(dayOfYear - (153 * mp + 2) / 5 + 1, 2))"
        return "\(date)T\(pad(rest / 3600, 2)):\(pad(rest / 60 % 60, 2)):\(pad(rest % 60, 2))"
    }

    private static func pad(_ number: Int64, _ width: Int) -> String {
        let digits = String(number)
        return String(repeating: "0", count: max(0, width - digits.count)) + digits
    }
}
