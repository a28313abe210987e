import Basics
import Broker
import ReplicaManagement
import Testing

@Suite struct PaceTests {
    @Test func `bytes are limited to the rate, and unused time does not count`() {
        var pace = ByteRateLimiter()
        func spend(_ bytes: Int, _ milliseconds: Int64) -> Int64 {
            pace.spend(bytes, perSecond: 1_000_000, now: Instant(nanoseconds: milliseconds * 1_000_000))
                .wholeMilliseconds
        }
        let waits = [spend(500_000, 0), spend(500_000, 500), spend(500_000, 600), spend(1_000_000, 10_000)]
        #expect(waits == [500, 500, 900, 1000])
    }

    @Test func `there is no delay without a limit`() {
        var pace = ByteRateLimiter()
        let wait = pace.spend(1 << 40, perSecond: .greatestFiniteMagnitude, now: Instant(nanoseconds: 5))
        #expect(wait == .zero)
    }
}
