// Keeps recent samples of a group's offsets to compute read and write rates.

package import Basics

package struct LagSamples: Sendable {
    private struct Sample: Sendable {
        var at: Instant
        var positions: [TopicPartition: ConsumerLagPosition]
    }

    private static let window: Duration = .seconds(60)
    private static let maxPartitions = 2000

    /// The minimum time between samples, and the minimum period for computing a rate. Consumers commit every few
    /// seconds, so a shorter period would often yield a rate of 0.
    private let minInterval: Duration
    private var samples: [Sample] = []

    package init(minInterval: Duration = .zero) { self.minInterval = minInterval }

    package var last: Instant? { samples.last?.at }

    /// Removes samples older than `window`.
    package mutating func expire(at now: Instant) { samples.removeAll { now - $0.at > LagSamples.window } }

    /// Sets the rates of `partitions` relative to the oldest sample, and records their offsets as a new sample.
    package mutating func addRates(to partitions: inout [GroupLagReport.Partition], at now: Instant) {
        guard partitions.count <= LagSamples.maxPartitions else { return }
        expire(at: now)
        let first = samples.first
        if samples.isEmpty || now - samples[samples.count - 1].at >= minInterval {
            let positions = Dictionary(partitions.map { ($0.partition, $0.position) }) { first, _ in first }
            samples.append(Sample(at: now, positions: positions))
        }
        guard let first, now > first.at, now - first.at >= minInterval else { return }
        let seconds = Double((now - first.at).wholeMilliseconds) / 1000
        guard seconds > 0 else { return }
        for index in partitions.indices {
            guard let before = first.positions[partitions[index].partition] else { continue }
            let position = partitions[index].position
            partitions[index].writeRate = Double(max(0, position.end - before.end)) / seconds
            // Without a committed offset, the read rate is zero.
            let progress = position.committed.map { $0 - (before.committed ?? $0) } ?? 0
            partitions[index].readRate = Double(max(0, progress)) / seconds
        }
    }
}
