// Request latency histograms. Timing uses the event loop's cached iteration start time to avoid clock reads.
//
// Most requests complete in the iteration in which they arrive and are only counted by kind. If that iteration is slow,
// for example because a disk write blocks, its duration is recorded as their latency.

package import Basics

/// Request categories that share a latency histogram.
package enum RequestKind: Int, CaseIterable, Sendable {
    case produce, fetch, replication, commit, group, metadata, administration, node
}

/// The components of request latency.
package enum RequestPhase: Int, CaseIterable, Sendable {
    /// Waiting for earlier requests on the same connection.
    case queue
    /// Processing on this node.
    case local
    /// Waiting for replicas, records or other group members.
    case remote
    /// Waiting for earlier responses and for the client to read this one.
    case send
}

/// One event loop's request latencies.
package struct RequestTimes: Sendable {
    /// Per `RequestKind`, the number of requests completed in the iteration in which they arrived. They are reported
    /// with zero latency, unless `iterationEnded` moves them to `histograms`.
    private var immediateCounts = InlineArray<8, Int>(repeating: 0)
    /// The value of `immediateCounts` at `iterationStart`.
    private var previousImmediateCounts = InlineArray<8, Int>(repeating: 0)
    private var iterationStart = Instant(nanoseconds: .min)
    /// Latencies of all other requests. For each kind: the total, then each phase.
    private var histograms = [Histogram](
        repeating: Histogram(), count: RequestKind.allCases.count * (RequestPhase.allCases.count + 1))

    package init() {}

    /// Records a request that arrived and completed in the iteration that began at `now`.
    package mutating func finishedImmediately(_ kind: RequestKind, at now: Instant) {
        if now != iterationStart {
            iterationStart = now
            previousImmediateCounts = immediateCounts
        }
        immediateCounts[kind.rawValue] += 1
    }

    /// Records a request that completed in a later iteration.
    package mutating func finished(
        _ kind: RequestKind, queue: Duration, local: Duration, remote: Duration, send: Duration
    ) {
        let first = RequestTimes.index(kind)
        histograms[first].add(queue + local + remote + send)
        for (phase, duration) in zip(RequestPhase.allCases, [queue, local, remote, send]) {
            histograms[first + 1 + phase.rawValue].add(duration)
        }
    }

    /// Attributes an iteration's duration to the requests completed within it. Durations under 1 ms are below histogram
    /// resolution.
    package mutating func iterationEnded(_ start: Instant, end: Instant) {
        guard start == iterationStart, end.nanoseconds - start.nanoseconds >= 1_000_000 else { return }
        for kind in RequestKind.allCases {
            let count = immediateCounts[kind.rawValue] - previousImmediateCounts[kind.rawValue]
            guard count > 0 else { continue }
            immediateCounts[kind.rawValue] -= count
            add(count, of: kind, local: end - start)
        }
        previousImmediateCounts = immediateCounts
    }

    /// A copy excluding requests from the iteration that began at `now`, whose latency is not yet known.
    package func excludingIteration(from now: Instant) -> RequestTimes {
        guard now == iterationStart else { return self }
        var times = self
        times.immediateCounts = previousImmediateCounts
        return times
    }

    private mutating func add(_ count: Int, of kind: RequestKind, local: Duration) {
        let first = RequestTimes.index(kind)
        histograms[first].add(local, count: count)
        for phase in RequestPhase.allCases {
            histograms[first + 1 + phase.rawValue].add(phase == .local ? local : .zero, count: count)
        }
    }

    private static func index(_ kind: RequestKind) -> Int { kind.rawValue * (RequestPhase.allCases.count + 1) }

    mutating func add(_ other: RequestTimes) {
        for index in histograms.indices { histograms[index].add(other.histograms[index]) }
        for kind in RequestKind.allCases { immediateCounts[kind.rawValue] += other.immediateCounts[kind.rawValue] }
    }

    /// Subtracts an earlier snapshot.
    mutating func subtract(_ earlier: RequestTimes) {
        for index in histograms.indices { histograms[index].subtract(earlier.histograms[index]) }
        for kind in RequestKind.allCases {
            immediateCounts[kind.rawValue] = max(
                0, immediateCounts[kind.rawValue] - earlier.immediateCounts[kind.rawValue])
        }
    }

    /// The latency histogram for one request kind, in total or for one phase.
    package func histogram(_ kind: RequestKind, phase: RequestPhase? = nil) -> Histogram {
        var histogram = histograms[RequestTimes.index(kind) + (phase.map { $0.rawValue + 1 } ?? 0)]
        histogram.add(.zero, count: immediateCounts[kind.rawValue])
        return histogram
    }
}
