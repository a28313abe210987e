// What the arguments of a queue say. Unknown ones have no effect.

struct QueueSettings {
    enum Kind: String {
        case classic, quorum

        /// The arguments that queues of this kind have. They must be equal when a queue is declared again.
        var arguments: [Name] {
            [
                "x-expires", "x-message-ttl", "x-dead-letter-exchange", "x-dead-letter-routing-key", "x-max-length",
                "x-max-length-bytes",
                "x-overflow", "x-single-active-consumer", self == .classic ? "x-max-priority" : "x-delivery-limit",
            ]
        }
    }

    /// What happens to a message for a full queue.
    enum Overflow: String {
        case dropHead = "drop-head"
        case reject = "reject-publish"
        case rejectAndBury = "reject-publish-dlx"
    }

    private(set) var kind = Kind.classic
    private(set) var timeToLive: Duration?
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

    /// `isNamed`: the client has chosen the name.
    init(_ declaration: QueueDeclaration, isNamed: Bool) throws(AmqpError) {
        let given = Arguments(declaration: declaration)
        kind = try given.kind(isNamed: isNamed)
        timeToLive = try given.number("x-message-ttl", in: 0...Message.millisecondsMax).map { .milliseconds($0) }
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
        let foreign: Name = kind == .classic ? "x-delivery-limit" : "x-max-priority"
        guard declaration.arguments[foreign] == nil else {
            throw AmqpError(
                .preconditionFailed,
                "invalid arg '\(foreign)' for \(Resource.queue(declaration.name)) of queue type rabbit_\(kind)_queue")
        }
        priorityMax = try given.number("x-max-priority", in: 0...255) ?? (kind == .quorum ? 31 : 0)
        if kind == .quorum, case let limit = try given.number("x-delivery-limit", in: .min ... .max) ?? 20, limit >= 0 {
            returnsMax = limit
        }
    }
}

private struct Arguments {
    let declaration: QueueDeclaration

    func invalid(_ name: Name, _ reason: String) -> AmqpError {
        AmqpError(.preconditionFailed, "invalid arg '\(name)' for \(Resource.queue(declaration.name)): \(reason)")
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
        guard type != "stream" else {
            throw AmqpError(.notImplemented, "Martlet has no streams by AMQP: read a topic with a Kafka client")
        }
        guard let kind = QueueSettings.Kind(rawValue: type.description) else {
            throw invalid("x-queue-type", "\"unsupported queue type '\(type)'\"")
        }
        guard kind == .quorum else { return kind }
        guard isNamed else {
            throw AmqpError(.preconditionFailed, "Cannot declare a server-named queue for type rabbit_quorum_queue")
        }
        let wrong = [
            (declaration.isAutoDelete, "auto-delete"), (declaration.isExclusive, "exclusive-owner"),
            (!declaration.isDurable, "non-durable"),
        ]
        if let property = wrong.first(where: \.0)?.1 {
            throw AmqpError(.preconditionFailed, "invalid property '\(property)' for \(Resource.queue(declaration.name))")
        }
        return kind
    }
}
