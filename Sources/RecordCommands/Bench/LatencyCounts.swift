// Durations, counted by size with an error below 2 %, in constant memory.

import Basics

struct LatencyCounts: Sendable {
    /// Steps between two powers of two.
    private static let steps = 64

    /// By microseconds: up to `steps` each has its own count, above that there are `steps` counts to each power of two.
    private var counts = [Int](repeating: 0, count: 40 * steps)
    private(set) var count = 0
    private(set) var longest = Duration.zero
    private var sum = Duration.zero

    var average: Duration { count == 0 ? .zero : sum / count }

    mutating func add(_ duration: Duration) {
        let microseconds = max(0, Int(duration.wholeNanoseconds / 1000))
        counts[min(LatencyCounts.index(microseconds), counts.count - 1)] += 1
        count += 1
        sum += duration
        longest = max(longest, duration)
    }

    private static func index(_ value: Int) -> Int {
        guard value >= steps else { return value }
        let power = Int.bitWidth - 1 - value.leadingZeroBitCount - (steps.trailingZeroBitCount)
        return steps * (power + 1) + (value >> power) - steps
    }

    /// Returns the duration that the fraction `quantile` of all durations does not exceed.
    func percentile(_ quantile: Double) -> Duration {
        var left = Int((Double(count) * quantile).rounded(.up))
        for (index, number) in counts.enumerated() {
            left -= number
            guard left <= 0 else { continue }
            guard index >= LatencyCounts.steps else { return min(longest, .microseconds(index)) }
            let power = index / LatencyCounts.steps - 1
            // The end of the step.
            return min(longest, .microseconds((LatencyCounts.steps + index % LatencyCounts.steps + 1) << power))
        }
        return longest
    }
}
