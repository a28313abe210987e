// What the arguments of a queue say, and its policy. Unknown ones have no effect.

import Basics
import Configuration

struct QueueSettings {
    enum Kind: String, CaseIterable {
        case classic, quorum, stream

        /// The arguments that count for queues of this kind.
        var arguments: [Name] {
            guard self != .stream else { return ["x-max-length-bytes", "x-max-age", "x-stream-max-segment-size-bytes"] }
            return [
                "x-expires", "x-message-ttl", "x-dead-letter-exchange", "x-dead-letter-routing-key", "x-max-length",
                "x-max-length-bytes", "x-overflow", "x-single-active-consumer",
            ] + (self == .classic ? ["x-max-priority"] : ["x-delivery-limit", "x-dead-letter-strategy"])
        }

        /// Those that say where and how RabbitMQ stores a queue. They have no effect.
        var idleArguments: [Name] {
            switch self {
            case .classic: ["x-queue-leader-locator", "x-queue-master-locator", "x-queue-mode", "x-queue-version"]
            case .quorum:
                ["x-queue-leader-locator", "x-quorum-initial-group-size", "x-max-in-memory-length", "x-max-in-memory-bytes"]
            case .stream: ["x-queue-leader-locator", "x-initial-cluster-size"]
            }
        }

        /// For each kind those that only others have.
        fileprivate static let foreignArguments = foreign(\.arguments)
        fileprivate static let foreignIdleArguments = foreign(\.idleArguments)

        private static func foreign(_ own: (Kind) -> [Name]) -> [Kind: [Name]] {
            Dictionary(
                uniqueKeysWithValues: allCases.map { kind in (kind, allCases.flatMap(own).filter { !own(kind).contains($0) }) })
        }
    }

    /// What happens to a message for a full queue.
    enum Overflow: String {
        case dropHead = "drop-head"
        case reject = "reject-publish"
        case rejectAndBury = "reject-publish-dlx"
    }

    private(set) var kind = Kind.classic
    /// In milliseconds, as `ageMax`.
    private(set) var timeToLive: Int?
    /// That of its policy. It counts for the messages that come while the policy holds.
    private(set) var policyTimeToLive: Int?
    /// Milliseconds for which a channel may hold a message; nil for `martlet.amqp.consumer.timeout.ms`.
    private(set) var holdTimeMax: Int?
    /// A stream loses segments of this age.
    private(set) var ageMax: Int?
    /// The queue is deleted when nobody has used it for so long.
    private(set) var unusedMax: Duration?
    private(set) var countMax = Int.max
    private(set) var bytesMax = Int.max
    private(set) var overflow = Overflow.dropHead
    private(set) var deadLetterExchange: Name?
    private(set) var deadLetterKey: Name?
    private(set) var priorityMax = 0
    private(set) var hasOneActiveConsumer = false
    /// How often a message may come back.
    private(set) var returnsMax = Int.max
    private var hasUsualReturns = false
    private var wantsEachDeadLetter = false

    /// `isNamed`: the client has chosen the name.
    init(_ declaration: QueueDeclaration, isNamed: Bool) throws(AmqpError) {
        let given = QueueArguments(declaration.arguments, of: declaration)
        kind = try given.kind(isNamed: isNamed)
        try given.refuse(Kind.foreignArguments[kind] ?? [], for: kind)
        if let text = try given.name("x-max-age") {
            ageMax = QueueSettings.age(text)
            guard ageMax != nil else { throw given.invalid("x-max-age", "invalid_max_age") }
        }
        timeToLive = try given.number("x-message-ttl", in: 0...Message.millisecondsMax)
        unusedMax = try given.number("x-expires", in: 1...Message.millisecondsMax).map { .milliseconds($0) }
        countMax = try given.number("x-max-length", in: 0...Int.max) ?? .max
        bytesMax = try given.number("x-max-length-bytes", in: 0...Int.max) ?? .max
        if let name = try given.name("x-overflow") {
            guard let known = Overflow(rawValue: name.description) else { throw given.invalid("x-overflow", "invalid_overflow") }
            set(known)
        }
        (deadLetterExchange, deadLetterKey) = (
            try given.name("x-dead-letter-exchange"), try given.name("x-dead-letter-routing-key")
        )
        if deadLetterKey != nil, deadLetterExchange == nil {
            throw given.invalid("x-dead-letter-routing-key", "routing_key_but_no_dlx_defined")
        }
        hasOneActiveConsumer = declaration.arguments["x-single-active-consumer"] == .bool(true)
        priorityMax = try given.number("x-max-priority", in: 0...255) ?? (kind == .quorum ? 27 : 0)
        if kind == .quorum, case let limit = try given.number("x-delivery-limit", in: .min ... .max) ?? 20, limit >= 0 {
            returnsMax = limit
        }
        hasUsualReturns = kind == .quorum && declaration.arguments["x-delivery-limit"] == nil
        wantsEachDeadLetter = declaration.arguments["x-dead-letter-strategy"] == .text("at-least-once")
        holdTimeMax = declaration.arguments["x-consumer-timeout"]?.number.flatMap { $0 > 0 ? $0 : nil }
    }

