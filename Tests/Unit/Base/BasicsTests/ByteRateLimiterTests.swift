import Basics
import Testing

@Suite struct ByteRateLimiterTests {
    private let start = Instant(nanoseconds: 0)

    @Test func `transfers are limited to the rate, and idle time earns no credit`() {
        var limiter = ByteRateLimiter()
        limiter.bytesPerSecond = 1_000_000
        let delays = [(500_000, 0), (500_000, 500), (500_000, 600), (1_000_000, 10_000)].map { bytes, time in
            limiter.spend(bytes, at: start + .milliseconds(time)).wholeMilliseconds
        }
        #expect(delays == [500, 500, 900, 1000])
    }

    @Test func `there is no delay without a limit`() {
        var limiter = ByteRateLimiter()
        #expect(limiter.spend(1 << 40, at: start) == .zero)
    }

    @Test func `only a changed rate discards the accumulated delay`() {
        var limiter = ByteRateLimiter()
        limiter.bytesPerSecond = 1
        limiter.spend(100, at: start)
        limiter.bytesPerSecond = 1
        #expect(limiter.nextStart == start + .seconds(100))
        limiter.bytesPerSecond = 100
        #expect(limiter.spend(100, at: start) == .seconds(1))
    }
}
