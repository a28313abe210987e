// One publisher of AMQP that sends messages for a second to fifty queues on three brokers: how many batches do they take, and how
// long? The time is simulated, so that these numbers are the same on each machine.

import Basics
import Broker
import Bytes
import ClusterImage
import Log
import Records
import Replicas
import Replication

package final class AmqpStream {
    package struct Outcome {
        package var sentCount = 0
        package var confirmedCount = 0
        /// In nanoseconds.
        package var longestWait: Int64 = 0
        package var batchCount = 0
        /// Whether the logs have each message once, and in the order of the publishes.
        package var isInOrder = true
    }

    private let cluster: QueueCluster
    private let queues = (0..<50).map { "q\($0)" }
    private var sentAt: [Int: Int64] = [:]
    /// Nanoseconds between two messages.
    private let gap: Int64
    private var isSending = true
    private var outcome = Outcome()

    private init(perSecond: Int64, lingerMs: Int) {
        gap = 1_000_000_000 / perSecond
        cluster = QueueCluster(seed: 1) { node in
            [
                ("martlet.amqp.listeners", "AMQP://\(node):5672"), ("martlet.amqp.guest.remote", "true"),
                ("share.coordinator.state.topic.num.partitions", "2"), ("martlet.amqp.linger.ms", "\(lingerMs)"),
                // Waiting for fsync would also merge batches.
                ("log.durability", "page-cache"),
            ]
        }
        cluster.internet.linkRate = 1 << 30
    }

    /// `hasDeath`: another broker than the publisher's is killed in the middle.
    package static func run(perSecond: Int64, lingerMs: Int, hasDeath: Bool = false) -> Outcome {
        let one = AmqpStream(perSecond: perSecond, lingerMs: lingerMs)
        let (cluster, world) = (one.cluster, one.cluster.world)
        guard cluster.start(), world.repeated({ cluster.image?.brokers.values.count { !$0.isFenced } == 3 }) else {
            return Outcome()
        }
        let link = AmqpLink("publisher", to: cluster.brokers[0], onEvent: one.handle)
        world.pass(seconds: 10)
        link.after(0) { one.publish(link) }
        if hasDeath { world.after(500_000_000) { cluster.brokers[1].kill(power: false) } }
        world.pass(seconds: 1)
        one.isSending = false
        _ = world.run(seconds: 60) { one.sentAt.isEmpty }
        for index in one.queues.indices { one.readLog(index) }
        return one.outcome
    }

    private func handle(_ link: AmqpLink, _ event: AmqpLink.Event) {
        switch event {
        case .opened:
            for queue in queues { link.call(.declareQueue, .reserved.names(queue).bits(2).long([])) }
            link.call(.selectConfirms, AmqpFields().bits(0))
        case .confirmed(let last, let isMultiple, isStored: true):
            for (tag, time) in sentAt where tag == last || isMultiple && tag < last {
                (sentAt[tag], outcome.longestWait) = (nil, max(outcome.longestWait, cluster.world.now - time))
                outcome.confirmedCount += 1
            }
        default: break
        }
    }

    private func publish(_ link: AmqpLink) {
        guard isSending else { return }
        link.publish("\(outcome.sentCount)", to: "", key: queues[outcome.sentCount % queues.count])
        outcome.sentCount += 1
        sentAt[outcome.sentCount] = cluster.world.now
        link.after(gap) { self.publish(link) }
    }

    private func readLog(_ index: Int) {
        let topic = "queue.\(queues[index])"
        let log = cluster.leader(of: topic)?.broker?.replicas.view.topic(topic)?.replicas[0]?.log
        var bodies: [Int?] = []
        for batch in (try? log?.batches(from: .zero, countMax: 1 << 30)) ?? [] {
            outcome.batchCount += 1
            var reader = try? RecordReader(batch, expansionLimit: .max)
            while let record = try? reader?.next() { bodies.append(Int(record.value?.string ?? "")) }
        }
        if bodies != Array(stride(from: index, to: outcome.sentCount, by: queues.count)) { outcome.isInOrder = false }
    }
}
