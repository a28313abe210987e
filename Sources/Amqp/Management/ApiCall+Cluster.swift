// The cluster in the management API: its sums, its nodes, the checks of probes, and all definitions as a file.

import Basics
import ClusterImage
import Log
import Metadata
import Operations
import Replicas

extension ApiCall {
    /// The release of RabbitMQ whose behaviour Martlet has. Tools choose their requests by it.
    private static let likeRelease = FieldValue.text("4.2.5")

    private static let silentNode: FieldTable = [
        "running": .bool(false), "uptime": .long(0), "processors": .long(0), "fd_total": .long(0), "mem_limit": .long(0),
        "disk_free_limit": .long(0), "mem_alarm": .bool(false), "disk_free_alarm": .bool(false),
    ]

    var clusterName: FieldValue { .text(host.node.identity.clusterId) }

    private var product: FieldTable {
        ["rabbitmq_version": ApiCall.likeRelease, "product_name": .text("Martlet"), "product_version": .text(programVersion)]
    }

    func showOverview() {
        survey(["node": .bool(true), "queues": .bool(true)]) { [self] reports in
            let (hosts, figures) = (try virtualHosts(), ApiCall.figures(in: reports))
            let (queues, nodes) = (
                hosts.flatMap(\.queues.values), caller.has(.monitoring) ? reports.compactMap { $0["node"]?.table } : []
            )
            let (own, total) = (
                queues.compactMap { figures[$0.id] }, { (name: String) in FieldValue.long(nodes.reduce(0) { $0 + $1.count(name) }) }
            )
            let stats = (caller.has(.monitoring) ? nodes : own).compactMap { $0["message_stats"]?.table }
            let objects: FieldTable = [
                "connections": total("connections"), "channels": total("channels"),
                "consumers": .long(own.reduce(0) { $0 + $1.count("consumers") }),
                "queues": .long(queues.count), "exchanges": .long(hosts.reduce(0) { $0 + $1.exchanges.count + 1 }),
            ]
            let overview: FieldTable = [
                "management_version": ApiCall.likeRelease, "erlang_version": .text("none"), "erlang_full_version": .text("none"),
                "cluster_name": clusterName, "node": AmqpHost.name(of: host.nodeId), "rates_mode": .text("basic"),
                "statistics_db_event_queue": .long(0), "object_totals": .table(objects),
                "queue_totals": .table(.sum(ApiCall.lengthMeasures, of: own)),
                "message_stats": .table(.sum(AmqpHost.messageMeasures.map(\.key), of: stats)),
                "churn_rates": .table(.sum(AmqpHost.churnMeasures.map(\.key), of: nodes.compactMap { $0["churn_rates"]?.table })),
                "listeners": .list(nodes.flatMap { $0.list("listeners") }),
                "exchange_types": .list(
                    (Exchange.Kind.allCases.map(\.rawValue) + ["\(Exchange.delayedType)"]).map {
                        ["name": .text($0), "enabled": .bool(true)]
                    }),
            ]
            respond(product + overview)
        }
    }

    func listNodes() {
        // Tools expect what only Erlang has.
        let common: FieldTable = [
            "type": .text("disc"), "partitions": .array([]), "enabled_plugins": .array([]), "rates_mode": .text("basic"),
            "os_pid": .text("0"),
            "run_queue": .long(0), "proc_used": .long(0), "proc_total": .long(0),
        ]
        survey(["node": .bool(true)]) { [self] reports in
            let rows = host.context.view.image.brokers.map { id, broker -> FieldTable in
                let name = AmqpHost.name(of: id)
                let said = reports.compactMap { $0["node"]?.table }.first { $0["name"] == name }
                return (said?.without("listeners", "churn_rates", "message_stats") ?? ["name": name] + ApiCall.silentNode)
                    + common
                    + ["being_drained": .bool(broker.isShuttingDown)]
            }
            guard !names.isEmpty else { return respond(rows: rows) }
            guard let row = rows.first(where: { $0["name"]?.name == names[0] }) else {
                throw ManagementProblem.missing("there is no node '\(names[0])'")
            }
            respond(row)
        }
    }

    // MARK: Checks

    private func respond(failure: String?, _ more: FieldTable = [:]) {
        let verdict: FieldTable = failure.map { ["status": .text("failed"), "reason": .text($0)] } ?? ["status": .text("ok")]
        respond(Outcome(status: failure == nil ? 200 : 503, value: .table(verdict + more)))
    }

