// Decides which queues a new JMS consumer reads, and what must be declared first.
//
// A queue is consumed with the selector, so other messages stay for other consumers. A topic subscriber gets its own
// queue, and the selector and `noLocal` are conditions of that queue's bindings. The queue is exclusive, or durable for
// a durable subscription.

import AmqpEncoding
import Basics
import OpenWire
import QueueEngine
import Selectors

struct SubscriptionPlan {
    /// A queue to consume.
    struct Source {
        let destination: JmsDestination
        let subscription: Subscription
    }

    /// The queue argument that records a durable subscription's topic, selector and `noLocal`.
    private static let identityArgument: ShortString = "x-jms-subscription"

    private(set) var declarations: [QueueOperation] = []
    private(set) var sources: [Source] = []
    /// The queue names with wildcards.
    private(set) var patterns: [JmsDestination] = []
    /// A queue to delete when the consumer closes.
    private(set) var ownQueue: ShortString?
    private let info: ConsumerInfo
    private let selector: String?

    init(_ info: ConsumerInfo, for connection: JmsConnection) throws(JavaException) {
        guard !info.isRetroactive else {
            throw .unsupported("retroactive consumers", instead: "use a durable subscription")
        }
        self.info = info
        selector = info.selector.flatMap { $0.allSatisfy(\.isWhitespace) ? nil : $0 }
        do throws(SelectorError) {
            _ = try selector.map { (text) throws(SelectorError) in try Selector(text) }
        } catch {
            throw .invalidSelector("\(error)")
        }
        let allParts = try info.destination.parts()
        patterns = allParts.filter(\.isQueuePattern)
        // Patterns have the limits of names.
        for pattern in patterns { _ = try pattern.key() }
        let parts = allParts.filter { !$0.isQueuePattern }
        for part in parts { declarations += try connection.declarations(for: part) }
        for queue in parts where !queue.isTopic { try addQueue(queue) }
        let topics = parts.filter(\.isTopic)
        guard !topics.isEmpty else { return }
        guard !info.isBrowser else { throw .invalidDestination("only queues can be browsed") }
        try addTopics(topics, for: connection)
    }

    private mutating func addQueue(_ queue: JmsDestination) throws(JavaException) {
        let name = try queue.key()
        if let binding = JmsNames.virtualTopicBinding(of: name) { declarations.append(.bind(binding)) }
        addSource(queue, queue: name, arguments: queueArguments)
    }

    /// `number` must differ from those of the consumer's other sources.
    func source(matching queue: ShortString, number: Int) -> Source {
        Source(
            destination: JmsDestination(.queue, name: queue.description),
            subscription: Subscription(
                queue: queue, tag: tag(number), needsAcknowledgements: true, isExclusive: false,
                arguments: queueArguments))
    }

    private func tag(_ number: Int) -> ShortString {
        ShortString("jms-\(info.consumer.session)-\(info.consumer.number)-\(number)".utf8)
    }

    private var queueArguments: FieldTable {
        var arguments: FieldTable = [info.isBrowser ? "x-browse" : "x-message-groups": .bool(true)]
        arguments["x-selector"] = selector.map { .text($0) }
        if info.isExclusive, !info.isBrowser { arguments["x-exclusive-standby"] = .bool(true) }
        if info.priority != 0 { arguments["x-priority"] = .long(Int(info.priority)) }
        return arguments
    }

