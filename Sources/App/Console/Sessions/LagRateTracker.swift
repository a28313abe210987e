// Remembers group offsets from earlier page loads in order to compute rates.

import AdminClient
import Basics
import ClientCore
import Reactor
import Synchronization

/// Thread-safe.
final class LagRateTracker: Sendable {
    private static let maxGroups = 20

    private let samples = Mutex<[String: LagSamples]>([:])

    /// Discards a group's samples after an offset change that was not caused by consumption.
    func forget(_ group: String) { samples.withLock { $0[group] = nil } }

    func addRates(to report: inout GroupLagReport) {
        let now = SystemClock().now
        report.partitions = samples.withLock { [partitions = report.partitions, group = report.group.id] samples in
            var partitions = partitions
            for group in samples.keys { samples[group]?.expire(at: now) }
            samples = samples.filter { $0.value.last != nil }
            samples[group, default: LagSamples(minInterval: .seconds(9))].addRates(to: &partitions, at: now)
            if samples.count > LagRateTracker.maxGroups {
                let oldest = samples.min { ($0.value.last ?? now) < ($1.value.last ?? now) }
                if let oldest { samples[oldest.key] = nil }
            }
            return partitions
        }
    }
}
