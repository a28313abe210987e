// Tells whether a follower copies records more slowly than producers write them, so that it will never reach the
// leader's log end. The pace is measured over periods of `replica.lag.time.max.ms`, and only above the high watermark,
// where no throttle applies.

import Basics

struct FollowerPace: Hashable, Sendable {
    private struct Sample: Hashable, Sendable {
        var time: Instant
        var end: Offset
        var leaderEnd: Offset
    }

    /// In the last period, the follower copied records without reducing its lag.
    private(set) var isOutpaced = false
    private var periodStart: Sample?
    private var lastFetch: Instant?

    mutating func recordFetch(
        at offset: Offset, highWatermark: Offset, leaderEnd: Offset, now: Instant, period: Duration
    ) {
        expire(at: now, period: period)
        guard offset >= highWatermark else {
            self = FollowerPace()
            return
        }
        lastFetch = now
        if let start = periodStart {
            guard now - start.time >= period else { return }
            let copied = offset - start.end
            isOutpaced = copied > 0 && copied <= leaderEnd - start.leaderEnd
        }
        Coverage.mark("follower: producers outpace it", if: isOutpaced)
        periodStart = Sample(time: now, end: offset, leaderEnd: leaderEnd)
    }

    /// Discards the measurement of a follower that has stopped fetching, because an outage says nothing about its pace.
    mutating func expire(at now: Instant, period: Duration) {
        if let lastFetch, now - lastFetch > period { self = FollowerPace() }
    }
}
