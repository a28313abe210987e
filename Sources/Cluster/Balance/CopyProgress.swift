// Whether a throttled copy gains on its leader. One whose partition gets records about as fast as the throttle lets
// them through would never end, and would hold up the balance. So it may go twice as fast after each half minute of
// that, and slows down again when it gains easily.

package import Basics

package struct CopyProgress: Sendable {
    private static let period: Duration = .seconds(30)
    private static let maxSpeedup = 1024

    /// How many times as fast as the throttle the copy may be.
    package private(set) var speedup = 1
    private var periodStart: (time: Instant, end: Offset, leaderEnd: Offset)?

    package init() {}

    /// Records the log end offset of the copy, and the high watermark of its leader.
    package mutating func record(end: Offset, leaderEnd: Offset, at now: Instant) {
        guard let start = periodStart else {
            periodStart = (now, end, leaderEnd)
            return
        }
        guard now - start.time >= CopyProgress.period else { return }
        periodStart = (now, end, leaderEnd)
        let copied = Double(end.rawValue) - Double(start.end.rawValue)
        let written = Double(leaderEnd.rawValue) - Double(start.leaderEnd.rawValue)
        if written > 0.8 * copied {
            speedup = min(2 * speedup, CopyProgress.maxSpeedup)
        } else if written < 0.3 * copied {
            speedup = max(1, speedup / 2)
        }
    }
}
