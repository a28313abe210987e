// Transcripts of a queue whose consumers have selectors or message groups, and of the requests that only JMS sessions
// send.

import AmqpEncoding
import Basics
import CoordinatorKit
import Environment
import QueueEngine
import Selectors
import Testing

extension QueueHarness {
    fileprivate static func consumer(_ node: Int32, prefetch: Int, selector: String?) throws -> ConsumerOptions {
        var options = consumer(node, prefetch: prefetch)
        options.selector = try selector.map { try Selector($0) }
        options.usesGroups = true
        return options
    }

    @discardableResult fileprivate func subscribe(on node: Int32 = 1, prefetch: Int, selector: String? = nil) throws
        -> [String]
    {
        let options = try QueueHarness.consumer(node, prefetch: prefetch, selector: selector)
        return Array(call(.request(number: 0, .consume(options)), from: node).dropFirst())
    }
}

@Suite struct SelectiveQueueTests {
    @Test(arguments: [nil, "kind = 'a'"])
    func `a drain responds when its consumer has no capacity or no message`(selector: String?) throws {
        let queue = try QueueHarness()
        queue.publish(count: 2, headers: ["kind": "a"])
        #expect(try queue.subscribe(prefetch: -1, selector: selector) == [])
        #expect(queue.call(.request(number: 1, .drain(consumer: 1))) == ["respond 0"])
        #expect(queue.call(.setPrefetch(consumer: 1, prefetch: .limited(1))) == ["deliver 0 to 1"])
        #expect(queue.call(.request(number: 2, .drain(consumer: 1))) == ["respond 0"])
        #expect(queue.call(.setPrefetch(consumer: 1, prefetch: .limited(.max))) == ["deliver 1 to 1"])
        #expect(queue.call(.request(number: 3, .drain(consumer: 1))) == ["respond 0"])
    }

    @Test func `a drain waits for a scan that takes several iterations`() throws {
        let queue = try QueueHarness()
        queue.publish(count: 10_000)
        queue.publish(headers: ["kind": "a"])
        try queue.subscribe(prefetch: -1, selector: "kind = 'a'")
        let broker = try #require(queue.queue.attachedBrokers[NodeId(1)])
        queue.queue.handle(.call(.setPrefetch(consumer: 1, prefetch: .limited(5)), from: broker), at: queue.moment)
        #expect(queue.call(.request(number: 1, .drain(consumer: 1))) == ["deliver 10000 to 1", "respond 0"])
    }

    @Test func `a read returns only an unacked message, and an unsent delivery is not counted`() throws {
        let queue = try QueueHarness()
        queue.publish(count: 2)
        try queue.subscribe(prefetch: 1)
        #expect(queue.settle(0, .unsent) == ["deliver 0 to 1"])
        #expect(queue.settle(0, .requeued) == ["redeliver 0 to 1"])
        #expect(queue.settle(0, .unsent) == ["redeliver 0 to 1"])
        _ = queue.call(.request(number: 1, .read(id: 0)))
        #expect(queue.lastResponse?.delivery?.entries.first?.requeueCount == 1)
        _ = queue.call(.request(number: 2, .read(id: 1)))
        #expect(queue.lastResponse?.delivery == nil)
        #expect(queue.queue.readyCount == 1)
    }