    private mutating func addTopics(_ topics: [JmsDestination], for connection: JmsConnection) throws(JavaException) {
        let host = connection.virtualHost
        for topic in topics where topic.isTemporary {
            guard let queue = host.queues[try topic.key()], connection.queues.session.owns(queue) else {
                throw .invalidDestination("only the connection that created \(topic.url) can consume from it")
            }
        }
        let name: ShortString
        var existingBindings: [Binding] = []
        if let subscription = info.subscription {
            name = try JmsNames.queue(ofSubscription: subscription, client: connection.info.clientId ?? "")
            let identity = FieldValue.array([
                .text(info.destination.name), .text(selector ?? ""), .bool(info.isNoLocal),
            ])
            let existing = host.queues[name]
            if let existing, existing.declaration.arguments[SubscriptionPlan.identityArgument] == identity {
                existingBindings = host.bindingsByDestination[.queue(name)].map(Array.init) ?? []
            } else {
                // JMS replaces a subscription whose topic or selector has changed.
                if existing != nil {
                    try checkPermissions(toReplace: name, topics: topics, for: connection)
                    declarations.append(.deleteQueue(name, ifUnused: true, ifEmpty: false))
                }
                declarations.append(.declare(durable: name, arguments: [SubscriptionPlan.identityArgument: identity]))
            }
        } else {
            name = connection.engine.makeName("jms.subscriber.")
            ownQueue = name
            declarations.append(.declare(exclusive: name))
        }
        let condition = condition(excluding: info.isNoLocal ? connection.info.connection.name : nil)
        let bindings = try topics.map { (topic) throws(JavaException) in
            try binding(of: name, to: topic, selector: condition)
        }
        // A refused change must not delete the subscription.
        do throws(QueueError) {
            for binding in bindings.map(Binding.init) where existingBindings.isEmpty && info.subscription != nil {
                try host.exchanges[binding.source]?.validate(binding, upgradeCondition: nil)
            }
        } catch {
            throw JavaException(error)
        }
        // The `noLocal` condition names the connection. The new binding comes first, so that no message is missed.
        let outdated = info.isNoLocal ? Set(existingBindings).subtracting(bindings.map(Binding.init)) : []
        declarations += bindings.map { .bind($0) }
        declarations += outdated.sorted { $0.key.bytes.lexicographicallyPrecedes($1.key.bytes) }.map {
            .unbind(
                BindingDeclaration(destination: $0.destination, source: $0.source, key: $0.key, arguments: $0.arguments)
            )
        }
        addSource(topics.first { !$0.isTemporary } ?? topics[0], queue: name, isExclusive: info.subscription != nil)
    }

    /// Checks the steps that follow the deletion of a subscription, so that a refused change keeps its messages.
    private func checkPermissions(toReplace queue: ShortString, topics: [JmsDestination], for connection: JmsConnection)
        throws(JavaException)
    {
        let permissions = connection.queues.session.permissions
        for topic in topics {
            let key = try topic.bindingKey()
            do throws(QueueError) {
                try permissions.require(.write, subject: .queue(queue), for: .queueBind)
                try permissions.require(.read, subject: .exchange(topic.exchange), for: .queueBind)
                try permissions.require(.read, keys: [key], of: topic.exchange, for: .queueBind)
                try permissions.require(.read, subject: .queue(queue), for: .basicConsume)
            } catch {
                throw JavaException(error)
            }
        }
    }

    /// A message's ID begins with the ID of the connection that sent it.
    private func condition(excluding connection: String?) -> String? {
        guard let connection else { return selector }
        let prefix = connection.unicodeScalars.map {
            $0 == "'" ? "''" : "%_!".unicodeScalars.contains($0) ? "!\($0)" : "\($0)"
        }.joined()
        let isForeign = "(JMSMessageID IS NULL OR JMSMessageID NOT LIKE '\(prefix):%' ESCAPE '!')"
        return selector.map { "(\($0)) AND \(isForeign)" } ?? isForeign
    }

    private func binding(of queue: ShortString, to topic: JmsDestination, selector: String?) throws(JavaException)
        -> BindingDeclaration
    {
        BindingDeclaration(
            destination: .queue(queue), source: topic.exchange, key: try topic.bindingKey(),
            arguments: selector.map { ["x-selector": .text($0)] } ?? [:])
    }

    private mutating func addSource(
        _ destination: JmsDestination, queue: ShortString, isExclusive: Bool = false, arguments: FieldTable = [:]
    ) {
        let subscription = Subscription(
            queue: queue, tag: tag(sources.count), needsAcknowledgements: true, isExclusive: isExclusive,
            arguments: arguments)
        sources.append(Source(destination: destination, subscription: subscription))
    }
}
