// When a connection carried bytes last, and how many a second: counted in steps of some seconds, so that each read costs little.

internal import Basics
internal import Environment

struct ConnectionTraffic {
    private static let step = Duration.seconds(5)

    private struct Bytes {
        var received = 0
        var sent = 0
    }

    private(set) var lastActive: Instant
    private var stepBegin: Instant
    private var present = Bytes()
    /// Those of the step before the present one.
    private var former = Bytes()
    /// All bytes that were sent.
    private var sentCount = 0

    init(openedAt now: Instant) { (lastActive, stepBegin) = (now, now) }

    mutating func received(_ count: Int, at now: Instant) {
        advance(to: now)
        present.received += count
    }

    /// `total` has the bytes that were sent since the connection was opened.
    mutating func sent(total: Int, at now: Instant) {
        advance(to: now)
        present.sent += total - sentCount
        sentCount = total
    }

    private mutating func advance(to now: Instant) {
        lastActive = now
        guard now - stepBegin >= ConnectionTraffic.step else { return }
        former = now - stepBegin < ConnectionTraffic.step * 2 ? present : Bytes()
        (present, stepBegin) = (Bytes(), now)
    }

    /// The bytes a second in the last five to ten seconds, or since the connection was opened.
    func rates(at now: Instant, openedAt: Instant) -> (received: Int, sent: Int) {
        let time = now - stepBegin
        guard time < ConnectionTraffic.step * 2 else { return (0, 0) }
        let milliseconds = max(1000, min(now - openedAt, time + ConnectionTraffic.step).wholeMilliseconds)
        func rate(_ bytes: Int) -> Int { Int(Double(bytes) * 1000 / Double(milliseconds)) }
        return (rate(present.received + former.received), rate(present.sent + former.sent))
    }
}
