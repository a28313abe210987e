// The Kafka producers and AMQP publishers of `DelayScenario`.

import Basics
import KafkaProtocol
import Records

/// An idempotent producer. It sends each batch until it is acknowledged.
final class DelayProducer {
    private let id: Int64
    private let topic: String
    private let owner: DelayScenario
    private var sequence: Int32 = 0
    private(set) var isWaiting = false

    init(_ id: Int64, to topic: String, owner: DelayScenario) {
        self.id = id
        self.topic = topic
        self.owner = owner
        sendNext()
    }

    private var simulator: Simulator { owner.simulator }

    private func sendNext() {
        isWaiting = !owner.isStopped
        guard isWaiting else { return }
        var builder = RecordBatchBuilder()
        builder.producerId = id
        builder.producerEpoch = 0
        builder.baseSequence = sequence
        // Producers of the deduplicated topic send overlapping IDs.
        let values = (0..<simulator.number(in: 1...4)).map { index in
            topic == "once"
                ? "id\(owner.now / 1000 - Int64(simulator.number(in: 0...20)))" : "\(id)/\(Int(sequence) + index)"
        }
        for value in values {
            // Many are due in the same millisecond, and some have been for a while.
            let due =
                (owner.now / 500 + Int64(simulator.number(in: -3...12))) * 500
                + (simulator.chance(50) ? 0 : Int64(simulator.number(in: 0...499)))
            owner.append(value, due: simulator.chance(topic == "once" ? 30 : 80) ? due : nil, to: &builder)
        }
        send(builder.finishUncompressed(), values: values)
    }

    private func send(_ batch: RecordBatch, values: [String]) {
        let peer = owner.cluster.peer("producer\(id)", to: owner.cluster.leader(of: topic) ?? owner.cluster.brokers[0])
        var isOver = false
        let finish = { [self] (code: ErrorCode?) in
            guard !exchange(&isOver, with: true) else { return }
            peer.close()
            if let code, code.isError, !code.isRetriable { return owner.recordViolation("\(values) get \(code)") }
            guard code == ErrorCode.none else {
                return simulator.after(200_000_000) { self.send(batch, values: values) }
            }
            owner.acknowledged.formUnion(values)
            sequence += batch.header.recordCount
            simulator.after(simulator.delay(upTo: 500_000), action: sendNext)
        }
        peer.loop.enter(after: 3_000_000_000) { finish(nil) }
        peer.loop.enter(after: 0) { [topic] in
            peer.connect { _ in
                guard !isOver else { return peer.close() }
                peer.call(DelayScenario.request(batch, to: topic), version: 9) {
                    finish($0?.responses.first?.partitionResponses.first?.errorCode)
                }
            }
        }
    }
}

/// Publishes to a delayed exchange, one message at a time, without retries.
enum DelayPublisher {
    private static let name = "later"

    static func declare(_ owner: DelayScenario) -> Bool {
        let durable = 2
        let arguments = AmqpFields().shortStrings("x-delayed-type").bits(0x53).long(Array("fanout".utf8))
        var isDone = false
        _ = AmqpLink("operator", to: owner.cluster.brokers[0]) { link, event in
            guard case .opened = event else { return }
            link.call(
                .declareExchange,
                fields: .reserved.shortStrings(name, "x-delayed-message").bits(durable).long(arguments.bytes))
            link.call(.declareQueue, fields: .reserved.shortStrings(name).bits(durable).long([]))
            link.call(.bind, fields: .reserved.shortStrings(name, name, "").bits(0).long([])) { isDone = true }
        }
        return owner.simulator.run(seconds: 60) { isDone }
    }

    static func begin(at broker: Machine, owner: DelayScenario) {
        var body = ""
        func publish(_ link: AmqpLink) {
            guard !owner.isStopped else { return }
            let delay = owner.simulator.number(in: 1...4000)
            body = "amqp\(owner.dueTimes.count)"
            owner.dueTimes[body] = owner.now + Int64(delay)
            link.publish(
                body, to: name, key: "",
                headers: AmqpFields().shortStrings("x-delay").bits(0x49).number(delay, width: 4))
        }
        _ = AmqpLink("publisher", to: broker) { link, event in
            switch event {
            case .opened: link.call(.selectConfirms, fields: AmqpFields().bits(0)) { publish(link) }
            case .confirmed(_, _, let isStored):
                if isStored { owner.acknowledged.insert(body) }
                link.after(owner.simulator.delay(upTo: 1_000_000)) { publish(link) }
            case .returned(let body), .delivered(let body, _, _):
                owner.recordViolation("\(body) comes back to its publisher")
            case .ended:
                if !owner.isStopped { owner.simulator.after(1_000_000_000) { begin(at: broker, owner: owner) } }
            }
        }
    }
}
