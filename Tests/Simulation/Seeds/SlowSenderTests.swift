// Tests how long a node waits for the rest of a partially received request.

import Simulation
import Testing

@Suite struct SlowSenderTests {
    @Test func `a stalled request closes its connection, but a slow request does not`() throws {
        // The timeout is 30 seconds plus one per 128 KiB, and is detected within ten seconds.
        let stopped = try #require(SlowSender.secondsUntilClosed(of: 1 << 20, first: 1000))
        #expect((38...52).contains(stopped))
        let trickling = try #require(SlowSender.secondsUntilClosed(of: 1 << 20, first: 1000, more: 10))
        #expect((38...52).contains(trickling))
        // This frame completes in time, then closes the connection because it is not a valid request.
        let slow = try #require(SlowSender.secondsUntilClosed(of: 1 << 20, first: 1000, more: 50 << 10))
        #expect((15...25).contains(slow))
    }
}
