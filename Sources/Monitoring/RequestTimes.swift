// How long requests take. An event loop counts them by the time at the start of its turns, which it has anyway.
//
// Most responses leave in the turn in which their requests arrived. They are only counted, by kind. Where the turn took long, as when
// the disk makes a write wait, its length is their time.

package import Basics

/// Kinds of requests whose times belong together.
package enum RequestKind: Int, CaseIterable, Sendable {
    case produce, fetch, replication, commit, group, metadata, administration, node
}

/// The parts of the time of a request.
package enum RequestPhase: Int, CaseIterable, Sendable {
    /// It waits for earlier requests of its connection.
    case queue
    /// The node works on it.
    case local
    /// It waits for replicas, for records, or for other members of a group.
    case remote
    /// Its response waits for those of earlier requests, and for the client to take it.
    case send
}

/// The times of the requests of one loop.
package struct RequestTimes: Sendable {
    /// Requests whose response left in the turn in which they arrived: one number for each `RequestKind`.
    private var prompt = InlineArray<8, Int>(repeating: 0)
    /// `prompt` at the start of the turn that began at `turn`.
    private var promptBefore = InlineArray<8, Int>(repeating: 0)
    private var turn = Instant(nanoseconds: .min)
    /// The times of all other requests, by kind: the whole, then each phase.
    private var histograms = [Histogram](
        repeating: Histogram(), count: RequestKind.allCases.count * (RequestPhase.allCases.count + 1))

    package init() {}

    /// The response to a request has left in the turn in which the request arrived, and which began at `now`.
    package mutating func finishedAtOnce(_ kind: RequestKind, at now: Instant) {
        if now != turn { (turn, promptBefore) = (now, prompt) }
        prompt[kind.rawValue] += 1
    }

    /// The response to a request has left later.
    package mutating func finished(_ kind: RequestKind, queue: Duration, local: Duration, remote: Duration, send: Duration) {
        let first = RequestTimes.index(kind)
        histograms[first].add(queue + local + remote + send)
        for (phase, duration) in zip(RequestPhase.allCases, [queue, local, remote, send]) {
            histograms[first + 1 + phase.rawValue].add(duration)
        }
    }

    /// The turn that began at `start` has ended. Below a millisecond nobody can see its length in a histogram.
    package mutating func turnEnded(_ start: Instant, _ end: Instant) {
        guard start == turn, end.nanoseconds - start.nanoseconds >= 1_000_000 else { return }
        for kind in RequestKind.allCases {
            let count = prompt[kind.rawValue] - promptBefore[kind.rawValue]
            guard count > 0 else { continue }
            prompt[kind.rawValue] -= count
            add(count, of: kind, end - start)
        }
        promptBefore = prompt
    }

    /// The times without the requests of the turn that began at `now`: only its end shows how long they took.
    package func withoutTurn(from now: Instant) -> RequestTimes {
        guard now == turn else { return self }
        var times = self
        times.prompt = promptBefore
        return times
    }

    private mutating func add(_ count: Int, of kind: RequestKind, _ local: Duration) {
        let first = RequestTimes.index(kind)
        histograms[first].add(local, count: count)
        for phase in RequestPhase.allCases {
            histograms[first + 1 + phase.rawValue].add(phase == .local ? local : .zero, count: count)
        }
    }

    private static func index(_ kind: RequestKind) -> Int { kind.rawValue * (RequestPhase.allCases.count + 1) }

    mutating func add(_ other: RequestTimes) {
        for index in histograms.indices { histograms[index].add(other.histograms[index]) }
        for kind in RequestKind.allCases { prompt[kind.rawValue] += other.prompt[kind.rawValue] }
    }

    /// Takes away what `earlier` had, a former value of these times.
    mutating func subtract(_ earlier: RequestTimes) {
        for index in histograms.indices { histograms[index].subtract(earlier.histograms[index]) }
        for kind in RequestKind.allCases { prompt[kind.rawValue] = max(0, prompt[kind.rawValue] - earlier.prompt[kind.rawValue]) }
    }

    /// The times of the requests of one kind, as a whole or in one phase.
    package func histogram(_ kind: RequestKind, _ phase: RequestPhase? = nil) -> Histogram {
        var histogram = histograms[RequestTimes.index(kind) + (phase.map { $0.rawValue + 1 } ?? 0)]
        histogram.add(.zero, count: prompt[kind.rawValue])
        return histogram
    }
}