    /// For what a client declares. It must meet more rules than a stored definition, which is not lost for a rule that came after it.
    init(declared declaration: QueueDeclaration, isNamed: Bool) throws(AmqpError) {
        try self.init(declaration, isNamed: isNamed)
        let given = QueueArguments(declaration.arguments, of: declaration)
        try given.refuse(Kind.foreignIdleArguments[kind] ?? [], for: kind)
        try given.requireTruth("x-single-active-consumer")
        try given.require("x-dead-letter-strategy", in: ["at-most-once", "at-least-once"], else: "invalid_dlx_strategy")
        try given.require("x-queue-mode", in: ["default", "lazy"], else: "unsupported queue mode")
        try given.require(
            "x-queue-leader-locator", in: ["client-local", "balanced", "random", "least-leaders", "min-masters"],
            else: "invalid_queue_locator_arg")
        _ = try given.number("x-queue-version", in: 1...2)
        for name: Name in ["x-quorum-initial-group-size", "x-initial-cluster-size"] { _ = try given.number(name, in: 1...Int.max) }
        _ = try given.number("x-stream-max-segment-size-bytes", in: 0...Int.max)
    }

    private mutating func set(_ wanted: Overflow) { overflow = wanted == .rejectAndBury && kind == .quorum ? .dropHead : wanted }

    /// Milliseconds of a time such as `7D`.
    static func age(_ text: Name) -> Int? {
        let units: [Character: Int] = ["Y": 31_536_000, "M": 2_592_000, "D": 86_400, "h": 3600, "m": 60, "s": 1]
        guard let unit = text.description.last.flatMap({ units[$0] }), let count = UInt32(text.description.dropLast()), count > 0
        else {
            return nil
        }
        return min(Int(count) * unit, Message.millisecondsMax / 1000) * 1000
    }

    /// Whether a message for a full queue is refused.
    var rejects: Bool { overflow != .dropHead && (countMax < .max || bytesMax < .max) }

    /// Whether a dead letter that no queue takes waits for one, and is not dropped.
    var keepsDeadLetters: Bool { wantsEachDeadLetter && overflow == .reject }

    /// The level of a message with `priority`: higher ones leave first.
    func level(of priority: Int?) -> Int {
        // Up to 4 is usual in a quorum queue.
        kind == .quorum ? min(max(0, (priority ?? 0) - 4), priorityMax) : min(priority ?? 0, priorityMax)
    }

    /// Adds what the keys of its topic ask for. The window itself drops the oldest records.
    mutating func apply(_ topic: QueueConfiguration) {
        if let ttl = topic.ttl { timeToLive = min(timeToLive ?? .max, Int(ttl)) }
        if topic.rejects, let most = topic.recordsMax { (overflow, countMax) = (.reject, min(countMax, most)) }
    }

    /// Adds the definition of a policy. Of two limits the lower one counts; else an argument counts before the policy, but for the
    /// overflow of a quorum queue.
    mutating func apply(policy: FieldTable, arguments: FieldTable) {
        func lower(_ own: Int, _ name: Name, from least: Int = 0) -> Int {
            policy[name]?.number.flatMap { $0 < least ? nil : min(own, $0) } ?? own
        }
        if case let time = lower(holdTimeMax ?? .max, "consumer-timeout", from: 1), time < .max { holdTimeMax = time }
        guard kind != .stream else {
            (ageMax, bytesMax) = (
                policy["max-age"]?.name.flatMap(QueueSettings.age) ?? ageMax, policy["max-length-bytes"]?.number ?? bytesMax
            )
            return
        }
        if case let time = lower(.max, "message-ttl"), time < timeToLive ?? .max { policyTimeToLive = time }
        if case let time = lower(.max, "expires", from: 1), time <= Message.millisecondsMax {
            unusedMax = min(unusedMax ?? .milliseconds(time), .milliseconds(time))
        }
        (countMax, bytesMax) = (lower(countMax, "max-length"), lower(bytesMax, "max-length-bytes"))
        if arguments["x-overflow"] == nil || kind == .quorum, let named = policy["overflow"]?.string.flatMap(Overflow.init) {
            set(named)
        }
        if arguments["x-dead-letter-strategy"] == nil {
            wantsEachDeadLetter = policy["dead-letter-strategy"] == .text("at-least-once")
        }
        deadLetterExchange = deadLetterExchange ?? policy["dead-letter-exchange"]?.name
        deadLetterKey = deadLetterKey ?? policy["dead-letter-routing-key"]?.name
        if kind == .quorum, policy["delivery-limit"]?.number != nil {
            returnsMax = lower(hasUsualReturns ? .max : returnsMax, "delivery-limit")
        }
    }
}
