// Queues in the management API: their definitions, with the figures of their leaders.

import Basics
import ClusterImage
import Environment
import Operations
import Replicas

extension ApiCall {
    static let lengthMeasures = ["messages", "messages_ready", "messages_unacknowledged"]

    /// The queue that the path names.
    func queue() throws -> QueueDefinition {
        guard let queue = try virtualHost().queues[names[1]] else {
            throw ManagementProblem.missing("no \(Title.queue(names[1], in: names[0]))")
        }
        return queue
    }

    /// What the leaders have said, by the ids of the queues.
    static func figures(in reports: [FieldTable]) -> [Uuid: FieldTable] {
        Dictionary(reports.flatMap { $0.list("queues") }.compactMap { table in table.id.map { ($0, table) } }) { first, _ in first }
    }

    /// A queue whose leader has not answered is `down`, and has no figures.
    private func object(_ queue: QueueDefinition, _ figures: FieldTable?) -> FieldTable {
        let (place, home) = (host.place(of: queue), host.table.host(queue.declaration.host))
        var object =
            queue.declaration.table + [
                "exclusive": .bool(queue.declaration.isExclusive), "type": .text(queue.declared.kind.rawValue),
                "declared_by_amqp": .bool(queue.wasDeclared),
                "state": .text(figures == nil ? "down" : "running"), "policy": .optional(queue.policies.usual),
                "operator_policy": .optional(queue.policies.ofOperator),
                "effective_policy_definition": .table(home.policyDefinition(of: queue)),
            ]
        if let place { object["node"] = AmqpHost.name(of: place.node) }
        if let topic = host.context.view.image.topics[queue.id], let partition = topic.partitions[0] {
            object =
                object + [
                    "topic": .text(topic.name), "leader": object["node"] ?? .void,
                    "members": .array(partition.replicas.map(AmqpHost.name)),
                    "online": .array(partition.inSync.map(AmqpHost.name)),
                ]
        }
        return object + (figures?.without("id", "active") ?? [:])
    }

    func listQueues() throws {
        let hosts = try virtualHosts()
        survey(["queues": .bool(true)]) { [self] reports in
            let figures = ApiCall.figures(in: reports)
            respond(rows: hosts.flatMap(\.queues.values).map { object($0, figures[$0.id]) })
        }
    }

    /// It waits until `end` for a leader, since an autoscaler takes a queue without figures for an empty one.
    func showQueue(until end: Instant) throws {
        let queue = try queue()
        let id = FieldValue.text("\(queue.id)")
        // Other brokers are asked only for consumers, so that one that hangs delays no autoscaler of an idle queue.
        survey(["queues": id], of: host.place(of: queue).map { [$0.node] } ?? []) { [self] found in
            let figures = ApiCall.figures(in: found)[queue.id]
            guard figures != nil || host.loop.now >= end else {
                return _ = host.after(.milliseconds(100)) { [self] in attempt { try showQueue(until: end) } }
            }
            survey(["consumers": id], of: figures?.count("consumers") ?? 0 > 0 ? nil : []) { [self] reports in
                respond(object(queue, figures) + ["consumer_details": .list(consumers(in: reports + found))])
            }
        }
    }

    /// The declaration that an object of a request or of a file stands for.
    static func queueDeclaration(_ name: Name, in host: Name, _ object: FieldTable) throws -> QueueDeclaration {
        guard !name.isEmpty else { throw ManagementProblem.invalid("a queue needs a name") }
        var arguments = try object.object("arguments")
        if arguments["x-queue-type"] == .text("undefined") { arguments["x-queue-type"] = nil }
        if arguments["x-queue-type"] == nil, let type = object["type"], type.string.flatMap(QueueSettings.Kind.init) != nil {
            arguments["x-queue-type"] = type
        }
        return QueueDeclaration(
            host: host, name: name, isPassive: false, isDurable: try object.flag("durable", else: true), isExclusive: false,
            isAutoDelete: try object.flag("auto_delete", else: false), arguments: arguments)
    }

    func declareQueue() throws {
        let isNew = try virtualHost().queues[names[1]] == nil
        try perform(.declareQueue(ApiCall.queueDeclaration(names[1], in: names[0], body)), then: Outcome(status: isNew ? 201 : 204))
    }

    func deleteQueue() throws {
        let deletion = ClientMethod.Kind.deleteQueue(
            try queue().name, ifUnused: query["if-unused"] == "true", ifEmpty: query["if-empty"] == "true")
        try perform(deletion, then: Outcome(status: 204))
    }
}
