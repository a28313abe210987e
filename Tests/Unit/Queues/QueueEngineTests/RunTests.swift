// Runs must have the same effect as their messages one at a time.

import AmqpEncoding
import Basics
import QueueEngine
import Testing

private struct Numbers: Run {
    let values: [Int]

    var count: Int { values.count }
    func slice(_ positions: Range<Int>) -> Numbers { Numbers(values: Array(values[positions])) }
}

extension RunMap<Int, Numbers> {
    fileprivate var dictionary: [Int: Int] {
        Dictionary(uniqueKeysWithValues: elements.flatMap { zip($0.first..., $0.run.values) })
    }
}

@Suite struct RunTests {
    @Test(arguments: 0..<10) func `a run map behaves like a dictionary`(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var map = RunMap<Int, Numbers>()
        var model: [Int: Int] = [:]
        for step in 0..<300 {
            let first = Int.random(in: 0..<300, using: &random)
            let keys = first..<first + Int.random(in: 1...9, using: &random)
            switch Int.random(in: 0..<40, using: &random) {
            case 0:
                #expect(map.remove(through: first).dictionary == model.filter { $0.key <= first })
                model = model.filter { $0.key > first }
            case 1..<8:
                let removed = map.removeRun(at: first, maxCount: keys.count)?.values ?? []
                #expect(removed.isEmpty == (model[first] == nil) && removed.count <= keys.count)
                #expect(removed == keys.prefix(removed.count).map { model.removeValue(forKey: $0) })
            case let choice:
                #expect(map.remove(keys) == keys.compactMap { model.removeValue(forKey: $0) }.count)
                guard choice >= 14 else { break }
                map.insert(Numbers(values: keys.map { 1000 * step + $0 }), at: first)
                for key in keys { model[key] = 1000 * step + key }
            }
            #expect(map.dictionary == model && map.count == model.count && map.contains(first) == (model[first] != nil))
        }
    }

    @Test func `one consumer gets a run up to its prefetch, and two alternate`() throws {
        let queue = try QueueHarness()
        queue.publish(count: 12)
        queue.consume(prefetch: 5)
        #expect(queue.runLengths == [5])
        queue.consume(on: 2, prefetch: 2)
        #expect(queue.runLengths == [5, 2])

        let shared = try QueueHarness()
        shared.consume(on: 1, prefetch: 2)
        shared.consume(on: 2, prefetch: 5)
        shared.publish(count: 9)
        #expect(shared.deliveries.map(\.broker) == [1, 2, 1, 2, 2, 2, 2])
    }

    @Test func `a run ends at another priority`() throws {
        let queue = try QueueHarness(["x-max-priority": .long(3)])
        for priority in ["2", "1", "2"] { queue.publish(count: 2, headers: ["priority": priority]) }
        queue.consume(prefetch: 6)
        #expect(queue.runLengths == [2, 2, 2])
        #expect(queue.deliveries.map(\.ref.id) == [0, 1, 4, 5, 2, 3])
    }

    private static let arguments: [FieldTable] = [
        [:], ["x-message-ttl": .long(50)], ["x-max-length": .long(20)], ["x-max-priority": .long(3)],
        ["x-queue-type": .text("quorum"), "x-delivery-limit": .long(2)], ["x-single-active-consumer": .bool(true)],
    ]

    @Test(arguments: arguments, 0..<4)
    func `a queue has the same transcript with and without runs`(arguments: FieldTable, seed: UInt64) throws {
        let (withRuns, longestRun) = try transcript(arguments, seed: seed, formsRuns: true)
        #expect(try withRuns == transcript(arguments, seed: seed, formsRuns: false).lines)
        #expect(longestRun > 1)
    }

    private func transcript(_ arguments: FieldTable, seed: UInt64, formsRuns: Bool) throws -> (lines: [String], Int) {
        var random = SeededRandom(seed: seed)
        let queue = try QueueHarness(arguments)
        queue.store.formsRuns = formsRuns
        var lines = queue.consume(on: 1, prefetch: 12)
        var settled: Set<Int> = []
        for step in 0..<200 {
            if step == 100 { lines += queue.consume(on: 2, prefetch: 7) }
            switch Int.random(in: 0..<6, using: &random) {
            case 0, 1:
                let priority = Int.random(in: 0...7, using: &random)
                lines += queue.publish(count: .random(in: 1...10, using: &random), headers: ["priority": "\(priority)"])
            case 2: lines += queue.wait(milliseconds: 20)
            default:
                let node: Int32 = step < 100 ? 1 : .random(in: 1...2, using: &random)
                let unacked = queue.deliveries.indices.filter {
                    queue.deliveries[$0].broker == node && !settled.contains($0)
                }
                let chosen = unacked.dropFirst(.random(in: 0...2, using: &random)).prefix(
                    .random(in: 1...8, using: &random))
                let dispositions: [Disposition] = [.acknowledged, .acknowledged, .requeued, .rejected, .unsent]
                let disposition = dispositions[.random(in: dispositions.indices, using: &random)]
                settled.formUnion(chosen)
                let ids = IdList(chosen.map { queue.deliveries[$0].ref.id })
                lines += queue.call(.settle(ids, consumer: Int64(node), disposition), from: node)
            }
        }
        return (lines + ["finished \(queue.store.finished)"], queue.runLengths.max() ?? 0)
    }
}