    func checkAlarms(of nodes: [NodeId]?) {
        guard host.hasSession else { return checkService() }
        survey(["node": .bool(true)], of: nodes) { [self] reports in
            let alarms = reports.compactMap { $0["node"]?.table }.flatMap { node in
                [("mem_alarm", "memory"), ("disk_free_alarm", "disk")].filter { node[$0.0]?.isTrue ?? false }.map {
                    (_: Name, resource: String) -> FieldTable in
                    ["node": node["name"] ?? .void, "resource": .text(resource)]
                }
            }
            respond(
                failure: alarms.isEmpty ? nil : "publishers wait for memory or for room on a disk",
                alarms.isEmpty ? [:] : ["alarms": .list(alarms)])
        }
    }

    func checkService() {
        let isServing = host.context.view.image.brokers[host.nodeId].map { !$0.isFenced && !$0.isShuttingDown } ?? false
        respond(
            failure: isServing && host.hasSession ? nil : "the broker is fenced, out of contact with the cluster, or shutting down")
    }

    /// The path has a port, or protocols with commas between them.
    func checkListener(_ field: Name) {
        let wanted = names[0].description.split(separator: ",").map { ["amqp091": "amqp", "amqps": "amqp/ssl"][$0] ?? String($0) }
        survey(["node": .bool(true)], of: [host.nodeId]) { [self] reports in
            let open = reports.flatMap { $0["node"]?.table?.list("listeners") ?? [] }.compactMap { $0[field] }
            let missing = wanted.first { name in !open.contains { $0.shown == name } }
            let named = missing ?? names[0].description
            let value = Int(named).map(FieldValue.long) ?? .text(named)
            respond(
                failure: missing.map { _ in "No active listener" },
                missing == nil ? [field: value] : ["missing": value, Name("\(field)s".utf8): .array(open)])
        }
    }

    // MARK: Definitions

    /// All that outlives a restart. The file of one virtual host does not name it, and has no users.
    func export() throws {
        let hosts = try virtualHosts()
        let own = Set(hosts.map(\.name))
        func stored(_ kind: DefinitionKey.Kind) -> [FieldTable] {
            host.table.objects(kind).filter { $0["vhost"]?.name.map(own.contains) ?? false }
        }
        let limits = stored(.operatorPolicy).map { policy -> FieldTable in
            [
                "vhost": policy["vhost"] ?? .void, "component": .text("operator_policy"), "name": policy["name"] ?? .void,
                "value": .table(policy.without("vhost", "name")),
            ]
        }
        var lists: [(Name, [FieldTable])] = [
            ("parameters", limits), ("policies", stored(.policy)),
            ("queues", hosts.flatMap(\.queues.values).filter { $0.home == nil }.map(\.exported)),
            (
                "exchanges",
                hosts.flatMap { home in
                    home.exchanges.values.filter { $0.id != .zero }.map { home.object($0.declaration).without("policy") }
                }
            ),
            ("bindings", hosts.flatMap { home in home.lastingBindings.map { home.object($0).without("properties_key") } }),
        ]
        if names.isEmpty {
            let access: [(Name, [FieldTable])] = [
                ("users", host.table.objects(.user).map(shown)), ("vhosts", hosts.map { object(ofHost: $0.name) }),
                ("permissions", stored(.rights)), ("topic_permissions", stored(.topicRights)),
            ]
            lists = access + lists
        }
        let fields = lists.map { FieldTable.Field(name: $0, value: .list(names.isEmpty ? $1 : $1.map { $0.without("vhost") })) }
        respond(Outcome(value: .table(product + FieldTable(fields)), hasLists: true))
    }
}

extension QueueDefinition {
    /// It names its type, whatever the usual one of a virtual host is.
    fileprivate var exported: FieldTable {
        var named = declaration
        named.arguments["x-queue-type"] = .text(declared.kind.rawValue)
        return named.table
    }
}

extension VirtualHost {
    /// All but those to temporary queues.
    fileprivate var lastingBindings: [Binding] {
        exchanges.values.flatMap(\.bindings).filter {
            if case .queue(let name) = $0.destination { queues[name]?.home == nil } else { true }
        }
    }
}
