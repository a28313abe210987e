// Runs AMQP, JMS, RocketMQ, share groups, delays, deduplication, transactions and tiered storage together, on three
// brokers with one to four event loops and little request memory. Every fault strikes once, in an order that the seed
// chooses. `MessageLedger` and `RocketMqLedger` have the safety rules; in addition, every sender must make progress
// after each fault. RocketMQ clients can take 30 seconds to notice a change, so they must do so only after the last.

import Environment

package final class CombinedScenario {
    private enum Fault: CaseIterable {
        case totalPowerLoss, replacedDisk, fullDisks, memoryPressure, cleanStop, stall, partition, bucketOutage
        case policyChange, concurrentBinds, disconnectsDuringCommits
    }

    /// `solo` has one replica, and `tiered` keeps its records in the bucket.
    private static let queues = ["orders", "payments", "tiered", "solo"]

    private let cluster: QueueCluster
    private let bucket: VirtualBucket
    private let ledger: MessageLedger
    private let clients: CombinedClients
    private let jmsClients: JmsClients
    private let rocketMqClients: RocketMqClients
    /// With page-cache durability, a total power loss may take earlier messages.
    private let isSynced: Bool

    private var simulator: Simulator { cluster.simulator }
    private var anyBroker: Machine { cluster.brokers[simulator.number(in: 0...2)] }
    private var ruleChecks: QueueRuleChecks { QueueRuleChecks(cluster: cluster, clients: clients, ledger: ledger) }

    private init(seed: UInt64) {
        isSynced = seed.isMultiple(of: 2)
        var settings = [
            "remote.log.storage.system.enable": "true", "rsm.config.storage.s3.bucket.name": "segments",
            "martlet.remote.roll.ms": "3000",
            "remote.log.manager.task.retry.backoff.max.ms": "1000", "queued.max.request.bytes": "200000",
            "transaction.abort.timed.out.transaction.cleanup.interval.ms": "2000",
        ]
        if !isSynced { settings["log.durability"] = "page-cache" }
        settings.merge(RocketMqClients.settings) { $1 }
        cluster = QueueCluster(seed: seed, amqpSettings: settings, servesRocketMq: true)
        bucket = VirtualBucket(cluster.simulator)
        ledger = MessageLedger(cluster.simulator)
        clients = CombinedClients(cluster, ledger: ledger)
        jmsClients = JmsClients(cluster, ledger: ledger)
        rocketMqClients = RocketMqClients(cluster, onViolation: ledger.recordViolation)
        for broker in cluster.brokers {
            broker.bucket = bucket
        }
    }

    package static func run(seed: UInt64) -> ProduceAndFetch.SimulationOutcome {
        let scenario = CombinedScenario(seed: seed)
        if scenario.createQueues() {
            scenario.run()
        } else {
            scenario.ledger.recordViolation("the cluster has no queues")
        }
        return scenario.cluster.outcome(scenario.ledger.violations)
    }

    private func createQueues() -> Bool {
        guard cluster.start(), cluster.recover() else { return false }
        let queue = ["martlet.queue": "true", "martlet.queue.keep.ms": "1000"]
        let extras: [(String, [String: String])] = [
            ("orders", ["martlet.dedup.window.ms": "3600000", "martlet.queue.keep.ms": "3600000"]), ("payments", [:]),
            ("solo", [:]), ("receipts", [:]),
            ("tiered", ["remote.storage.enable": "true", "local.retention.ms": "1"]), ("bulk0", [:]), ("bulk1", [:]),
        ]
        for (name, extra) in extras {
            guard
                cluster.create("queue.\(name)", settings: queue.merging(extra) { $1 }, replicas: name == "solo" ? 1 : 3)
            else {
                return false
            }
        }
        AmqpScript(at: anyBroker).declareDelayedExchange("later", boundTo: "orders")
        return rocketMqClients.createTopics(isSynced: isSynced)
    }

    private func run() {
        for queue in CombinedScenario.queues { clients.publish(to: queue) }
        for queue in ["orders", "solo", "receipts"] { clients.consume(queue) }
        let syncedTargets = ["receipts"] + (isSynced ? ["orders", "tiered"] : [])
        clients.move(from: "payments", to: syncedTargets.map { ($0, "") } + [("orders", "later")])
        for queue in ["orders", "tiered"] {
            clients.consumeAsShareGroup(queue) { [ledger] in ledger.deliver($0, isNew: false) }
        }
        clients.publish(to: "orders", exchange: "later")
        clients.produceDuplicates(to: "orders")
        clients.produceTransactions(to: "payments")
        jmsClients.start()
        rocketMqClients.start()
        simulator.pass(seconds: 5)
        // As in Apache Kafka, transactions can hang if all replicas of an unsynced log lose power. AMQP and JMS
        // commits are then not atomic.
        for topic in isSynced ? [] : ["__transaction_state", "queue.payments", "queue.outbox", "queue.receipts"]
        where !cluster.configure(topic, key: "durability", value: "fsync") {
            ledger.recordViolation("\(topic) cannot be configured")
        }
        simulator.pass(seconds: 3)
        var faults = Fault.allCases
        while !faults.isEmpty, ledger.violations.isEmpty {
            let fault = faults.remove(at: simulator.number(in: 0...faults.count - 1))
            awaitCommit()
            simulator.addTrace("FAULT \(fault)")
            rocketMqClients.rebalanceSoon()
            inject(fault)
            expectProgress(after: fault)
            for broker in cluster.brokers { broker.disk.faults.repair() }
        }
        clients.isSending = false
        jmsClients.isSending = false
        rocketMqClients.finishSending()
        guard ledger.violations.isEmpty else { return }
        if !simulator.eventually({ ledger.missing.isEmpty }) {
            ledger.recordViolation("confirmed, but never delivered: \(ledger.missing.prefix(5))")
        }
        rocketMqClients.expectCompletion()
        if !bucket.written.contains(where: { $0.hasSuffix(".log") }) { ledger.recordViolation("nothing was uploaded") }
    }

    private func expectProgress(after fault: Fault) {
        guard cluster.recover() else { return ledger.recordViolation("the cluster does not recover from \(fault)") }
        let start = simulator.now
        let stuck = { self.ledger.lastConfirms.filter { $0.value <= start }.keys.sorted() }
        if !simulator.eventually({ stuck().isEmpty }) {
            ledger.recordViolation("no confirms after \(fault) for \(stuck())")
        }
    }

    // MARK: Faults

    /// Runs until an AMQP or JMS commit is likely to be in progress.
    private func awaitCommit() {
        let count = ledger.commitCount
        _ = simulator.run(seconds: 2) { ledger.commitCount > count }
        simulator.pass(upToMicroseconds: 300_000)
    }

    private func inject(_ fault: Fault) {
        switch fault {
        case .totalPowerLoss:
            if !isSynced { ledger.excuseMessages(in: CombinedScenario.queues + JmsClients.destinations) }
            cluster.cutAllPower { if !isSynced { rocketMqClients.excuseUnsyncedWrites() } }
        case .replacedDisk:
            ledger.excuseMessages(in: ["solo"])
            cluster.replaceDisk(of: cluster.leader(of: "queue.solo") ?? anyBroker)
        case .fullDisks: drainFullDisks()
        case .memoryPressure: publishAcrossBrokers()
        case .cleanStop:
            let machine = cluster.machines[simulator.number(in: 0...3)]
            machine.stop()
            simulator.pass(seconds: 2)
            machine.start()
        case .stall: cluster.stall(anyBroker)
        case .partition:
            cluster.separate(anyBroker, from: cluster.machines, for: 7 * QueueCluster.second)
            simulator.pass(seconds: 7)
        case .bucketOutage:
            bucket.outage = .unreachable
            simulator.pass(seconds: 4)
            bucket.outage = nil
        case .policyChange: ruleChecks.changePolicy()
        case .concurrentBinds: ruleChecks.bindConcurrently()
        case .disconnectsDuringCommits: ruleChecks.disconnectDuringCommits()
        }
    }

    /// The disks stay small until the cluster has recovered, so only consuming can free space.
    private func drainFullDisks() {
        let publisher = AmqpScript(at: anyBroker)
        publisher.publish("backlog", count: 20, to: "bulk0", padding: 100_000)
        cluster.fillDisks()
        drain("bulk0", count: publisher.confirmed.count, problem: "a full disk stalls consumers")
    }

    /// The publishers at each of two brokers fill its request memory with messages for the other one.
    private func publishAcrossBrokers() {
        let brokers = cluster.brokers
        for side in 0...1 { _ = cluster.moveLeader(of: "queue.bulk\(side)", to: brokers[1 - side]) }
        let publishers = (0..<12).map { AmqpScript(at: brokers[$0 % 2]) }
        for (index, publisher) in publishers.enumerated() {
            publisher.publish("burst\(index)-", count: 2, to: "bulk\(index % 2)", padding: 100_000, seconds: 0)
        }
        _ = simulator.run(seconds: 25) { !publishers.contains(where: \.isAwaitingConfirms) }
        guard publishers.allSatisfy({ $0.confirmed.count == 2 }) else {
            return ledger.recordViolation("publishers deadlock healthy brokers")
        }
        for side in 0...1 { drain("bulk\(side)", count: 12, problem: "a burst is not delivered") }
    }

    private func drain(_ queue: String, count: Int, problem: String) {
        let consumer = AmqpScript(at: anyBroker).consume(queue)
        if !consumer.awaitDeliveries(count) { ledger.recordViolation(problem) }
        simulator.pass(seconds: 1)
        consumer.disconnect()
    }
}
