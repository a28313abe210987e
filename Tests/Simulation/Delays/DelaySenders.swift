// The programs in a world of delayed records.

import Basics
import Records
import WireProtocol

/// An idempotent producer. It sends each batch until it is acknowledged.
final class DelayProducer {
    private let id: Int64
    private let topic: String
    private let owner: DelayWorld
    private var sequence: Int32 = 0
    private(set) var isWaiting = false

    init(_ id: Int64, to topic: String, _ owner: DelayWorld) {
        (self.id, self.topic, self.owner) = (id, topic, owner)
        sendNext()
    }

    private var world: World { owner.world }

    private func sendNext() {
        isWaiting = !owner.isStopped
        guard isWaiting else { return }
        var builder = RecordBatchBuilder()
        (builder.producerId, builder.producerEpoch, builder.baseSequence) = (id, 0, sequence)
        // The producers of the topic with a window send the same ids.
        let values = (0..<world.number(in: 1...4)).map { index in
            topic == "once" ? "id\(owner.now / 1000 - Int64(world.number(in: 0...20)))" : "\(id)/\(Int(sequence) + index)"
        }
        for value in values {
            // Many are due in the same millisecond, and some have been for a while.
            let due =
                (owner.now / 500 + Int64(world.number(in: -3...12))) * 500
                + (world.chance(50) ? 0 : Int64(world.number(in: 0...499)))
            owner.append(value, due: world.chance(topic == "once" ? 30 : 80) ? due : nil, to: &builder)
        }
        send(builder.finishPlain(), values)
    }

    private func send(_ batch: RecordBatch, _ values: [String]) {
        let peer = owner.cluster.peer("producer\(id)", to: owner.cluster.leader(of: topic) ?? owner.cluster.brokers[0])
        var isOver = false
        let finish = { [self] (code: ErrorCode?) in
            guard !exchange(&isOver, with: true) else { return }
            peer.close()
            if let code, code.isError, !code.isRetriable { return owner.violate("\(values) get \(code)") }
            guard code == ErrorCode.none else { return world.after(200_000_000) { self.send(batch, values) } }
            owner.acknowledged.formUnion(values)
            sequence += batch.header.recordCount
            world.after(world.delay(upTo: 500_000), sendNext)
        }
        peer.loop.enter(after: 3_000_000_000) { finish(nil) }
        peer.loop.enter(after: 0) { [topic] in
            peer.connect { _ in
                guard !isOver else { return peer.close() }
                peer.call(DelayWorld.request(batch, to: topic), version: 9) {
                    finish($0?.responses.first?.partitionResponses.first?.errorCode)
                }
            }
        }
    }
}

/// Publishes to a delayed exchange, one message at a time. It repeats none.
enum DelayPublisher {
    private static let name = "later"

    static func declare(_ owner: DelayWorld) -> Bool {
        let (durable, arguments) = (2, AmqpFields().names("x-delayed-type").bits(0x53).long(Array("fanout".utf8)))
        var isDone = false
        _ = AmqpLink("operator", to: owner.cluster.brokers[0]) { link, event in
            guard case .opened = event else { return }
            link.call(.declareExchange, .reserved.names(name, "x-delayed-message").bits(durable).long(arguments.bytes))
            link.call(.declareQueue, .reserved.names(name).bits(durable).long([]))
            link.call(.bind, .reserved.names(name, name, "").bits(0).long([])) { isDone = true }
        }
        return owner.world.run(seconds: 60) { isDone }
    }

    static func begin(at broker: Machine, _ owner: DelayWorld) {
        var body = ""
        func publish(_ link: AmqpLink) {
            guard !owner.isStopped else { return }
            let delay = owner.world.number(in: 1...4000)
            body = "amqp\(owner.dues.count)"
            owner.dues[body] = owner.now + Int64(delay)
            link.publish(body, to: name, key: "", headers: AmqpFields().names("x-delay").bits(0x49).number(delay, width: 4))
        }
        _ = AmqpLink("publisher", to: broker) { link, event in
            switch event {
            case .opened: link.call(.selectConfirms, AmqpFields().bits(0)) { publish(link) }
            case .confirmed(_, _, let isStored):
                if isStored { owner.acknowledged.insert(body) }
                link.after(owner.world.delay(upTo: 1_000_000)) { publish(link) }
            case .returned(let body), .delivered(let body, _, _): owner.violate("\(body) comes back to its publisher")
            case .ended: if !owner.isStopped { owner.world.after(1_000_000_000) { begin(at: broker, owner) } }
            }
        }
    }
}
