// Tests merging array elements by key and collecting results that arrive out of order.

import Basics
import Testing

@Suite struct MergeTests {
    private struct Entry: Equatable {
        var key: Int
        var values: [Int]
    }

    @Test func `an element with an existing key is merged into the first match`() {
        var entries = [Entry(key: 1, values: [1]), Entry(key: 2, values: [2]), Entry(key: 1, values: [3])]
        let added = [Entry(key: 3, values: [4]), Entry(key: 1, values: [5]), Entry(key: 3, values: [6])]
        entries.append(added, by: \.key) { $0.values += $1.values }
        #expect(entries.map(\.values) == [[1, 5], [2], [3], [4, 6]])
    }

    @Test func `setting the last result returns all results in index order`() {
        let results = ResultCollector<String>(count: 3)
        #expect(results.set("c", at: 2) == nil && results.set("a", at: 0) == nil)
        #expect(results.set("b", at: 1) == ["a", "b", "c"])
    }
}
