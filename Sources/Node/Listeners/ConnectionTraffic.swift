// A connection's last activity and byte rates. Bytes are counted in five-second windows to keep each read cheap.

import Basics
import Environment

struct ConnectionTraffic {
    /// Not a `Duration`, whose 128-bit arithmetic would run twice per request.
    private static var windowNanoseconds: Int64 { 5_000_000_000 }

    private struct Bytes {
        var received = 0
        var sent = 0
    }

    private(set) var lastActive: Instant
    private var windowStart: Instant
    private var current = Bytes()
    private var previous = Bytes()

    init(openedAt now: Instant) {
        lastActive = now
        windowStart = now
    }

    mutating func received(_ count: Int, at now: Instant) {
        advance(to: now)
        current.received += count
    }

    /// Counts bytes when they are handed to the transport.
    mutating func sent(_ count: Int, at now: Instant) {
        advance(to: now)
        current.sent += count
    }

    /// Records activity and starts a new window if one is due.
    mutating func advance(to now: Instant) {
        lastActive = now
        let elapsed = now.nanoseconds - windowStart.nanoseconds
        guard elapsed >= ConnectionTraffic.windowNanoseconds else { return }
        previous = elapsed < ConnectionTraffic.windowNanoseconds * 2 ? current : Bytes()
        current = Bytes()
        windowStart = now
    }

    /// Approximate bytes per second over the current and the previous window, or since the connection opened. Zero once
    /// the current window is ten seconds old.
    func rates(at now: Instant, openedAt: Instant) -> (received: Int, sent: Int) {
        let elapsed = now.nanoseconds - windowStart.nanoseconds
        guard elapsed < ConnectionTraffic.windowNanoseconds * 2 else { return (0, 0) }
        let milliseconds = max(
            1000, min(now.nanoseconds - openedAt.nanoseconds, elapsed + ConnectionTraffic.windowNanoseconds) / 1_000_000
        )
        func rate(_ bytes: Int) -> Int { Int(Double(bytes) * 1000 / Double(milliseconds)) }
        return (rate(current.received + previous.received), rate(current.sent + previous.sent))
    }
}
