// State kept between metric samples to compute the rates and recent latencies that Kafka dashboards expect.

import Basics
import Environment
import MetadataService
import Synchronization

/// Thread-safe.
package final class SampleHistory: Sendable {
    /// Samples taken sooner than this reuse the previous deltas.
    private static let minInterval: Duration = .seconds(1)

    let lags = GroupLagCache()
    private let last = Mutex<PreviousSample?>(nil)

    private struct PreviousSample {
        var at: Instant
        var busyNanoseconds: Int64
        var times: RequestTimes
        var metadataEnd: Offset
        var commits: Histogram
        var changes: RecentChanges
    }

    package init() {}

    /// Returns the changes since the previous sample, whichever client requested it, and makes this sample the new
    /// baseline.
    func changes(_ counters: LoopCounters, loopCount: Int, quorum: QuorumStatus?, at now: Instant) -> RecentChanges {
        last.withLock { last in
            if let last, now - last.at < SampleHistory.minInterval { return last.changes }
            var changes = RecentChanges(times: counters.times)
            let end = quorum?.endOffset ?? .zero
            let commits = quorum?.commitLatency ?? Histogram()
            if let last {
                let seconds = Double((now - last.at).wholeNanoseconds) / 1e9
                let busy = Double(counters.busyNanoseconds - last.busyNanoseconds) / 1e9
                changes.idleRatio = min(1, max(0, 1 - busy / seconds / Double(max(1, loopCount))))
                changes.metadataRate = max(0, Double(end - last.metadataEnd) / seconds)
                changes.times.subtract(last.times)
                let count = commits.count - last.commits.count
                changes.commitMilliseconds =
                    count > 0 ? Double(commits.sum - last.commits.sum) / 1e6 / Double(count) : 0
            }
            last = PreviousSample(
                at: now, busyNanoseconds: counters.busyNanoseconds, times: counters.times, metadataEnd: end,
                commits: commits, changes: changes)
            return changes
        }
    }
}

/// Changes between two samples.
struct RecentChanges: Sendable {
    /// The fraction of time the event loops were idle.
    var idleRatio = 1.0
    /// Metadata log records per second.
    var metadataRate = 0.0
    /// The metadata log's average commit latency.
    var commitMilliseconds = 0.0
    /// Latencies of the requests since the previous sample, or since startup for the first one.
    var times: RequestTimes
}
