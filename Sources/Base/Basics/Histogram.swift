// A latency histogram with fixed buckets.

/// Counts durations by bucket. All nodes use the same bucket bounds, so their histograms can be summed.
public struct Histogram: Sendable {
    /// The buckets' upper bounds, in nanoseconds and as Prometheus labels in seconds. Longer durations go into an
    /// overflow bucket.
    public static let bounds: [(nanoseconds: Int64, text: String)] = [
        (1_000_000, "0.001"), (2_500_000, "0.0025"), (5_000_000, "0.005"), (10_000_000, "0.01"), (25_000_000, "0.025"),
        (50_000_000, "0.05"), (100_000_000, "0.1"), (250_000_000, "0.25"), (500_000_000, "0.5"), (1_000_000_000, "1.0"),
        (2_500_000_000, "2.5"), (10_000_000_000, "10.0"),
    ]

    /// The number of durations in each bucket; not cumulative.
    public private(set) var counts = [Int](repeating: 0, count: bounds.count + 1)
    /// The sum of all durations in nanoseconds.
    public private(set) var sum: Int64 = 0

    public init() {}

    public mutating func add(_ duration: Duration, count: Int = 1) {
        let nanoseconds = max(0, duration.wholeNanoseconds)
        counts[Histogram.bounds.firstIndex { nanoseconds <= $0.nanoseconds } ?? Histogram.bounds.count] += count
        sum &+= nanoseconds &* Int64(clamping: count)
    }

    /// The total number of recorded durations.
    public var count: Int { counts.reduce(0, +) }

    /// Estimates a quantile in seconds, or returns nil if the histogram is empty. Durations above the last bound are
    /// treated as equal to it.
    public func seconds(ofQuantile quantile: Double) -> Double? {
        let total = count
        let bounds = Histogram.bounds
        guard total > 0 else { return nil }
        let rank = quantile * Double(total)
        var below = 0
        for (index, bound) in bounds.enumerated() {
            let start = index == 0 ? 0 : Double(bounds[index - 1].nanoseconds)
            let end = Double(bound.nanoseconds)
            if counts[index] > 0, Double(below + counts[index]) >= rank {
                return (start + (end - start) * max(0, rank - Double(below)) / Double(counts[index])) / 1e9
            }
            below += counts[index]
        }
        return Double(bounds[bounds.count - 1].nanoseconds) / 1e9
    }

    /// Subtracts an earlier snapshot of this histogram.
    public mutating func subtract(_ earlier: Histogram) {
        for index in counts.indices { counts[index] = max(0, counts[index] - earlier.counts[index]) }
        sum &-= earlier.sum
    }

    public mutating func add(_ other: Histogram) {
        for index in counts.indices { counts[index] += other.counts[index] }
        sum &+= other.sum
    }
}
