// What the arguments of a queue say, and its policy. Unknown ones have no effect.

import Basics
import Configuration

struct QueueSettings {
    enum Kind: String, CaseIterable {
        case classic, quorum, stream

        /// The arguments that queues of this kind have. They must be equal when a queue is declared again.
        var arguments: [Name] {
            guard self != .stream else { return ["x-max-length-bytes", "x-max-age", "x-stream-max-segment-size-bytes"] }
            return [
                "x-expires", "x-message-ttl", "x-dead-letter-exchange", "x-dead-letter-routing-key", "x-max-length",
                "x-max-length-bytes", "x-overflow", "x-single-active-consumer",
            ] + (self == .classic ? ["x-max-priority"] : ["x-delivery-limit", "x-dead-letter-strategy"])
        }

        /// For each kind those that only others have.
        fileprivate static let foreignArguments = Dictionary(
            uniqueKeysWithValues: allCases.map { kind in
                (kind, allCases.flatMap(\.arguments).filter { !kind.arguments.contains($0) })
            })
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

    /// `isNamed`: the client has chosen the name.
    init(_ declaration: QueueDeclaration, isNamed: Bool) throws(AmqpError) {
        let given = Arguments(declaration: declaration)
        kind = try given.kind(isNamed: isNamed)
        if let foreign = Kind.foreignArguments[kind]?.first(where: { declaration.arguments[$0] != nil }) {
            throw AmqpError(
                .preconditionFailed,
                "invalid arg '\(foreign)' for \(Title.queue(declaration.name, in: declaration.host)) of queue type rabbit_\(kind)_queue"
            )
        }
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
            overflow = known == .rejectAndBury && kind == .quorum ? .dropHead : known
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
    }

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

    /// Adds the definition of a policy. Of two limits the lower one counts; else an argument counts before the policy.
    mutating func apply(policy: FieldTable, arguments: FieldTable) {
        func lower(_ own: Int, _ name: Name, from least: Int = 0) -> Int {
            policy[name]?.number.flatMap { $0 < least ? nil : min(own, $0) } ?? own
        }
        guard kind != .stream else {
            (ageMax, bytesMax) = (
                policy["max-age"]?.name.flatMap(QueueSettings.age) ?? ageMax, policy["max-length-bytes"]?.number ?? bytesMax
            )
            return
        }
        if case let time = lower(timeToLive ?? .max, "message-ttl"), time < .max { timeToLive = time }
        if case let time = lower(.max, "expires", from: 1), time <= Message.millisecondsMax {
            unusedMax = min(unusedMax ?? .milliseconds(time), .milliseconds(time))
        }
        (countMax, bytesMax) = (lower(countMax, "max-length"), lower(bytesMax, "max-length-bytes"))
        if arguments["x-overflow"] == nil, let named = policy["overflow"]?.string.flatMap(Overflow.init) { overflow = named }
        deadLetterExchange = deadLetterExchange ?? policy["dead-letter-exchange"]?.name
        deadLetterKey = deadLetterKey ?? policy["dead-letter-routing-key"]?.name
        if kind == .quorum, policy["delivery-limit"]?.number != nil {
            returnsMax = lower(hasUsualReturns ? .max : returnsMax, "delivery-limit")
        }
    }
}

private struct Arguments {
    let declaration: QueueDeclaration

    func invalid(_ name: Name, _ reason: String) -> AmqpError {
        AmqpError(
            .preconditionFailed, "invalid arg '\(name)' for \(Title.queue(declaration.name, in: declaration.host)): \(reason)")
    }

    func number(_ name: Name, in range: ClosedRange<Int>) throws(AmqpError) -> Int? {
        guard let value = declaration.arguments[name] else { return nil }
        guard let number = value.number else { throw invalid(name, "\"expected integer, got \(value.typeName)\"") }
        guard range.contains(number) else { throw invalid(name, "\(number) is not in \(range.lowerBound) to \(range.upperBound)") }
        return number
    }

    func name(_ name: Name) throws(AmqpError) -> Name? {
        guard let value = declaration.arguments[name] else { return nil }
        guard let text = value.name else { throw invalid(name, "expected a text of at most 255 bytes, got \(value.typeName)") }
        return text
    }

    func kind(isNamed: Bool) throws(AmqpError) -> QueueSettings.Kind {
        let type = try name("x-queue-type") ?? "classic"
        guard let kind = QueueSettings.Kind(rawValue: type.description) else {
            throw invalid("x-queue-type", "\"unsupported queue type '\(type)'\"")
        }
        guard kind != .classic else { return kind }
        guard isNamed else {
            throw AmqpError(.preconditionFailed, "Cannot declare a server-named queue for type rabbit_\(kind)_queue")
        }
        let wrong = [
            (declaration.isAutoDelete, "auto-delete"), (declaration.isExclusive, "exclusive-owner"),
            (!declaration.isDurable, "non-durable"),
        ]
        if let property = wrong.first(where: \.0)?.1 {
            throw AmqpError(
                .preconditionFailed, "invalid property '\(property)' for \(Title.queue(declaration.name, in: declaration.host))")
        }
        return kind
    }
}
