// A set of offsets stored as ranges. Most consumers acknowledge records in order, so usually only the first range
// shrinks.

import Basics

struct OffsetRanges: Equatable {
    /// Sorted and non-overlapping.
    private(set) var ranges: [ClosedRange<Int64>]
    private(set) var count: Int

    init(_ ranges: [ClosedRange<Int64>]) {
        self.ranges = ranges
        count = ranges.reduce(0) { $0 + $1.count }
    }

    /// Removes the offsets of `removed` and returns those that were in the set.
    mutating func remove(_ removed: ClosedRange<Int64>) -> [ClosedRange<Int64>] {
        guard let first = ranges.firstIndex(where: { $0.upperBound >= removed.lowerBound }) else { return [] }
        let end = ranges[first...].firstIndex { $0.lowerBound > removed.upperBound } ?? ranges.endIndex
        guard first < end else { return [] }
        let found = ranges[first..<end].map { $0.clamped(to: removed) }
        var rest: [ClosedRange<Int64>] = []
        if ranges[first].lowerBound < removed.lowerBound {
            rest.append(ranges[first].lowerBound...removed.lowerBound - 1)
        }
        if ranges[end - 1].upperBound > removed.upperBound {
            rest.append(removed.upperBound + 1...ranges[end - 1].upperBound)
        }
        ranges.replaceSubrange(first..<end, with: rest)
        count -= found.reduce(0) { $0 + $1.count }
        return found
    }
}
