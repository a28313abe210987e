// When a connection carried bytes last, and how many a second: counted in steps of some seconds, so that each read costs little.

import Basics
import Environment

struct ConnectionTraffic {
    /// In nanoseconds: a `Duration` has 128 bits, and each request passes here twice.
    private static var step: Int64 { 5_000_000_000 }

    private struct Bytes {
        var received = 0
        var sent = 0
    }

    private(set) var lastActive: Instant
    private var stepBegin: Instant
    private var present = Bytes()
    /// Those of the step before the present one.
    private var former = Bytes()

    init(openedAt now: Instant) { (lastActive, stepBegin) = (now, now) }

    mutating func received(_ count: Int, at now: Instant) {
        advance(to: now)
        present.received += count
    }

    /// A response counts when the transport gets it.
    mutating func sent(_ count: Int, at now: Instant) {
        advance(to: now)
        present.sent += count
    }

    /// The connection has carried bytes.
    mutating func advance(to now: Instant) {
        lastActive = now
        let time = now.nanoseconds - stepBegin.nanoseconds
        guard time >= ConnectionTraffic.step else { return }
        former = time < ConnectionTraffic.step * 2 ? present : Bytes()
        (present, stepBegin) = (Bytes(), now)
    }

    /// The bytes a second in the last five to ten seconds, or since the connection was opened.
    func rates(at now: Instant, openedAt: Instant) -> (received: Int, sent: Int) {
        let time = now.nanoseconds - stepBegin.nanoseconds
        guard time < ConnectionTraffic.step * 2 else { return (0, 0) }
        let milliseconds = max(1000, min(now.nanoseconds - openedAt.nanoseconds, time + ConnectionTraffic.step) / 1_000_000)
        func rate(_ bytes: Int) -> Int { Int(Double(bytes) * 1000 / Double(milliseconds)) }
        return (rate(present.received + former.received), rate(present.sent + former.sent))
    }
}
