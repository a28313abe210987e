// Finds out whether the publishes of a channel may wait for each other (`Linger`). It counts them in spans of time, with waiting and without:
// a publisher that needs its confirms to go on, or the replies to its messages, sends fewer when they wait.
//
// Channels of one program may wait for each other. So all have the same spans, and only one in which no channel waits shows what a publisher can.

package import Basics

package struct Pace {
    private struct Span {
        var number: Int64 = 0
        var count = 0
        /// Publishes that came before an earlier one had its fate. Who waits for each confirm has none.
        var earlyCount = 0
        /// Who works in bursts keeps its count, however long each of them takes.
        var hasPause = false
    }

    private static let spanNanoseconds: Int64 = 100_000_000
    private static let pauseMin = Duration.milliseconds(30)
    /// With fewer publishes in a span, batches cost little of the processor, and a round would gather too few.
    private static let countMin = 200
    /// Nobody waits in one of so many spans: new publishers are measured then, and others may want to go faster by now.
    private static let cycle: Int64 = 30
    private static let restMax = 64

    private var span = Span()
    private var last = Instant(nanoseconds: 0)
    /// The publishes in the last span without waiting; nil while they do not wait.
    private var freeCount: Int?
    /// Spans to pass before the next trial, and how many follow the next one that fails.
    private var rest = (left: 0, next: 1)

    package init() {}

    /// Counts a publish, and returns whether it may wait. `lastWait` is when a message of any channel last began to.
    package mutating func admits(at now: Instant, isEarly: Bool, lastWait: Instant) -> Bool {
        let isAfterPause = now - exchange(&last, with: now) >= Pace.pauseMin
        if isAfterPause { span.hasPause = true }
        if case let number = now.nanoseconds / Pace.spanNanoseconds, number != span.number {
            judgeSpan(wasFree: span.number % Pace.cycle == 0 || lastWait.nanoseconds / Pace.spanNanoseconds < span.number)
            if number % Pace.cycle == 0 { freeCount = nil }
            span = Span(number: number, hasPause: isAfterPause)
        }
        span.count += 1
        if isEarly { span.earlyCount += 1 }
        return freeCount != nil
    }

    private mutating func judgeSpan(wasFree: Bool) {
        guard let expected = freeCount else {
            rest.left = max(0, rest.left - 1)
            let isStream = !span.hasPause && span.count >= Pace.countMin && 2 * span.earlyCount >= span.count
            if isStream, wasFree, rest.left == 0 { freeCount = span.count }
            return
        }
        guard span.hasPause || span.count * 10 < expected * 9 else { return rest.next = 1 }
        (freeCount, rest) = (nil, (rest.next, min(4 * rest.next, Pace.restMax)))
    }
}
