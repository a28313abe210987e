// A constant-memory latency histogram with a relative error below 2%.

import Basics

struct BenchLatencyHistogram: Sendable {
    /// The number of buckets per power of two.
    private static let subBucketCount = 64

    /// Bucket counts, with values in microseconds. Each value below `subBucketCount` has its own bucket; above that,
    /// each power of two has `subBucketCount` buckets.
    private var counts = [Int](repeating: 0, count: 40 * subBucketCount)
    private(set) var count = 0
    private(set) var maximum = Duration.zero
    private var sum = Duration.zero

    var average: Duration { count == 0 ? .zero : sum / count }

    mutating func add(_ duration: Duration) {
        let microseconds = max(0, Int(duration.wholeNanoseconds / 1000))
        counts[min(BenchLatencyHistogram.index(microseconds), counts.count - 1)] += 1
        count += 1
        sum += duration
        maximum = max(maximum, duration)
    }

    private static func index(_ value: Int) -> Int {
        guard value >= subBucketCount else { return value }
        let power = Int.bitWidth - 1 - value.leadingZeroBitCount - (subBucketCount.trailingZeroBitCount)
        return subBucketCount * (power + 1) + (value >> power) - subBucketCount
    }

    /// Returns the latency at `quantile`, a fraction from 0 to 1.
    func percentile(_ quantile: Double) -> Duration {
        var remaining = Int((Double(count) * quantile).rounded(.up))
        for (index, bucketCount) in counts.enumerated() {
            remaining -= bucketCount
            guard remaining <= 0 else { continue }
            guard index >= BenchLatencyHistogram.subBucketCount else { return min(maximum, .microseconds(index)) }
            let power = index / BenchLatencyHistogram.subBucketCount - 1
            // The bucket's upper bound.
            return min(
                maximum,
                .microseconds(
                    (BenchLatencyHistogram.subBucketCount + index % BenchLatencyHistogram.subBucketCount + 1) << power))
        }
        return maximum
    }
}
