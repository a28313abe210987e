// Lists with one entry for each key, and results from several places.

import Basics
import Testing

@Suite struct MergeTests {
    private struct Entry: Equatable {
        var key: Int
        var values: [Int]
    }

    @Test func `an element with a known key is merged into the first one with it`() {
        var entries = [Entry(key: 1, values: [1]), Entry(key: 2, values: [2]), Entry(key: 1, values: [3])]
        let added = [Entry(key: 3, values: [4]), Entry(key: 1, values: [5]), Entry(key: 3, values: [6])]
        entries.append(added, by: \.key) { $0.values += $1.values }
        #expect(entries.map(\.values) == [[1, 5], [2], [3], [4, 6]])
    }

    @Test func `the last result brings all of them, in the order of their numbers`() {
        let results = ResultCollector<String>(count: 3)
        #expect(results.set("c", at: 2) == nil && results.set("a", at: 0) == nil)
        #expect(results.set("b", at: 1) == ["a", "b", "c"])
    }
}
