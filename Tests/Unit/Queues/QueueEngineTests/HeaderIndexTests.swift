import AmqpEncoding
import Basics
import QueueEngine
import Testing

/// Tests binding matching for AMQP headers exchanges.
@Suite final class HeaderIndexTests {
    private static let names: [ShortString] = ["a", "b", "c", "x-d"]

    private var index = HeaderIndex<Int>()

    private func text(_ value: String) -> FieldValue { .text(Array(value.utf8)) }

    private func search(_ headers: FieldTable) -> (values: [Int], steps: Int) {
        var values = Set<Int>()
        let steps = index.match(headers) { values.insert($0) }
        return (values.sorted(), steps)
    }

    private func matches(_ arguments: FieldTable, mode: String, headers: FieldTable) -> Bool {
        let results = Self.names.filter { arguments[$0] != nil && ($0 != "x-d" || mode.hasSuffix("-with-x")) }.map {
            headers[$0] != nil && (arguments[$0] == .void || arguments[$0] == headers[$0])
        }
        return mode.hasPrefix("all") ? !results.contains(false) : results.contains(true)
    }

    @Test(arguments: 0..<20 as Range<UInt64>)
    func `random insertions and removals agree with a naive matcher`(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let values: [FieldValue?] = [nil, nil, nil, .void, .bool(true), text("1"), text("2")]
        func randomTable() -> FieldTable {
            var table: FieldTable = [:]
            for name in Self.names { table[name] = values[Int.random(in: values.indices, using: &random)] }
            return table
        }
        var bound: [(number: Int, mode: String, arguments: FieldTable)] = []
        for number in 0..<200 {
            if bound.isEmpty || Int.random(in: 0..<200, using: &random) > number {
                let mode = ["all", "any", "all-with-x", "any-with-x"][number % 4]
                var arguments = randomTable()
                arguments["x-match"] = text(mode)
                index.insert(number, filter: try HeaderFilter(arguments))
                bound.append((number, mode, arguments))
            } else {
                let removed = bound.remove(at: Int.random(in: bound.indices, using: &random))
                index.remove(removed.number, filter: try HeaderFilter(removed.arguments))
            }
            let headers = randomTable()
            let expected = bound.filter { matches($0.arguments, mode: $0.mode, headers: headers) }.map(\.number)
            #expect(search(headers).values == expected)
        }
        for binding in bound { index.remove(binding.number, filter: try HeaderFilter(binding.arguments)) }
        #expect(index.memoryBytes == 0)
    }

    @Test func `bindings that share a header but do not match add no steps`() throws {
        let results = try [0..<10, 10..<10_000].map { numbers in
            for number in numbers {
                index.insert(number, filter: try HeaderFilter(["app": text("shop"), "user": text("\(number)")]))
            }
            return search(["user": text("7"), "app": text("shop")])
        }
        #expect(results[1].values == [7])
        #expect(results[1].steps == results[0].steps)
    }

    @Test func `integers match at any width, and the first of duplicate headers applies`() throws {
        index.insert(0, filter: try HeaderFilter(["a": .integer(1, typeCode: UInt8(ascii: "b"))]))
        let wide = FieldValue.integer(1, typeCode: UInt8(ascii: "I"))
        #expect(search(["a": wide, "a": .void]).values == [0])
        #expect(search(["a": .void, "a": wide]).values.isEmpty)
    }
}
