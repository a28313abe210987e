// Adapts the throttle of a replica move so that the new replica can catch up with its leader. If producers write about
// as fast as the throttle allows, the move would never finish and would block the balancer. The rate therefore doubles
// after every 30 seconds in that state, and halves again once the replica is catching up comfortably.

package import Basics

package struct CopyProgress: Sendable {
    private static let period: Duration = .seconds(30)
    private static let maxSpeedup = 1024

    /// The multiplier applied to the throttled rate.
    package private(set) var speedup = 1
    private var periodStart: (time: Instant, end: Offset, leaderEnd: Offset)?

    package init() {}

    /// Records the new replica's log end offset and the leader's high watermark.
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
