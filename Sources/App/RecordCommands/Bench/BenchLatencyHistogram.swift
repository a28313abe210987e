// A constant-memory latency histogram with a relative error below 2%.

import Basics

struct BenchLatencyHistogram: Sendable {
    /// The number of buckets per power of two.
    private static let subBucketCount = 64

    /// Counts by microseconds. Values below `subBucketCount` each have a bucket; above that, each power of two has
    /// `subBucketCount` buckets.
    private var counts = [Int](repeating: 0, count: 40 * subBucketCount)
    private(set) var count = 0
    private(set) var longest = Duration.zero
    private var sum = Duration.zero

    var average: Duration { count == 0 ? .zero : sum / count }

    mutating func add(_ duration: Duration) {
        let microseconds = max(0, Int(duration.wholeNanoseconds / 1000))
        counts[min(BenchLatencyHistogram.index(microseconds), counts.count - 1)] += 1
        count += 1
        sum += duration
        longest = max(longest, duration)
    }

    private static func index(_ value: Int) -> Int {
        guard value >= subBucketCount else { return value }
        let power = Int.bitWidth - 1 - value.leadingZeroBitCount - (subBucketCount.trailingZeroBitCount)
        return subBucketCount * (power + 1) + (value >> power) - subBucketCount
    }

    /// Returns the duration that the fraction `quantile` of all durations does not exceed.
    func percentile(_ quantile: Double) -> Duration {
        var left = Int((Double(count) * quantile).rounded(.up))
        for (index, number) in counts.enumerated() {
            left -= number
            guard left <= 0 else { continue }
            guard index >= BenchLatencyHistogram.subBucketCount else { return min(longest, .microseconds(index)) }
            let power = index / BenchLatencyHistogram.subBucketCount - 1
            // The bucket's upper bound.
            return min(
                longest,
                .microseconds(
                    (BenchLatencyHistogram.subBucketCount + index % BenchLatencyHistogram.subBucketCount + 1) << power))
        }
        return longest
    }
}
