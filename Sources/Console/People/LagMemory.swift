// Keeps the offsets of groups at earlier visits, to compute their rates.

import AdminClient
import Basics
import Client
import Reactor
import Synchronization

/// Any thread may call.
final class LagMemory: Sendable {
    private static let groupsMax = 20

    private let samples = Mutex<[String: LagSamples]>([:])

    /// Forgets earlier offsets, after a change that is no reading.
    func forget(_ group: String) { samples.withLock { $0[group] = nil } }

    func addRates(to report: inout GroupLagReport) {
        let now = SystemClock().now
        report.partitions = samples.withLock { [partitions = report.partitions, group = report.group.id] samples in
            var partitions = partitions
            for group in samples.keys { samples[group]?.expire(at: now) }
            samples = samples.filter { $0.value.last != nil }
            samples[group, default: LagSamples(intervalMin: .seconds(9))].addRates(to: &partitions, at: now)
            if samples.count > LagMemory.groupsMax {
                let oldest = samples.min { ($0.value.last ?? now) < ($1.value.last ?? now) }
                if let oldest { samples[oldest.key] = nil }
            }
            return partitions
        }
    }
}
