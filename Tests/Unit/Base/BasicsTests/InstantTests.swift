import Basics
import Testing

/// Tests arithmetic on instants and durations.
@Suite struct InstantTests {
    @Test(
        arguments: [
            (Duration.zero, 0), (.nanoseconds(1), 1), (.nanoseconds(-1), -1), (.milliseconds(1500), 1_500_000_000),
            (.seconds(18), 18_000_000_000), (.seconds(19), 19_000_000_000), (.seconds(-19), -19_000_000_000),
            (.seconds(Int64.max), .max), (.seconds(Int64.min), .min),
            // Fractional nanoseconds are truncated.
            (Duration(secondsComponent: 0, attosecondsComponent: 1_999_999_999), 1),
        ] as [(Duration, Int64)]) func `a duration converts to whole nanoseconds and saturates on overflow`(
            duration: Duration, nanoseconds: Int64
        )
    {
        #expect(duration.wholeNanoseconds == nanoseconds)
    }

    @Test(arguments: [0, 1, -1, 123_456_789_012, -5_000_000_000, Int64.max / 2])
    func `adding the difference of two instants to the first gives the second`(nanoseconds: Int64) {
        let start = Instant(nanoseconds: 7)
        let end = Instant(nanoseconds: 7 + nanoseconds)
        #expect(end - start == .nanoseconds(nanoseconds))
        #expect(start + (end - start) == end)
    }
}
