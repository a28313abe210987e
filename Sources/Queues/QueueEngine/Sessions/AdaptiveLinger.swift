// Decides whether a channel's publishes may linger (wait a few milliseconds to share a batch) by comparing its rate in
// time windows with and without lingering. A publisher that waits for confirms or replies slows down when its messages
// linger, so lingering stops if the rate falls below 90% of the baseline, and is tried again after a backoff.
//
// Channels of one application may depend on each other, so all use the same windows, and only a window in which no
// channel lingers is a valid baseline.

package import Basics

package struct AdaptiveLinger {
    private struct Window {
        var number: Int64 = 0
        var count = 0
        /// Publishes that arrived before an earlier one completed. Zero for a publisher that awaits each confirm.
        var pipelinedCount = 0
        /// A pause disables lingering, because a bursty publisher's message count hides added latency.
        var hasPause = false
    }

    private static let windowNanoseconds: Int64 = 100_000_000
    private static let minPause = Duration.milliseconds(30)
    /// With fewer publishes per window, batches cost little CPU and lingering would collect too few messages.
    private static let minCount = 200
    /// One in this many windows has no lingering, so that all baselines are measured again.
    private static let baselineInterval: Int64 = 30
    private static let maxBackoff = 64

    private var window = Window()
    private var lastPublishTime = Instant(nanoseconds: 0)
    /// Publishes in the baseline window, or nil while not lingering.
    private var baselineCount: Int?
    /// Windows until the next trial, and the backoff after the next failed trial.
    private var backoff = (left: 0, next: 1)

    package init() {}

    /// Counts a publish and returns whether it may linger. `lastLingerTime` is when any channel's message last started
    /// lingering.
    package mutating func shouldLinger(at now: Instant, isPipelined: Bool, lastLingerTime: Instant) -> Bool {
        let isAfterPause = now - exchange(&lastPublishTime, with: now) >= AdaptiveLinger.minPause
        if isAfterPause { window.hasPause = true }
        let number = now.nanoseconds / AdaptiveLinger.windowNanoseconds
        if number != window.number {
            evaluateWindow(
                isBaseline: window.number % AdaptiveLinger.baselineInterval == 0
                    || lastLingerTime.nanoseconds / AdaptiveLinger.windowNanoseconds < window.number)
            if number % AdaptiveLinger.baselineInterval == 0 { baselineCount = nil }
            window = Window(number: number, hasPause: isAfterPause)
        }
        window.count += 1
        if isPipelined { window.pipelinedCount += 1 }
        return baselineCount != nil
    }

    private mutating func evaluateWindow(isBaseline: Bool) {
        guard let expected = baselineCount else {
            backoff.left = max(0, backoff.left - 1)
            let isSteady =
                !window.hasPause && window.count >= AdaptiveLinger.minCount && 2 * window.pipelinedCount >= window.count
            if isSteady, isBaseline, backoff.left == 0 { baselineCount = window.count }
            return
        }
        guard window.hasPause || window.count * 10 < expected * 9 else {
            backoff.next = 1
            return
        }
        baselineCount = nil
        backoff = (backoff.next, min(4 * backoff.next, AdaptiveLinger.maxBackoff))
    }
}
