// Resolves a queue name for CLI commands from two sources: the backing topic, which needs only topic and group
// permissions, and the management API, which also covers all virtual hosts and names, temporary queues and streams.

import AdminClient
import Basics
import Bytes
import ClientCore
import CommandKit
import Configuration
import KafkaProtocol

struct ResolvedQueue {
    /// The backing topic. Nil for temporary queues and streams.
    let backingTopic: TopicInfo?
    /// The management API's queue object; nil if it was not requested or is unavailable.
    var definition: Json?
    var report: QueueReport?

    var topic: String? { backingTopic?.name ?? definition?["topic"]?.text }
    var name: String { definition?["name"]?.text ?? QueueReport.name(ofTopic: backingTopic?.name ?? "") }
    /// The virtual host; nil if only the backing topic is known and its name does not identify the host.
    var host: String? { definition?["vhost"]?.text ?? (backingTopic?.name.hasPrefix("queue-") == true ? nil : "/") }
    var isStream: Bool { definition?["type"]?.text == "stream" }
    var path: [String] { ["queues", host ?? "/", name] }

    var counts: [(name: String, value: Int64?)] {
        [
            ("ready", report?.readyCount.map(Int64.init) ?? definition?["messages_ready"]?.integer),
            ("unacked", report?.records.map { Int64($0.acquired) } ?? definition?["messages_unacknowledged"]?.integer),
            ("delayed", report?.records.map { Int64($0.delayed) }), ("dead", report?.deadLetterCount),
        ]
    }

    /// Looks up a queue in the `-p` virtual host. In `/`, `name` may also be the backing topic's name unless `isExact`
    /// is set.
    static func find(_ name: String, arguments: Arguments, session: Session, isExact: Bool) throws -> ResolvedQueue? {
        let isDefaultHost = arguments.virtualHost == "/"
        let topics = [QueueReport.prefix + name, name].filter {
            isDefaultHost && TopicName.validationError(for: $0) == nil
        }
        let found = try backingTopics(among: topics, session: session)
        if let backingTopic = found.first(where: { $0.name == QueueReport.prefix + name }) {
            return ResolvedQueue(backingTopic: backingTopic)
        }
        let path = ["queues", arguments.virtualHost, name]
        let definition = topics.isEmpty ? try session.find(path) : try ignoringRejection { try session.find(path) }
        guard let definition else { return isExact ? nil : found.first.map { ResolvedQueue(backingTopic: $0) } }
        let topicName = definition["type"]?.text == "stream" ? nil : definition["topic"]?.text
        return ResolvedQueue(
            backingTopic: try backingTopics(among: topicName.map { [$0] } ?? [], session: session).first,
            definition: definition)
    }

    /// Throws if the queue does not exist. Destructive commands pass `isExact`, because `queue.orders` can be both one
    /// queue's name and another queue's topic.
    static func require(_ name: String, arguments: Arguments, session: Session, isExact: Bool = false) throws
        -> ResolvedQueue
    {
        if let queue = try find(name, arguments: arguments, session: session, isExact: isExact) { return queue }
        if isExact, let other = try find(name, arguments: arguments, session: session, isExact: false) {
            throw Failure(
                "there is no queue '\(name.printable)'; that is the backing topic of queue '\(other.name.printable)'",
                code: .notFound)
        }
        let host = arguments.virtualHost
        guard host != "/" else {
            throw Failure(
                """
                there is no queue '\(name.printable)'; create it with martlet queue \(verb(for: name)) \
                \(name.shellQuoted)
                """,
                code: .notFound)
        }
        // Throws a more specific error if the virtual host does not exist.
        _ = try session.fetch(["vhosts", host])
        let remedy = "create it with martlet queue declare -p \(host.shellQuoted) \(name.shellQuoted)"
        throw Failure("there is no queue '\(name.printable)' in '\(host.printable)'; \(remedy)", code: .notFound)
    }

    private static func verb(for name: String) -> String {
        TopicName.validationError(for: name) == nil ? "create" : "declare"
    }

    /// Returns the queues in the `-p` virtual host (default: all virtual hosts), with their reports.
    static func all(_ arguments: Arguments, session: Session) throws -> [ResolvedQueue] {
        let requestedHost = arguments.value("-p")
        let path = ["queues"] + arguments.virtualHostFilter
        let backingTopics = try backingTopics(among: nil, session: session)
        let objects =
            (requestedHost ?? "/" == "/" ? try ignoringRejection { try session.fetch(path) } : try session.fetch(path))?
            .items
            ?? []
        let byTopic = Dictionary(objects.map { ($0.text(of: "topic"), $0) }) { first, _ in first }
        var queues = backingTopics.map { ResolvedQueue(backingTopic: $0, definition: byTopic[$0.name]) }.filter {
            requestedHost == nil || $0.host == requestedHost
        }
        let reportedTopics = queues.compactMap(\.backingTopic)
        let reports = try Failure.wrapping { try QueueReport.all(reportedTopics, client: session) }
        for (index, report) in reports.enumerated() { queues[index].report = report }
        let topics = Set(reportedTopics.map(\.name))
        queues += objects.filter { !topics.contains($0.text(of: "topic")) }.map {
            ResolvedQueue(backingTopic: nil, definition: $0)
        }
        return queues.map { (key: ($0.host ?? "", $0.name), queue: $0) }.sorted { $0.key < $1.key }.map(\.queue)
    }

    mutating func fetchReport(_ session: Session) throws {
        guard let backingTopic else { return }
        report = try Failure.wrapping { try QueueReport.all([backingTopic], client: session) }.first
    }

    /// Fetches the definition of a queue that was found by its backing topic, if the user is authorized to see it.
    mutating func fetchDefinition(_ session: Session) throws {
        guard definition == nil, let topic else { return }
        let objects = try ResolvedQueue.ignoringRejection {
            host == nil ? try session.fetch(["queues"]).items : [try session.fetch(path)]
        }
        definition = objects?.first { $0.text(of: "topic") == topic }
    }

    private static func backingTopics(among topics: [String]?, session: Session) throws -> [TopicInfo] {
        guard topics != [] else { return [] }
        return try Failure.wrapping { try QueueReport.queues(among: topics, client: session) }
    }

    /// Returns nil if the broker rejects the request because the user lacks a cluster permission or there is no
    /// management API.
    private static func ignoringRejection<Value>(_ request: () throws -> Value?) throws -> Value? {
        do {
            return try request()
        } catch let failure as Failure {
            guard case .refused(let code, _) = failure.cause, code != .requestTimedOut else { throw failure }
            return nil
        }
    }
}
