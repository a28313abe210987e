// Management API handlers for queues, combining their definitions with statistics from their leaders. The path
// parameters are the virtual host and the queue name. Changes run as AMQP methods with the caller's permissions
// (`perform`).

import AmqpEncoding
import Basics
import ClusterImage
import DataPath
import Environment
import QueueEngine
import ReplicaManagement

extension ApiCall {
    static let lengthMetrics = ["messages", "messages_ready", "messages_unacknowledged"]

    /// The queue that the path names.
    func queue() throws -> QueueDefinition {
        guard let queue = try virtualHost().queues[pathParameters[1]] else {
            throw ManagementError.notFound("no \(ResourceTitle.queue(pathParameters[1], in: pathParameters[0]))")
        }
        return queue
    }

    /// The leaders' statistics by queue ID.
    static func statistics(in reports: [FieldTable]) -> [Uuid: FieldTable] {
        Dictionary(reports.flatMap { $0.list("queues") }.compactMap { table in table.id.map { ($0, table) } }) {
            first, _ in first
        }
    }

    /// A queue whose leader did not respond is `down` and has no statistics.
    private func object(_ queue: QueueDefinition, statistics: FieldTable?) -> FieldTable {
        let location = engine.location(of: queue)
        let vhost = engine.table.host(queue.declaration.host)
        var object =
            queue.declaration.table + [
                "exclusive": .bool(queue.declaration.isExclusive), "type": .text(queue.declared.kind.rawValue),
                "declared_by_amqp": .bool(queue.wasDeclaredOverAmqp),
                "state": .text(statistics == nil ? "down" : "running"), "policy": .optional(queue.policies.user),
                "operator_policy": .optional(queue.policies.operatorPolicy),
                "effective_policy_definition": .table(vhost.definition(of: queue.policies)),
            ]
        let limit = queue.settings.deliveryLimit
        if queue.declared.kind == .quorum || limit < .max {
            object["delivery_limit"] = limit < .max ? .long(limit) : .text("unlimited")
        }
        if let location { object["node"] = LoopEngine.name(of: location.node) }
        if let topic = engine.context.view.image.topics[queue.id], let partition = topic.partitions[0] {
            object =
                object + [
                    "topic": .text(topic.name), "leader": object["node"] ?? .void,
                    "members": .array(partition.replicas.map(LoopEngine.name)),
                    "online": .array(partition.inSync.map(LoopEngine.name)),
                ]
        }
        return object + (statistics?.without("id", "active") ?? [:])
    }

    func listQueues() throws {
        let hosts = try virtualHosts()
        respond(definitions: { [self] in
            let queues = hosts.flatMap(\.queues.values)
            let reader = QueueStatisticsReader(self)
            return RowSource(count: queues.count) {
                queues[$0].rowKey
            } rows: { [self] positions, completion in
                let batch = positions.map { queues[$0] }
                reader.read(batch) { [self] statistics in
                    try completion(
                        zip(batch, statistics).map {
                            engine.table.queues[$0.id] == nil ? nil : object($0, statistics: $1)
                        })
                }
            }
        })
    }

    /// Waits until `deadline` for a leader, because autoscalers treat a queue without statistics as empty.
    func showQueue(until deadline: Instant) throws {
        let queue = try queue()
        let id = FieldValue.text("\(queue.id)")
        // The console asks for the history of its charts.
        let wantsHistory = query["martlet_history"] == "true"
        let request: FieldTable = wantsHistory ? ["queues": id, "history": .bool(true)] : ["queues": id]
        // Query other brokers only if there are consumers, so that a hung broker does not delay an idle queue's
        // autoscaler.
        queryBrokers(request, of: engine.location(of: queue).map { [$0.node] } ?? []) { [self] found in
            let statistics = ApiCall.statistics(in: found)[queue.id]
            guard statistics != nil || engine.loop.now >= deadline else {
                _ = engine.after(.milliseconds(100)) { [self] in attempt { try showQueue(until: deadline) } }
                return
            }
            var details: FieldTable = ["effective_settings": .table(queue.settings.report)]
            if wantsHistory { details["martlet_history"] = .array(found.flatMap { $0["history"]?.items ?? [] }) }
            respond(
                object(queue, statistics: statistics) + details,
                consumerCount: statistics?.count("consumers") ?? 0, like: ["queue": id])
        }
    }

    /// Parses a queue declaration from a request body or definitions file.
    static func queueDeclaration(_ name: ShortString, in host: ShortString, object: FieldTable) throws
        -> QueueDeclaration
    {
        guard !name.isEmpty else { throw ManagementError.badRequest("the queue name must not be empty") }
        var arguments = try object.object("arguments")
        if arguments["x-queue-type"] == .text("undefined") { arguments["x-queue-type"] = nil }
        if arguments["x-queue-type"] == nil, let type = object["type"],
            type.string.flatMap(QueueSettings.Kind.init) != nil
        {
            arguments["x-queue-type"] = type
        }
        return QueueDeclaration(
            host: host, name: name, isPassive: false, isDurable: try object.flag("durable", else: true),
            isExclusive: false, isAutoDelete: try object.flag("auto_delete", else: false), arguments: arguments)
    }

    func declareQueue() throws {
        let isNew = try virtualHost().queues[pathParameters[1]] == nil
        try perform(
            .declareQueue(ApiCall.queueDeclaration(pathParameters[1], in: pathParameters[0], object: body)),
            outcome: Outcome(status: isNew ? 201 : 204))
    }

    func deleteQueue() throws {
        let deletion = QueueOperation.deleteQueue(
            try queue().name, ifUnused: query["if-unused"] == "true", ifEmpty: query["if-empty"] == "true")
        try perform(deletion, outcome: Outcome(status: 204))
    }
}

extension QueueDefinition {
    var rowKey: RowKey { RowKey(vhost: declaration.host, name: name) }
}
