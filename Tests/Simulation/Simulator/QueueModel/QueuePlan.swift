// The settings, operations and faults that a seed of `QueueModelScenario` draws. About half of the operations and faults
// are disabled in each seed, so that the others meet more often.

import Basics

struct QueueLimits {
    enum Overflow: String, CaseIterable {
        case dropHead = "drop-head"
        case reject = "reject-publish"
        case rejectToDeadLetters = "reject-publish-dlx"
    }

    var length: Int?
    var bytes: Int?
    var overflow = Overflow.dropHead

    init() {}

    init(drawnBy simulator: Simulator, isQuorum: Bool) {
        if simulator.chance(75) { length = simulator.pick([1, 5, 20, 60]) }
        if length == nil || simulator.chance(20) { bytes = simulator.pick([2000, 100_000]) }
        overflow = simulator.pick(isQuorum ? [.dropHead, .reject] : Overflow.allCases)
    }

    var policy: String {
        let numbers = [length.map { "\"max-length\": \($0)" }, bytes.map { "\"max-length-bytes\": \($0)" }]
        return "{" + (numbers.compactMap(\.self) + ["\"overflow\": \"\(overflow.rawValue)\""]).joined(separator: ", ")
            + "}"
    }
}

struct PlannedQueue {
    enum DeadLetters: CaseIterable { case none, exchange, topic }

    let name: String
    let isQuorum: Bool
    /// The declared limits. A queue without them may get a policy.
    let limits: QueueLimits?
    /// In milliseconds.
    let ttl: Int?
    let hasPriorities: Bool
    let hasGroups: Bool
    let deadLetters: DeadLetters
    let isTiered: Bool
    /// A JMS client would create a deleted queue again with other arguments, so such a queue is never deleted.
    let hasJmsClients: Bool

    init(_ name: String, drawnBy simulator: Simulator, isTiered: Bool) {
        self.name = name
        self.isTiered = isTiered
        isQuorum = simulator.chance(30)
        limits = simulator.chance(45) ? QueueLimits(drawnBy: simulator, isQuorum: isQuorum) : nil
        ttl = simulator.chance(30) ? simulator.pick([0, 300, 3000]) : nil
        hasPriorities = !isQuorum && simulator.chance(25)
        hasGroups = simulator.chance(25)
        deadLetters = simulator.pick([.none, .exchange, .exchange, .topic])
        hasJmsClients = simulator.chance(50)
    }

    var topic: String { "queue.\(name)" }
    var mayBeDeleted: Bool { !hasJmsClients && deadLetters != .topic }

    var arguments: AmqpFields {
        var fields = AmqpFields()
        if isQuorum { fields = fields.field("x-queue-type", value: "quorum").field("x-delivery-limit", value: 1000) }
        if let length = limits?.length { fields = fields.field("x-max-length", value: length) }
        if let bytes = limits?.bytes { fields = fields.field("x-max-length-bytes", value: bytes) }
        if let limits { fields = fields.field("x-overflow", value: limits.overflow.rawValue) }
        if let ttl { fields = fields.field("x-message-ttl", value: ttl) }
        if hasPriorities { fields = fields.field("x-max-priority", value: 3) }
        guard deadLetters == .exchange else { return fields }
        return fields.field("x-dead-letter-exchange", value: "").field("x-dead-letter-routing-key", value: "dead")
    }
}

struct QueuePlan {
    enum Operation: CaseIterable {
        case publish, burst, delay, commit, consume, stopReading, get, count, purge, delete, changePolicy
        case kafkaProduce, kafkaTransaction, shareConsume, jmsSend, jmsCommit, jmsConsume
    }

    enum Fault: CaseIterable { case leaderMove, kill, cleanStop, stall }

    let queues: [PlannedQueue]
    /// An operation appears once for each unit of its weight.
    let operations: [Operation]
    let faults: [Fault]
    let hasSmallBudget: Bool
    /// The percentage of single publishes that are large enough to wait for memory.
    let largeMessageChance: Int
    /// The percentage of publishes, commits and subscriptions that use STOMP instead of AMQP.
    let stompChance: Int
    /// The percentage of JMS sends and commits after which the client browses or polls the queue at once.
    let readBackChance: Int
    /// Whether disk reads and syncs can take longer than a client's round trip.
    let hasSlowPool: Bool
    /// Whether another broker falls behind during each fault, which delays a new leader's high watermark.
    let hasSlowFollower: Bool
    private(set) var settings = [
        "errors.deadletterqueue.auto.create.topics.enable": "true",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": "2000",
    ]
    /// Message group IDs. They share two hash buckets, as many groups would in a large application.
    private var groupIds = (0...).lazy.map { "g\($0)" }.filter { stableHash(Array($0.utf8)) % 1024 < 2 }.makeIterator()

    init(drawnBy simulator: Simulator) {
        let isTiered = simulator.chance(15)
        queues = (0..<simulator.number(in: 1...3)).map {
            PlannedQueue("q\($0)", drawnBy: simulator, isTiered: isTiered)
        }
        operations = Operation.allCases.filter { $0 == .publish || simulator.chance(55) }.flatMap { operation in
            let isRare = [.burst, .delete, .purge].contains(operation)
            return Array(repeating: operation, count: simulator.number(in: isRare ? 1...2 : 1...6))
        }
        faults = simulator.chance(40) ? [] : Fault.allCases.filter { _ in simulator.chance(50) }
        hasSmallBudget = simulator.chance(25)
        largeMessageChance = hasSmallBudget ? simulator.pick([10, 50]) : 0
        if hasSmallBudget { settings["martlet.memory.budget.bytes"] = "\(simulator.pick([1, 2, 8]) << 20)" }
        if isTiered {
            settings["remote.log.storage.system.enable"] = "true"
            settings["rsm.config.storage.s3.bucket.name"] = "segments"
            settings["martlet.remote.roll.ms"] = "2000"
        }
        let defaults = [
            ("log.cleanup.policy", "compact"), ("log.roll.ms", "3000"), ("log.message.timestamp.type", "LogAppendTime"),
            ("compression.type", "lz4"), ("log.durability", "page-cache"),
        ]
        for (key, value) in defaults where simulator.chance(25) { settings[key] = value }
        stompChance = simulator.pick([0, 30, 70])
        readBackChance = simulator.pick([0, 30, 100])
        hasSlowPool = simulator.chance(30)
        hasSlowFollower = simulator.chance(40)
        // As in a larger cluster, a queue's stored state need not depend on all of the queue's followers.
        if hasSlowFollower, simulator.chance(70) {
            settings["share.coordinator.state.topic.replication.factor"] = "2"
            settings["share.coordinator.state.topic.min.isr"] = "1"
        }
    }

    var hasStompClients: Bool { stompChance > 0 }

    mutating func nextGroupId() -> String {
        guard let id = groupIds.next() else { preconditionFailure("the sequence is endless") }
        return id
    }
}

extension Simulator {
    func pick<Element>(_ elements: [Element]) -> Element { elements[number(in: 0...elements.count - 1)] }
}
