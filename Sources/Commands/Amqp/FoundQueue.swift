// A queue as the commands know it: by its log, which needs only rights on its topic and its group, and by the management API, which
// knows all virtual hosts and names, temporary queues and streams.

import AdminClient
import Basics
import Bytes
import Client
import CommandKit
import Configuration
import WireProtocol

struct FoundQueue {
    /// Nil for a temporary queue, and for a stream.
    let log: TopicInfo?
    /// The object of the management API; nil if it was not asked or has not responded.
    var definition: JsonValue?
    var report: QueueReport?

    var topic: String? { log?.name ?? definition?["topic"]?.text }
    var name: String { definition?["name"]?.text ?? QueueReport.name(ofTopic: log?.name ?? "") }
    /// Nil if only the topic of a queue is known, and its name does not say it.
    var host: String? { definition?["vhost"]?.text ?? (log?.name.hasPrefix("queue-") == true ? nil : "/") }
    var isStream: Bool { definition?["type"]?.text == "stream" }
    var path: [String] { ["queues", host ?? "/", name] }

    var counts: [(name: String, value: Int64?)] {
        [
            ("ready", report?.readyCount.map(Int64.init) ?? definition?["messages_ready"]?.integer),
            ("unacked", report?.records.map { Int64($0.acquired) } ?? definition?["messages_unacknowledged"]?.integer),
            ("delayed", report?.records.map { Int64($0.delayed) }), ("dead", report?.deadCount),
        ]
    }

    /// Returns the queue of this name in the virtual host of `-p`. Unless `isExact`, in `/` it may be the name of its topic, too.
    static func find(_ name: String, _ arguments: Arguments, _ session: Session, isExact: Bool) throws -> FoundQueue? {
        let isUsualHost = arguments.virtualHost == "/"
        let topics = [QueueReport.prefix + name, name].filter { isUsualHost && TopicName.validationError(for: $0) == nil }
        let found = try logs(among: topics, session)
        if let log = found.first(where: { $0.name == QueueReport.prefix + name }) { return FoundQueue(log: log) }
        let path = ["queues", arguments.virtualHost, name]
        let definition = topics.isEmpty ? try session.find(path) : try optionally { try session.find(path) }
        guard let definition else { return isExact ? nil : found.first.map { FoundQueue(log: $0) } }
        let own = definition["type"]?.text == "stream" ? nil : definition["topic"]?.text
        return FoundQueue(log: try logs(among: own.map { [$0] } ?? [], session).first, definition: definition)
    }

    /// What takes messages away `isExact`: `queue.orders` may be the name of a queue, and that of the topic of another one.
    static func require(_ name: String, _ arguments: Arguments, _ session: Session, isExact: Bool = false) throws -> FoundQueue {
        if let queue = try find(name, arguments, session, isExact: isExact) { return queue }
        if isExact, let other = try find(name, arguments, session, isExact: false) {
            throw Failure(
                "there is no queue '\(name.printable)'; that is the topic of the queue '\(other.name.printable)'", .notFound)
        }
        let host = arguments.virtualHost
        guard host != "/" else {
            throw Failure(
                "there is no queue '\(name.printable)'; martlet queue \(verb(for: name)) \(name.shellWord) makes it", .notFound)
        }
        // This says so if the virtual host is missing.
        _ = try session.fetch(["vhosts", host])
        let remedy = "martlet queue declare -p \(host.shellWord) \(name.shellWord) makes it"
        throw Failure("there is no queue '\(name.printable)' in '\(host.printable)'; \(remedy)", .notFound)
    }

    private static func verb(for name: String) -> String { TopicName.validationError(for: name) == nil ? "create" : "declare" }

    /// Returns the queues of the virtual host of `-p`, or of all, with their reports.
    static func all(_ arguments: Arguments, _ session: Session) throws -> [FoundQueue] {
        let (wanted, path) = (arguments.value("-p"), ["queues"] + arguments.chosenHost)
        let logs = try logs(among: nil, session)
        let objects = (wanted ?? "/" == "/" ? try optionally { try session.fetch(path) } : try session.fetch(path))?.items ?? []
        let byTopic = Dictionary(objects.map { ($0.text(of: "topic"), $0) }) { first, _ in first }
        var queues = logs.map { FoundQueue(log: $0, definition: byTopic[$0.name]) }.filter { wanted == nil || $0.host == wanted }
        let counted = queues.compactMap(\.log)
        let reports = try Failure.wrapping { try QueueReport.all(counted, session) }
        for (index, report) in reports.enumerated() { queues[index].report = report }
        let topics = Set(counted.map(\.name))
        queues += objects.filter { !topics.contains($0.text(of: "topic")) }.map { FoundQueue(log: nil, definition: $0) }
        return queues.map { (key: ($0.host ?? "", $0.name), queue: $0) }.sorted { $0.key < $1.key }.map(\.queue)
    }

    mutating func fetchReport(_ session: Session) throws {
        guard let log else { return }
        report = try Failure.wrapping { try QueueReport.all([log], session) }.first
    }

    /// Adds the definition to a queue that was found by its log, if the user may see it.
    mutating func fetchDefinition(_ session: Session) throws {
        guard definition == nil, let topic else { return }
        let objects = try FoundQueue.optionally { host == nil ? try session.fetch(["queues"]).items : [try session.fetch(path)] }
        definition = objects?.first { $0.text(of: "topic") == topic }
    }

    private static func logs(among topics: [String]?, _ session: Session) throws -> [TopicInfo] {
        guard topics != [] else { return [] }
        return try Failure.wrapping { try QueueReport.queues(among: topics, session) }
    }

    /// Returns nil if the broker refuses: for lack of a right on the cluster, or since it has no management API.
    private static func optionally<Value>(_ request: () throws -> Value?) throws -> Value? {
        do {
            return try request()
        } catch let failure as Failure {
            guard case .refused(let code, _) = failure.cause, code != .requestTimedOut else { throw failure }
            return nil
        }
    }
}
