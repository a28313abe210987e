// A sorted map from consecutive integers, such as offsets or delivery tags, to the elements of runs. Its time and memory
// depend on the number of runs, not on their lengths.

import Basics

/// A nonempty sequence of elements that have consecutive keys.
package protocol Run {
    var count: Int { get }
    /// `positions` is a nonempty part of `0..<count`.
    func slice(_ positions: Range<Int>) -> Self
}

package struct RunMap<Key: FixedWidthInteger, Value: Run> {
    package typealias Element = (first: Key, run: Value)

    /// By the key of the last element, which stays the same while a run is removed from its front.
    private var runs = SortedDictionary<Key, Value>()
    /// The number of elements in all runs.
    package private(set) var count = 0

    package init() {}

    package var isEmpty: Bool { count == 0 }

    /// In key order.
    package var elements: some Sequence<Element> { runs.lazy.map { RunMap.element($0) } }

    private static func element(_ entry: (key: Key, value: Value)) -> Element {
        (entry.key - Key(entry.value.count - 1), entry.value)
    }

    /// The run that contains `key`, or else the next one.
    package func element(from key: Key) -> Element? {
        guard let front = runs.first else { return nil }
        return key <= front.key
            ? RunMap.element(front) : runs.elements(from: key, limit: 1).first.map { RunMap.element($0) }
    }

    package func contains(_ key: Key) -> Bool { element(from: key).map { $0.first <= key } ?? false }

    /// The run's keys must not be in the map.
    package mutating func insert(_ run: Value, at first: Key) {
        runs.updateValue(run, forKey: first + Key(run.count - 1))
        count += run.count
    }

    /// The maps must have no key in common.
    package mutating func insert(contentsOf other: RunMap) {
        for (first, run) in other.elements { insert(run, at: first) }
    }

    /// Removes up to `maxCount` elements of one run, starting at `key`. Returns nil if the key is missing.
    package mutating func removeRun(at key: Key, maxCount: Int) -> Value? {
        guard let (first, run) = element(from: key), first <= key else { return nil }
        let start = Int(key - first)
        let end = start + min(maxCount, run.count - start)
        let last = first + Key(run.count - 1)
        runs[last] = end < run.count ? run.slice(end..<run.count) : nil
        if start > 0 { runs[key - 1] = run.slice(0..<start) }
        count -= end - start
        return end - start == run.count ? run : run.slice(start..<end)
    }

    /// Removes the elements with keys in `keys`, and returns their number.
    @discardableResult
    package mutating func remove(_ keys: Range<Key>) -> Int {
        let formerCount = count
        var next = keys.lowerBound
        while next < keys.upperBound, let first = element(from: next)?.first, first < keys.upperBound {
            next = max(next, first)
            guard let run = removeRun(at: next, maxCount: Int(clamping: keys.upperBound - next)) else { break }
            next += Key(run.count)
        }
        return formerCount - count
    }

    /// Removes and returns the elements whose keys are at most `key`.
    package mutating func remove(through key: Key) -> RunMap {
        var removed = RunMap()
        removed.runs = runs.remove(through: key)
        removed.count = removed.runs.reduce(0) { $0 + $1.value.count }
        count -= removed.count
        if let first = element(from: .min)?.first, first <= key {
            removeRun(at: first, maxCount: Int(key - first) + 1).map { removed.insert($0, at: first) }
        }
        return removed
    }

    package mutating func popFirst() -> Value? {
        guard let (last, run) = runs.first else { return nil }
        runs[last] = nil
        count -= run.count
        return run
    }
}
