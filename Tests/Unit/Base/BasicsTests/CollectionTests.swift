// Compares `Heap` and `Deque` with plain arrays under random operations.

import Basics
import Testing

@Suite struct CollectionTests {
    @Test(arguments: UInt64(1)...5) func `a heap always returns its smallest element`(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var model = (0..<50).map { _ in Int.random(in: 0..<40, using: &random) }
        var heap = Heap(model)
        for _ in 0..<1000 {
            if Int.random(in: 0..<20, using: &random) < 9 {
                let element = Int.random(in: 0..<40, using: &random)
                model.append(element)
                heap.insert(element)
            } else {
                model.sort(by: >)
                #expect(heap.minPop() == model.popLast())
            }
            #expect(heap.count == model.count)
        }
    }

    @Test(arguments: UInt64(1)...5) func `a deque keeps its order while it wraps, grows and shrinks`(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var model: ArraySlice<Int> = []
        var deque = Deque<Int>()
        for step in 0..<500 {
            let count = Int.random(in: 0..<150, using: &random)
            switch Int.random(in: 0..<5, using: &random) {
            case 0:
                model.append(contentsOf: step..<step + count)
                deque.append(contentsOf: step..<step + count)
            case 1:
                model.insert(step, at: model.startIndex)
                deque.prepend(step)
            case 2:
                model = model.dropFirst(count)
                deque.removeFirst(count)
            case 3:
                model.removeAll { $0.isMultiple(of: count + 2) }
                deque.removeAll { $0.isMultiple(of: count + 2) }
            default: #expect(deque.popFirst() == model.popFirst())
            }
            #expect(Array(deque) == Array(model))
        }
    }
}
