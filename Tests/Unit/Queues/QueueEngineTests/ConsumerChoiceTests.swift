// Tests which consumer of a queue gets the next message, and how many consumers that choice visits.

import AmqpEncoding
import Basics
import QueueEngine
import Selectors
import Testing

/// Each consumer has a broker of its own, so that the transcript names it.
extension QueueHarness {
    fileprivate func addWorker(_ node: Int32, priority: Int = 0, selector: String? = nil) throws {
        var options = ConsumerOptions(
            id: Int64(node), client: 1, prefetch: .limited(1), priority: priority, isExclusive: false)
        options.selector = try selector.map { try Selector($0) }
        attach(node)
        _ = call(.request(number: 0, .consume(options)), from: node)
    }
}

@Suite struct ConsumerChoiceTests {
    @Test(arguments: [nil, "kind = 'a'"])
    func `a delivery does not visit the busy consumers`(selector: String?) throws {
        func visits(workers: Int32) throws -> Int {
            let queue = try QueueHarness()
            for node in 1...workers { try queue.addWorker(node, selector: selector) }
            queue.publish(count: Int(workers) + 2, headers: ["kind": "a"])
            let before = queue.queue.visitedConsumerCount
            #expect(queue.settle(4, .acknowledged, on: 5) == ["deliver \(workers) to 5"])
            return queue.queue.visitedConsumerCount - before
        }
        #expect(try visits(workers: 10) == visits(workers: 100))
    }

    @Test func `a larger prefetch makes a busy consumer available`() throws {
        let queue = try QueueHarness()
        try queue.addWorker(1)
        try queue.addWorker(2)
        queue.publish(count: 4)
        #expect(queue.call(.setPrefetch(consumer: 2, prefetch: .limited(2)), from: 2) == ["deliver 2 to 2"])
    }

    @Test func `a successor does not wait for a detached delivery, which can still be requeued`() throws {
        let queue = try QueueHarness(["x-single-active-consumer": .bool(true)])
        queue.consume(on: 1)
        queue.consume(on: 2, prefetch: 2)
        queue.publish(count: 2)
        _ = queue.call(.cancel(consumer: 1))
        #expect(queue.deliveries.map(\.ref.id) == [0])
        _ = queue.call(.detachDelivery(id: 0, consumer: 1))
        #expect(queue.deliveries.map(\.ref.id) == [0, 1])
        _ = queue.call(.settle(IdList([0]), consumer: nil, .requeued))
        #expect(queue.deliveries.map(\.ref.id) == [0, 1, 0])
    }

    @Test(arguments: UInt64(1)...5)
    func `the free consumer with the highest priority and the oldest delivery is next`(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let queue = try QueueHarness()
        var workers: [(node: Int32, priority: Int, message: Int64?)] = []
        for node in Int32(1)...12 {
            let priority = Int.random(in: 0...2, using: &random)
            try queue.addWorker(node, priority: priority)
            workers.append((node, priority, nil))
        }
        var nextId: Int64 = 0
        for _ in 0..<150 {
            let chosen = Int.random(in: workers.indices, using: &random)
            if let message = workers[chosen].message {
                queue.settle(message, .acknowledged, on: workers[chosen].node)
                workers[chosen].message = nil
                continue
            }
            let best = workers.filter { $0.message == nil }.map(\.priority).max()
            let next = workers.firstIndex { $0.message == nil && $0.priority == best }
            var worker = workers.remove(at: try #require(next))
            #expect(queue.publish() == ["confirm", "deliver \(nextId) to \(worker.node)"])
            worker.message = nextId
            workers.append(worker)
            nextId += 1
        }
    }
}
