// Runs random, overlapping operations over AMQP, STOMP, JMS and Kafka against a few queues on three brokers.
// `QueuePlan` draws the settings, `QueueHistory` is the reference model, and `QueueRules` has the rules. One more applies
// at the end:
//
// - Q9: When the queues are empty and idle, the brokers have returned their memory.

import Basics
import Broker
import Bytes
import Environment
import KafkaProtocol
import Log
import MetadataService
import Partitions
import Records
import ReplicaManagement

package final class QueueModelScenario {
    private static let second = QueueCluster.second
    private static let roundCount = 3
    private static let secondsPerRound: Int64 = 15

    private let cluster: QueueCluster
    private var plan: QueuePlan
    private let history: QueueHistory
    private let amqp: ModelAmqpClients
    private let stomp: ModelStompClients
    private let kafka: ModelKafkaClients
    private let jms: ModelJmsClients
    private var isOperating = true
    /// How far the model knows each dead-letter topic.
    private var deadLetterEnds: [String: Offset] = [:]

    private var simulator: Simulator { cluster.simulator }
    private var anyBroker: Machine { simulator.pick(cluster.brokers) }
    private var amqpOrStomp: any ModelQueueClients {
        plan.hasStompClients && simulator.chance(plan.stompChance) ? stomp : amqp
    }

    private init(seed: UInt64) {
        plan = QueuePlan(drawnBy: Simulator(seed: ~seed))
        cluster = QueueCluster(seed: seed, amqpSettings: plan.settings, servesStomp: plan.hasStompClients)
        history = QueueHistory(plan, simulator: cluster.simulator)
        amqp = ModelAmqpClients(cluster, history: history)
        stomp = ModelStompClients(cluster, history: history)
        kafka = ModelKafkaClients(cluster, history: history)
        jms = ModelJmsClients(cluster, history: history)
        guard plan.queues[0].isTiered else { return }
        let bucket = VirtualBucket(simulator)
        for broker in cluster.brokers { broker.bucket = bucket }
    }

    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = QueueModelScenario(seed: seed)
        if scenario.setUp() { scenario.run() } else { scenario.history.recordViolation("the queues cannot be created") }
        return scenario.cluster.outcome(scenario.history.violations)
    }

    private func setUp() -> Bool {
        simulator.addTrace("PLAN \(plan.queues) \(plan.settings.sorted(by: <)) \(plan.faults)")
        guard cluster.start(), cluster.recover() else { return false }
        let script = AmqpScript(at: anyBroker)
        script.declare("dead")
        let type = AmqpFields().field("x-delayed-type", value: "direct")
        script.call(
            .declareExchange,
            fields: .reserved.shortStrings(ModelAmqpClients.delayedExchange, "x-delayed-message").bits(2).long(
                type.bytes))
        script.disconnect()
        return plan.queues.allSatisfy(declare)
    }

    private func declare(_ queue: PlannedQueue) -> Bool {
        let script = AmqpScript(at: anyBroker)
        defer { script.disconnect() }
        script.declare(queue.name, arguments: queue.arguments)
        let binding = AmqpFields.reserved.shortStrings(queue.name, ModelAmqpClients.delayedExchange, queue.name)
        let groupSettings = [
            ("errors.deadletterqueue.topic.name", "dlq.\(queue.name)"),
            ("errors.deadletterqueue.copy.record.enable", "true"),
        ]
        let topicSettings = [("remote.storage.enable", "true"), ("local.retention.ms", "1")]
        return script.call(.bind, fields: binding.bits(0).long([]))
            && (queue.deadLetters != .topic
                || groupSettings.allSatisfy { cluster.configure(group: queue.topic, key: $0, value: $1) })
            && (!queue.isTiered || topicSettings.allSatisfy { cluster.configure(queue.topic, key: $0, value: $1) })
    }

    private func run() {
        if plan.hasSlowPool { simulator.maxPoolDelay = 30_000 }
        simulator.pass(seconds: 1)
        amqp.consumeDeadLetters()
        readDeadLetterTopics()
        operate()
        for round in 1...QueueModelScenario.roundCount {
            for _ in 0..<QueueModelScenario.secondsPerRound { pass(seconds: 1) }
            if round < QueueModelScenario.roundCount, !plan.faults.isEmpty { inject(simulator.pick(plan.faults)) }
        }
        isOperating = false
        drain()
        for queue in history.queues { QueueRules(history: history, queue: queue).check() }
        QueueRules.checkRequests(in: history)
        if history.violations.isEmpty { checkMemory() }
    }

    /// The steps that must wait for responses, and therefore run outside the simulator's events.
    private var pendingSteps: [() -> Void] = []

    private func pass(seconds: Int64) {
        simulator.pass(seconds: seconds)
        for step in exchange(&pendingSteps, with: []) { step() }
    }

    /// Waits out the open transactions and delays, and then consumes until nothing arrives.
    private func drain() {
        for _ in 0..<15 { pass(seconds: 1) }
        _ = simulator.run(seconds: 100) { history.requests.allSatisfy { $0.period.end < .max } }
        for queue in history.queues { amqp.drain(queue) }
        let progress = {
            self.history.messages.values.reduce(0) { $0 + $1.deliveries.count + ($1.deadAt == nil ? 0 : 1) }
        }
        var before = -1
        while exchange(&before, with: progress()) != progress() { simulator.pass(seconds: 6) }
        for queue in history.queues { amqp.endConsumers(of: queue) }
    }

    private func checkMemory() {
        // Producer state and deduplication IDs stay until they expire.
        let uses = MemoryBudget.Use.allCases.filter { $0 != .producers && $0 != .deduplication }
        let used = { [self] in
            cluster.brokers.flatMap { machine in
                uses.filter { machine.broker?.replicas.node.memory.usedBytes(of: $0) ?? 0 > 0 }
                    .map { "\($0) on \(machine.name)" }
            }
        }
        if !simulator.eventually({ used().isEmpty }) { history.recordViolation("Q9 memory is not returned: \(used())") }
    }

    // MARK: Operations

    private func operate() {
        guard isOperating else { return }
        start(simulator.pick(plan.operations), on: simulator.pick(history.queues))
        simulator.after(simulator.delay(upTo: simulator.pick([20_000, 600_000])), action: operate)
    }

    private func makeMessage(in queue: ModelQueue, from source: ModelMessage.Source, size: Int? = nil) -> ModelMessage {
        let isLarge = source == .publish && simulator.chance(plan.largeMessageChance)
        let message = history.makeMessage(
            in: queue, size: size ?? (isLarge ? 150_000 : simulator.number(in: 20...200)), from: source)
        guard source == .publish || source == .commit else { return message }
        if queue.plan.hasPriorities { message.priority = simulator.number(in: 0...3) }
        guard queue.plan.hasGroups, simulator.chance(70) else { return message }
        if queue.openGroups.count < 4 { queue.openGroups.append(plan.nextGroupId()) }
        let index = simulator.number(in: 0...queue.openGroups.count - 1)
        let isLast = index > 1 && simulator.chance(30)
        message.group = (isLast ? queue.openGroups.remove(at: index) : queue.openGroups[index], isLast)
        return message
    }

    private func makeMessages(in queues: [ModelQueue], from source: ModelMessage.Source) -> [ModelMessage] {
        (0..<simulator.pick([1, 1, 2, 6])).map { _ in makeMessage(in: simulator.pick(queues), from: source) }
    }

    private func publish(to queue: ModelQueue) {
        amqpOrStomp.publish(to: queue) { self.makeMessages(in: [queue], from: .publish) }
    }

    private func start(_ operation: QueuePlan.Operation, on queue: ModelQueue) {
        let duration = simulator.delay(upTo: simulator.pick([1_000_000, 12_000_000]))
        // Long-lived consumers would leave no backlog.
        let isConsumed = queue.consumers.count { $0.period.end == .max } >= 2
        let jmsQueues = history.queues.filter(\.plan.hasJmsClients)
        switch operation {
        case .publish: publish(to: queue)
        case .burst: burst(to: queue)
        case .delay:
            amqpOrStomp.publish(to: queue) { [self] in
                let message = makeMessage(in: queue, from: .publish)
                message.delay = Int64(simulator.number(in: 1...3000)) * 1_000_000
                return [message]
            }
        case .commit:
            let targets = simulator.chance(50) ? [queue] : history.queues
            amqpOrStomp.commit(from: simulator.chance(30) ? simulator.pick(history.queues) : nil) {
                self.makeMessages(in: targets, from: .commit)
            } then: {
                self.publish(to: queue)
            }
        case .consume where !isConsumed:
            amqpOrStomp.consume(queue, as: .subscription(prefetch: simulator.pick([0, 0, 1, 10])), for: duration)
        case .stopReading where plan.hasSmallBudget || !isConsumed: stopReading(queue, for: duration)
        case .get: amqp.get(from: queue)
        case .count: amqp.count(queue)
        case .purge: amqp.purge(queue)
        case .delete where queue.plan.mayBeDeleted && simulator.chance(30): delete(queue)
        case .changePolicy where queue.plan.limits == nil: pendingSteps.append { self.changePolicy(of: queue) }
        case .kafkaProduce: kafka.produce(makeMessage(in: queue, from: .kafka))
        case .kafkaTransaction: kafka.transact { self.makeMessages(in: self.history.queues, from: .kafkaTransaction) }
        case .shareConsume where !isConsumed && simulator.chance(20): kafka.consume(queue)
        case .jmsSend where queue.plan.hasJmsClients:
            jms.send {
                self.makeMessage(in: queue, from: .publish)
            } then: {
                self.readBack(queue)
            }
        case .jmsCommit where queue.plan.hasJmsClients:
            jms.commit {
                self.makeMessages(in: jmsQueues, from: .commit)
            } then: {
                self.readBack(queue)
                self.publish(to: queue)
            }
        case .jmsConsume where queue.plan.hasJmsClients && !isConsumed:
            jms.consume(queue, prefetch: simulator.pick([1, 10, 1000]), for: duration)
        case .consume, .stopReading, .delete, .changePolicy, .shareConsume, .jmsSend, .jmsCommit, .jmsConsume: break
        }
    }

    private func readBack(_ queue: ModelQueue) {
        guard plan.readBackChance > 0, simulator.chance(plan.readBackChance) else { return }
        // A poll rightly finds nothing if the ready messages belong to another consumer's groups.
        if queue.plan.hasGroups || simulator.chance(60) {
            jms.browse(queue, prefetch: simulator.pick([10, 1000]))
        } else {
            jms.poll(queue)
        }
    }

    /// More data than a connection has credit for, confirmed singly or in one commit.
    private func burst(to queue: ModelQueue) {
        guard simulator.chance(40) else { return }
        let count = simulator.number(in: 30...90)
        let source: ModelMessage.Source = simulator.chance(50) && !plan.hasSmallBudget ? .commit : .publish
        let messages = { (0..<count).map { _ in self.makeMessage(in: queue, from: source, size: 10_000) } }
        if source == .commit {
            amqpOrStomp.commit(from: nil, messages: messages) {}
        } else {
            amqpOrStomp.publish(to: queue, messages: messages)
        }
    }

    private func stopReading(_ queue: ModelQueue, for duration: Int64) {
        amqpOrStomp.consume(queue, as: .notReading, for: duration)
        guard plan.hasSmallBudget else { return }
        let shortage = Period(from: simulator.now)
        shortage.end = simulator.now + duration + 2 * QueueHistory.latency
        history.memoryShortages.append(shortage)
    }

    private func delete(_ queue: ModelQueue) {
        guard queue.outages.last?.end != .max else { return }
        let ifEmpty = simulator.chance(80)
        let outage = Period(from: simulator.now)
        queue.outages.append(outage)
        amqp.delete(queue, ifEmpty: ifEmpty) { [self] request in
            guard request != nil else { return queue.outages.removeAll { $0 === outage } }
            queue.removals.append((ifEmpty ? .deletionIfEmpty : .deletion, outage))
            pendingSteps.append { [self] in
                if !simulator.eventually({ declare(queue.plan) }) {
                    history.recordViolation("a queue cannot be declared")
                }
                amqp.endConsumers(of: queue)
                outage.end = simulator.now + QueueHistory.latency
            }
        }
    }

    private func changePolicy(of queue: ModelQueue) {
        let limits = QueueLimits(drawnBy: simulator, isQuorum: queue.plan.isQuorum)
        let name = queue.plan.name
        let request = DiagnosticRpc.amqp.command(
            name: "PUT policies/%2F/\(name)", body: #"{"pattern": "^\#(name)$", "definition": \#(limits.policy)}"#)
        let earlier = queue.limits.map(\.period)
        queue.limits.append((limits, Period(from: simulator.now)))
        simulator.addTrace("POLICY of \(name): \(limits.policy)")
        guard cluster.sendRequest(request, version: 1, at: anyBroker).map(DiagnosticRpc.body)?.hasPrefix("20") == true
        else { return }
        for period in earlier { period.end = min(period.end, simulator.now + QueueHistory.latency) }
    }

    private func readDeadLetterTopics() {
        simulator.after(200_000_000, action: readDeadLetterTopics)
        for queue in plan.queues where queue.deadLetters == .topic {
            let topic = "dlq.\(queue.name)"
            guard let replica = cluster.leader(of: topic)?.broker?.replicas.view.topic(topic)?.replicas[0],
                case let start = deadLetterEnds[topic] ?? .zero, start < replica.highWatermark
            else { continue }
            for batch in (try? replica.log.batches(from: start, maxBytes: 4 << 20)) ?? [] {
                guard batch.header.nextOffset <= replica.highWatermark,
                    var reader = try? RecordReader(batch, maxDecompressedBytes: .max)
                else { break }
                while let record = try? reader.next() { history.recordDeadLetter(record.value?.string ?? "") }
                deadLetterEnds[topic] = batch.header.nextOffset
            }
        }
    }

    // MARK: Faults

    private func inject(_ fault: QueuePlan.Fault) {
        let topic = simulator.pick(plan.queues.map(\.topic) + ["__transaction_state", "__share_group_state"])
        let victim = cluster.leader(of: topic) ?? anyBroker
        // A commit is most likely to be interrupted just after an append, and the followers know least about the high
        // watermark just after it has advanced.
        let replica = victim.broker?.replicas.view.topic(topic)?.replicas[0]
        let position = { self.plan.hasSlowFollower ? replica?.highWatermark : replica?.log.endOffset }
        let before = position()
        _ = simulator.run(seconds: 2) { position() != before }
        if plan.hasSlowFollower { simulator.pass(upToMicroseconds: 5000) }
        let period = Period(from: simulator.now)
        history.faults.append(period)
        simulator.addTrace("FAULT \(fault) of \(victim.name), which leads \(topic)")
        let delayEnd = simulator.now + (plan.hasSlowFollower ? delayFollower(of: victim) : 0)
        switch fault {
        case .leaderMove:
            _ = cluster.moveLeader(of: topic, to: simulator.pick(cluster.brokers.filter { $0 !== victim }))
        case .kill, .cleanStop:
            if fault == .kill { victim.kill(power: false) } else { victim.stop() }
            simulator.pass(seconds: simulator.pick([1, 6]))
            victim.start()
        case .stall: cluster.stall(victim)
        }
        if simulator.now < delayEnd {
            simulator.pass(seconds: (delayEnd - simulator.now) / QueueModelScenario.second + 1)
        }
        if !cluster.recover() { history.recordViolation("the cluster does not recover from \(fault)") }
        // A new leader waits up to five seconds for the other brokers.
        period.end = simulator.now + 6 * QueueModelScenario.second
    }

    /// Stalls another broker or cuts it off from the third, without fencing it, and inspects the queues meanwhile.
    /// Returns the duration in nanoseconds.
    private func delayFollower(of leader: Machine) -> Int64 {
        let others = cluster.brokers.filter { $0 !== leader }
        let follower = simulator.pick(others)
        let isStalled = simulator.chance(30)
        let duration = simulator.delay(upTo: isStalled ? 2_000_000 : 15_000_000)
        simulator.addTrace("\(isStalled ? "STALL" : "SEPARATE") \(follower.name) for \(duration / 1_000_000) ms")
        if isStalled {
            follower.lifetime.stalledUntil = simulator.now + duration
        } else {
            cluster.separate(follower, from: others, for: duration)
        }
        for queue in history.queues {
            simulator.after(simulator.delay(upTo: 1_000_000)) { [self] in
                amqp.count(queue)
                if queue.plan.hasJmsClients { jms.browse(queue, prefetch: 1000) }
                start(.delete, on: queue)
            }
        }
        return duration
    }
}
