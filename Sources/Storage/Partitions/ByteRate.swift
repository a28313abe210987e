// Measures replication throughput over a sliding window, for replication quotas (KIP-73).
//
// Up to `sampleCount` samples are kept, each covering a period of `sampleDuration`. The rate is their sum divided by
// the age of the oldest sample, or by `sampleDuration` if that is longer.

package import Basics

package struct ByteRate: Hashable, Sendable {
    private struct Sample: Hashable, Sendable {
        var start: Instant
        var bytes: Int
    }

    private let sampleCount: Int
    private let sampleDuration: Duration
    private var samples: [Sample] = []

    package init(sampleCount: Int, sampleDuration: Duration) {
        self.sampleCount = max(1, sampleCount)
        self.sampleDuration = sampleDuration
    }

    /// Adds bytes that are sent or received now.
    package mutating func record(_ bytes: Int, at now: Instant) {
        expireSamples(now)
        if let last = samples.last, now - last.start < sampleDuration {
            samples[samples.count - 1].bytes += bytes
        } else {
            samples.append(Sample(start: now, bytes: bytes))
        }
    }

    /// Returns the rate in bytes per second.
    package mutating func rate(at now: Instant) -> Double {
        expireSamples(now)
        guard let oldest = samples.first else { return 0 }
        let bytes = samples.reduce(0) { $0 + $1.bytes }
        return Double(bytes) / (max(now - oldest.start, sampleDuration) / .seconds(1))
    }

    private mutating func expireSamples(_ now: Instant) {
        let age = sampleDuration * sampleCount
        samples.removeAll { now - $0.start >= age }
    }
}
