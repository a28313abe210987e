import Basics
import Testing

/// Tests the parsing of dates and times.
@Suite struct TimeExpressionTests {
    private static let now = Timestamp(milliseconds: 1_800_000_000_000)

    private func time(_ text: String) -> String? {
        TimeExpression.time(text, now: Self.now).map { TimeExpression.text($0) }
    }

    @Test(arguments: [
        ("2026-02-28", "2026-02-28T00:00:00.000Z"), ("2024-02-29", "2024-02-29T00:00:00.000Z"),
        ("2000-02-29", "2000-02-29T00:00:00.000Z"), ("2026-12-31T23:59:59.5+01:00", "2026-12-31T22:59:59.500Z"),
        ("2026-04-30 10:00", "2026-04-30T10:00:00.000Z"),
    ])
    func `parses valid calendar dates`(text: String, expected: String) { #expect(time(text) == expected) }

    /// An invalid date must not roll over to another day, because commands delete records by date.
    @Test(arguments: [
        "2026-02-29", "2026-02-31", "2100-02-29", "2026-04-31", "2026-11-31", "2026-00-10", "2026-13-01", "2026-01-00",
        "2026-01-32", "2026-01-01T24:00", "2026-01-01T10:60", "2026-01-01T10:00+24:00", "2026-01-01T10:00+01:60",
        "2026-01-01T10:00:00.123½",
    ])
    func `rejects nonexistent dates and times`(text: String) { #expect(time(text) == nil) }

    @Test func `formats the years 1 to 9999`() {
        #expect(TimeExpression.dateAndTime(seconds: -62_135_596_800) == "0001-01-01T00:00:00")
        #expect(TimeExpression.dateAndTime(seconds: -1) == "1969-12-31T23:59:59")
        #expect(TimeExpression.dateAndTime(seconds: 253_402_300_799) == "9999-12-31T23:59:59")
    }
}
