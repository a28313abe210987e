// A classic and a quorum queue of AMQP behind one exchange, on three whole brokers. Publishers and workers come and go at all of them, while
// one fault follows the other (`AmqpWorld+Faults`); between them an operator makes bindings. `AmqpOracle` has what must be true.

import Basics
import Broker
import Bytes
import ClusterImage
import Log
import Records
import Replicas
import Replication

package final class AmqpWorld {
    static let queues = ["classic", "quorum"]
    static let exchange = "jobs"
    static let key = "job"

    let cluster: QueueCluster
    let oracle: AmqpOracle
    private(set) var publishers: [AmqpPublisher] = []
    /// The faults are over, and workers do all that they get.
    private(set) var isEnding = false
    private var nameCount = 0
    /// How far the oracle knows the log of each queue.
    private var logEnds: [String: Offset] = [:]

    var world: World { cluster.world }

    private init(seed: UInt64) {
        cluster = QueueCluster(seed: seed) { node in
            [
                ("martlet.amqp.listeners", "AMQP://\(node):5672"), ("martlet.amqp.guest.remote", "true"),
                ("share.coordinator.state.topic.num.partitions", "2"), ("log.retention.check.interval.ms", "5000"),
                ("log.cleaner.backoff.ms", "5000"),
            ]
        }
        oracle = AmqpOracle(cluster.world)
    }

    /// Runs one world of this kind.
    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let one = AmqpWorld(seed: seed)
        if one.begin() { one.run() } else { one.oracle.violate("the cluster has no queues") }
        return one.cluster.outcome(one.oracle.violations)
    }

    // MARK: The course of a world

    private func begin() -> Bool {
        guard cluster.start(), world.repeated({ cluster.image?.brokers.values.count { !$0.isFenced } == 3 }) else { return false }
        let quorum = AmqpFields().names("x-queue-type").bits(0x53).long(Array("quorum".utf8))
            .names("x-delivery-limit").bits(0x49).number(-1, width: 4)
        let (kind, durable) = (world.chance(50) ? "fanout" : "direct", 2)
        var isDone = false
        _ = AmqpLink("operator", to: anyBroker()) { link, event in
            guard case .opened = event else { return }
            link.call(.declareExchange, .reserved.names(AmqpWorld.exchange, kind).bits(durable).long([]))
            for (queue, arguments) in zip(AmqpWorld.queues, [[], quorum.bytes]) {
                link.call(.declareQueue, .reserved.names(queue).bits(durable).long(arguments))
                link.call(.bind, .reserved.names(queue, AmqpWorld.exchange, AmqpWorld.key).bits(0).long([])) {
                    isDone = queue == AmqpWorld.queues.last
                }
            }
        }
        return world.run(seconds: 60) { isDone }
    }

    private func run() {
        watch()
        for broker in cluster.brokers {
            publishers.append(AmqpPublisher(nextName("p"), at: broker, self))
            for queue in AmqpWorld.queues { AmqpWorker.begin(queue, at: broker, self) }
        }
        for _ in 0..<5 where oracle.violations.isEmpty {
            world.pass(seconds: 3)
            bindAndPublish()
            breakSomething()
        }
        if oracle.violations.isEmpty { end() }
    }

    private func end() {
        // What a broker holds must come back although it never does.
        if world.chance(50) { anyBroker().kill(power: false) }
        isEnding = true
        let start = world.now
        if !world.repeated({ publishers.allSatisfy { $0.confirmedAt > start } }) {
            oracle.violate("a publisher gets no acks any more")
        }
        for publisher in publishers { publisher.isStopped = true }
        if !world.repeated({ !publishers.contains(where: \.isWaiting) }) { oracle.violate("a publish gets neither ack nor nack") }
        if !world.repeated({ oracle.missing.isEmpty }) { oracle.violate("confirmed, and lost: \(oracle.missing.prefix(5))") }
        world.pass(seconds: 1)
    }

    /// Binds a queue at one broker, and publishes at once at another, which is a little late with the metadata.
    private func bindAndPublish() {
        let (place, queue, key) = (world.number(in: 0...2), AmqpWorld.queues[world.number(in: 0...1)], nextName("key"))
        let (near, far) = (cluster.brokers[place], cluster.brokers[(place + world.number(in: 1...2)) % 3])
        cluster.internet.slowAnswers(from: cluster.machines[0].name, to: far.name, by: 100_000, for: 1_000_000_000)
        var isDone = false
        _ = AmqpLink("sender", to: far) { [oracle] sender, event in
            switch event {
            case .opened:
                sender.call(.selectConfirms, AmqpFields().bits(0))
                _ = AmqpLink("binder", to: near) { binder, event in
                    guard case .opened = event else { return }
                    binder.call(.bind, .reserved.names(queue, "amq.direct", key).bits(0).long([])) {
                        sender.after(0) { sender.publish("\(key)/1", to: "amq.direct", key: key) }
                        binder.end()
                    }
                }
            case .returned: oracle.violate("\(near.name) has said bind-ok, and \(far.name) does not follow the binding")
            case .confirmed(_, _, let isStored):
                if isStored { oracle.confirm("\(key)/1", in: [queue]) }
                isDone = isStored
                sender.end()
            case .delivered, .ended: break
            }
        }
        if !world.run(seconds: 30, until: { isDone }) { oracle.violate("a binding and a publish fail in calm times") }
    }

    // MARK: For the programs

    func nextName(_ prefix: String) -> String {
        nameCount += 1
        return "\(prefix)\(nameCount)"
    }

    func anyBroker() -> Machine { cluster.brokers[world.number(in: 0...2)] }

    /// Calls `connect` with any broker after a moment.
    func reconnect(_ connect: @escaping (Machine) -> Void) {
        world.after(world.delay(upTo: 1_000_000)) { connect(self.anyBroker()) }
    }

    // MARK: Watching

    /// Tells the oracle of brokers that are down or fenced, and of new records, ten times a second.
    private func watch() {
        for (id, broker) in zip(Int32(2)..., cluster.brokers) {
            if broker.isOver || cluster.image?.brokers[NodeId(id)]?.isFenced == true { oracle.trouble(broker) }
            for queue in AmqpWorld.queues { readLog(of: queue, at: broker) }
        }
        world.after(100_000_000, watch)
    }

    private func readLog(of queue: String, at broker: Machine) {
        guard !broker.isOver, let replica = broker.broker?.replicas.view.topic("queue.\(queue)")?.replicas[0],
            replica.leader != nil,
            case let start = logEnds[queue] ?? .zero, start < replica.lastStableOffset
        else { return }
        for batch in (try? replica.log.batches(from: start, countMax: 1 << 20)) ?? [] {
            guard batch.header.nextOffset <= replica.lastStableOffset, var reader = try? RecordReader(batch, expansionLimit: .max)
            else { return }
            while let record = try? reader.next() { oracle.log(AmqpCopy(queue: queue, body: record.value?.string ?? "")) }
            logEnds[queue] = batch.header.nextOffset
        }
    }
}