    @Test func `at the out-of-order limit only the oldest message leaves, and is named`() throws {
        let queue = try QueueHarness()
        queue.store.hasRunCapacity = false
        for kind in ["a", "b", "a"] { queue.publish(headers: ["kind": kind]) }
        #expect(try queue.subscribe(prefetch: 0, selector: "kind = 'a'") == ["deliver 0 to 1"])
        #expect(queue.queue.reachedLimit == .outOfOrder)
        #expect(queue.queue.blockingId == 1)
        #expect(
            try queue.subscribe(on: 2, prefetch: 0, selector: "kind = 'b'") == ["deliver 1 to 2", "deliver 2 to 1"])
        #expect(queue.queue.reachedLimit == nil)
    }

    @Test(arguments: ["x-max-length", "x-message-ttl"], [0, 1])
    func `limits spare the messages that a consumer has not reached yet`(limit: String, unwantedCount: Int) throws {
        let value = FieldValue.integer(limit == "x-max-length" ? 10 : 0, typeCode: UInt8(ascii: "l"))
        let queue = try QueueHarness(limit == "x-max-length" ? ["x-max-length": value] : ["x-message-ttl": value])
        // Each evaluation costs enough for the scan allowance to run out before the delivery budget and credit.
        let headers = ["kind": String(repeating: "a", count: 2000) + "b"]
        try queue.subscribe(prefetch: 0, selector: "kind LIKE '%aaaaaaaaaa_b%'")
        if unwantedCount > 0 { queue.publish(count: unwantedCount) }
        queue.publish(count: 80, headers: headers)
        #expect(queue.deliveries.count == 80)
        queue.publish(count: 50)
        #expect(queue.queue.readyCount == (limit == "x-max-length" ? 10 : 0))
    }

    @Test(arguments: [1, 40])
    func `expensive evaluations are spread over iterations`(selectorCount: Int) throws {
        let queue = try QueueHarness()
        let pattern = String(repeating: "a", count: 100)
        queue.publish(count: 40 / selectorCount, headers: ["kind": String(repeating: "a", count: 4000)])
        let broker = try #require(queue.queue.attachedBrokers[NodeId(1)])
        for id in 1...selectorCount {
            var options = ConsumerOptions(
                id: Int64(id), client: 1, prefetch: .unlimited, priority: 0, isExclusive: false)
            options.selector = try Selector("kind LIKE '%\(pattern)_\(id)%'")
            queue.queue.handle(.call(.request(number: 0, .consume(options)), from: broker), at: queue.moment)
        }
        queue.queue.process(at: queue.moment)
        #expect(queue.queue.nextDeadline <= queue.moment.now)
        _ = queue.run(nil)
        #expect(queue.deliveries.isEmpty)
    }

    @Test func `a standby that returns waits for the one that took over`() throws {
        let queue = try QueueHarness()
        var standbys = [QueueHarness.consumer(2), QueueHarness.consumer(1)]
        for index in standbys.indices {
            standbys[index].isStandby = true
            _ = queue.call(.request(number: 0, .consume(standbys[index])), from: Int32(standbys[index].id))
            standbys[index].start = .offset(try #require(queue.lastResponse).start)
        }
        _ = queue.run(.brokerLost(NodeId(2), .unreachable))
        #expect(queue.publish(count: 2) == ["confirm", "deliver 0 to 1"])
        var attachment = Attachment.empty
        attachment.consumers = [standbys[0]]
        #expect(queue.attach(2, with: attachment) == [])
        #expect(queue.settle(0, .acknowledged) == ["deliver 1 to 2"])
    }

    @Test(arguments: [false, true], [false, true])
    func `a successor still waits for a canceled consumer after an attachment`(isStandby: Bool, failsOver: Bool) throws
    {
        let queue = try QueueHarness()
        var attachments = [Attachment.empty, Attachment.empty]
        for node in [Int32(1), 2] {
            var options = QueueHarness.consumer(node)
            options.isStandby = isStandby
            options.usesGroups = !isStandby
            _ = queue.call(.request(number: 0, .consume(options)), from: node)
            attachments[Int(node) - 1].consumers = [options]
        }
        #expect(queue.publish(count: 2, headers: ["JMSXGroupID": "g"]) == ["confirm", "deliver 0 to 1"])
        #expect(queue.call(.cancel(consumer: 1)) == [])
        attachments[0].consumers[0].isCanceled = true
        attachments[0].unackedDeliveries = [(queue.deliveries[0].ref, 1)]
        if failsOver { queue.failOver() }
        #expect(queue.attach(1, with: attachments[0]) == [])
        #expect(queue.attach(2, with: attachments[1]) == [])
        #expect(queue.settle(0, .requeued) == ["redeliver 0 to 2"])
    }

    @Test func `selection memory is reserved in the budget and released`() throws {
        let queue = try QueueHarness()
        try queue.subscribe(on: 1, prefetch: 1)
        try queue.subscribe(on: 2, prefetch: 1)
        #expect(queue.publish(count: 5000, headers: ["JMSXGroupID": "g"]) == ["confirm", "deliver 0 to 1"])
        #expect(queue.memory.usedBytes(of: .priorityIndexes) > 100_000)
        #expect(queue.call(.cancel(consumer: 1)) == [])
        #expect(queue.settle(0, .requeued) == ["redeliver 0 to 2"])
        _ = queue.call(.cancel(consumer: 2), from: 2)
        queue.settle(0, .acknowledged, on: 2)
        #expect(queue.memory.usedBytes(of: .priorityIndexes) == 0)
    }
}
