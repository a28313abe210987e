// The rate of replicated bytes over the last seconds, for the replication quotas (KIP-73).
//
//     samples   | 4 s | 1 s | 0 s |     each sample has the bytes of a time of `length`; `count` samples are kept
//
// The rate is the sum of all samples over the time since the oldest began, or over `length` if that is longer.

package import Basics

package struct ByteRate: Hashable, Sendable {
    private struct Sample: Hashable, Sendable {
        var start: Instant
        var bytes: Int
    }

    private let count: Int
    private let length: Duration
    private var samples: [Sample] = []

    package init(count: Int, length: Duration) {
        self.count = max(1, count)
        self.length = length
    }

    /// Adds bytes that are sent or received now.
    package mutating func record(_ bytes: Int, at now: Instant) {
        forget(now)
        if let last = samples.last, now - last.start < length {
            samples[samples.count - 1].bytes += bytes
        } else {
            samples.append(Sample(start: now, bytes: bytes))
        }
    }

    /// Returns the rate in bytes per second.
    package mutating func rate(at now: Instant) -> Double {
        forget(now)
        guard let oldest = samples.first else { return 0 }
        let bytes = samples.reduce(0) { $0 + $1.bytes }
        return Double(bytes) / (max(now - oldest.start, length) / .seconds(1))
    }

    private mutating func forget(_ now: Instant) {
        let age = length * count
        samples.removeAll { now - $0.start >= age }
    }
}
