// A point in time with nanosecond precision, and its ISO 8601 text for the years 1 to 9999.

import Basics

struct CalendarTime {
    static let secondsPerDay: Int64 = 86_400
    private static let range: ClosedRange<Int64> = -62_135_596_800...253_402_300_799

    /// Since 1970-01-01T00:00:00Z.
    let seconds: Int64
    let nanoseconds: Int64

    init?(seconds: Int64, nanoseconds: Int64 = 0) {
        guard Self.range.contains(seconds), (0..<1_000_000_000).contains(nanoseconds) else { return nil }
        self.seconds = seconds
        self.nanoseconds = nanoseconds
    }

    /// `ticks` counts units of a second with `digits` decimal places: 3 for milliseconds.
    init?(ticks: Int64, digits: Int) {
        let (quotient, remainder) = ticks.quotientAndRemainder(dividingBy: Self.powerOfTen(digits))
        let fraction = remainder < 0 ? remainder + Self.powerOfTen(digits) : remainder
        self.init(seconds: remainder < 0 ? quotient - 1 : quotient, nanoseconds: fraction * Self.powerOfTen(9 - digits))
    }

    /// Parses a date with an optional time and UTC offset. Rejects a leap second, which has no value of its own.
    init?(_ text: String) {
        let bytes = Array(text.utf8.prefix(64))
        let whole = bytes.prefix { $0 != UInt8(ascii: ".") }
        let fraction = bytes.dropFirst(whole.count + 1).prefix(while: \.isDigit)
        let zone = bytes.dropFirst(whole.count + 1 + fraction.count)
        guard whole.count == bytes.count || (whole.count == 19 && !fraction.isEmpty),
            !whole.dropFirst(16).starts(with: ":60".utf8),
            let time = TimeExpression.calendar(String(decoding: whole + zone, as: UTF8.self)),
            let nanoseconds = Self.nanoseconds(fraction: fraction)
        else { return nil }
        self.init(seconds: time.milliseconds / 1000, nanoseconds: nanoseconds)
    }

    /// Nil if the time is more precise than `digits` decimal places, or does not fit in 64 bits.
    func ticks(digits: Int) -> Int64? {
        let (fraction, remainder) = nanoseconds.quotientAndRemainder(dividingBy: Self.powerOfTen(9 - digits))
        return remainder == 0
            ? Int64(exactly: Int128(seconds) * Int128(Self.powerOfTen(digits)) + Int128(fraction)) : nil
    }

    /// The date and time without a zone, such as `2026-11-21T09:41:25.123`.
    func text(digits: Int) -> String {
        TimeExpression.dateAndTime(seconds: seconds) + Self.fraction(nanoseconds: nanoseconds, digits: digits)
    }

    /// The point and `digits` decimal places, or nothing if `digits` is 0.
    static func fraction(nanoseconds: Int64, digits: Int) -> String {
        digits == 0 ? "" : "." + String(1_000_000_000 + nanoseconds).dropFirst().prefix(digits)
    }

    /// Converts up to nine decimal places.
    static func nanoseconds(fraction: ArraySlice<UInt8>) -> Int64? {
        guard fraction.count <= 9, fraction.allSatisfy(\.isDigit) else { return nil }
        return fraction.reduce(0) { $0 * 10 + Int64($1 - UInt8(ascii: "0")) } * powerOfTen(9 - fraction.count)
    }

    private static func powerOfTen(_ exponent: Int) -> Int64 { (0..<exponent).reduce(1) { power, _ in power * 10 } }
}
