// Management API handlers for the overview, nodes, health checks and definitions export. Brokers that do not respond to
// `queryBrokers` in time are left out of totals and alarm checks, and are listed as not running.

import AmqpEncoding
import Basics
import ClusterImage
import Configuration
import DataPath
import Log
import MetadataService
import QueueEngine
import ReplicaManagement

extension ApiCall {
    /// The RabbitMQ version that Martlet emulates. Tools use it to choose their requests.
    private static let emulatedVersion = FieldValue.text(LoopEngine.emulatedVersion)

    private static let unresponsiveNode: FieldTable = [
        "running": .bool(false), "uptime": .long(0), "processors": .long(0), "fd_total": .long(0),
        "mem_limit": .long(0), "disk_free_limit": .long(0), "mem_alarm": .bool(false), "disk_free_alarm": .bool(false),
    ]

    var clusterName: FieldValue { .text(engine.node.identity.clusterId) }

    private var product: FieldTable {
        [
            "rabbitmq_version": ApiCall.emulatedVersion, "product_name": .text("Martlet"),
            "product_version": .text(programVersion),
        ]
    }

    func showOverview() throws {
        let hosts = try virtualHosts()
        reserve(totalsBytes) {
            QueueStatisticsReader(self).totals(of: [hosts.flatMap(\.queues.values)]) {
                self.showOverview(of: hosts, totals: $0[0])
            }
        }
    }

    private func showOverview(of hosts: [VirtualHost], totals: QueueStatisticsReader.Totals) {
        queryBrokers(["node": .bool(true)]) { [self] reports in
            let nodes = caller.has(.monitoring) ? reports.compactMap { $0["node"]?.table } : []
            let total = { (name: String) in FieldValue.long(nodes.reduce(0) { $0 + $1.count(name) }) }
            let stats =
                caller.has(.monitoring) ? nodes.compactMap { $0["message_stats"]?.table } : [totals.messageStats]
            let objects: FieldTable = [
                "connections": total("connections"), "channels": total("channels"),
                "consumers": .long(totals.consumerCount),
                "queues": .long(hosts.map(\.queues.count).reduce(0, +)),
                "exchanges": .long(hosts.reduce(0) { $0 + $1.exchanges.count + 1 }),
            ]
            let overview: FieldTable = [
                "management_version": ApiCall.emulatedVersion, "erlang_version": .text("none"),
                "erlang_full_version": .text("none"),
                "cluster_name": clusterName, "node": LoopEngine.name(of: engine.nodeId), "rates_mode": .text("basic"),
                "statistics_db_event_queue": .long(0), "object_totals": .table(objects),
                "queue_totals": .table(totals.lengths), "disable_stats": .bool(false),
                "enable_queue_totals": .bool(true),
                "message_stats": .table(.sum(LoopEngine.messageMetrics.map(\.key), of: stats)),
                "churn_rates": .table(
                    .sum(LoopEngine.churnMetrics.map(\.key), of: nodes.compactMap { $0["churn_rates"]?.table })),
                "listeners": .list(nodes.flatMap { $0.list("listeners") }),
                "exchange_types": .list(
                    (Exchange.Kind.allCases.map(\.rawValue) + ["\(Exchange.delayedType)"]).map {
                        ["name": .text($0), "enabled": .bool(true)]
                    }),
            ]
            respond(product + overview)
        }
    }

    /// Frameworks check these flags before they use a queue type.
    func listFeatureFlags() {
        let flags = [("quorum_queue", "Quorum queues"), ("stream_queue", "Streams")]
        respond(
            rows: flags.map { (name: String, summary: String) -> FieldTable in
                [
                    "name": .text(name), "desc": .text(summary), "doc_url": .text(""), "state": .text("enabled"),
                    "stability": .text("required"), "provided_by": .text("rabbit"),
                ]
            })
    }

    /// Resolves `rabbit@HOST`, which monitoring tools derive from the address that they connect to, often from its first
    /// label only. A host that no broker advertises is taken as an alias of this broker.
    private func canonicalNodeName(_ name: ShortString) -> FieldValue {
        let prefix = "rabbit@"
        guard name.hasPrefix(prefix) else { return .text(name) }
        let host = name.description.dropFirst(prefix.count).lowercased() + "."
        let matching = engine.context.view.image.brokers.filter { _, broker in
            broker.endpoints.contains { ($0.host.lowercased() + ".").hasPrefix(host) }
        }.map(\.key)
        return LoopEngine.name(of: matching.count == 1 ? matching[0] : engine.nodeId)
    }

    func listNodes() {
        // Placeholders for Erlang-specific fields that tools expect. Nagios rejects zero process counts.
        let common: FieldTable = [
            "type": .text("disc"), "partitions": .array([]), "enabled_plugins": .array([]),
            "rates_mode": .text("basic"), "os_pid": .text("0"),
            "run_queue": .long(0), "proc_used": .long(1), "proc_total": .long(1 << 20),
        ]
        queryBrokers(["node": .bool(true)]) { [self] reports in
            let rows = engine.context.view.image.brokers.map { id, broker -> FieldTable in
                let name = LoopEngine.name(of: id)
                let reported = reports.compactMap { $0["node"]?.table }.first { $0["name"] == name }
                return
                    (reported?.without("listeners", "churn_rates", "message_stats") ?? ["name": name]
                    + ApiCall.unresponsiveNode)
                    + common
                    + ["being_drained": .bool(broker.isShuttingDown)]
            }
            guard !pathParameters.isEmpty else { return respond(rows: rows) }
            let name = canonicalNodeName(pathParameters[0])
            guard let row = rows.first(where: { $0["name"] == name }) else {
                throw ManagementError.notFound("node '\(pathParameters[0])' does not exist")
            }
            respond(row)
        }
    }

    // MARK: Health checks

    private func respond(failure: String?, details: FieldTable = [:]) {
        let result: FieldTable =
            failure.map { ["status": .text("failed"), "reason": .text($0)] } ?? ["status": .text("ok")]
        respond(Outcome(status: failure == nil ? 200 : 503, value: .table(result + details)))
    }

    /// Fails if one of `nodes` (all brokers if nil) reports a memory or disk alarm, or this broker has no controller
    /// session.
    func checkAlarms(of nodes: [NodeId]?) {
        guard engine.hasControllerSession else { return checkService() }
        queryBrokers(["node": .bool(true)], of: nodes) { [self] reports in
            let alarms = reports.compactMap { $0["node"]?.table }.flatMap { node in
                [("mem_alarm", "memory"), ("disk_free_alarm", "disk")].filter { node[$0.0]?.isTrue ?? false }.map {
                    (_: ShortString, resource: String) -> FieldTable in
                    ["node": node["name"] ?? .void, "resource": .text(resource)]
                }
            }
            respond(
                failure: alarms.isEmpty ? nil : "publishers are blocked by a memory or disk alarm",
                details: alarms.isEmpty ? [:] : ["alarms": .list(alarms)])
        }
    }

    func checkService() {
        let isServing =
            engine.context.view.image.brokers[engine.nodeId].map { !$0.isFenced && !$0.isShuttingDown } ?? false
        respond(
            failure: isServing && engine.hasControllerSession
                ? nil : "the broker is fenced, out of contact with the cluster, or shutting down")
    }

    /// Fails if stopping this broker would leave a queue with too few in-sync replicas to accept messages. Queues with
    /// one replica are ignored, because waiting cannot help them.
    func checkQuorumCritical() {
        let view = engine.context.view
        let critical = engine.table.queues.values.filter { queue in
            guard let partition = view.image.topics[queue.id]?.partitions[0], partition.replicas.count > 1,
                partition.inSync.contains(engine.nodeId)
            else { return false }
            return partition.inSync.count <= view.topic(queue.id)?.configuration.minInSyncReplicas ?? 1
        }
        guard !critical.isEmpty else { return respond(failure: nil) }
        let hosts = Set(hostNames.filter(canView))
        let visible = critical.filter { hosts.contains($0.declaration.host) }.sorted { $0.id < $1.id }
        let rows = visible.prefix(ApiCall.rowsPerStep).map { queue -> FieldTable in
            [
                "name": .text(queue.name), "virtual_host": .text(queue.declaration.host),
                "readable_name": .text(queue.title), "type": .text(queue.declared.kind.rawValue),
            ]
        }
        respond(
            failure: "stopping this broker would leave queues with too few in-sync replicas",
            details: ["queues": .list(rows)])
    }

    /// Checks for an active listener. The path parameter is a port or a comma-separated list of protocols.
    func checkListener(_ field: ShortString) {
        let requested = pathParameters[0].description.split(separator: ",").map {
            ["amqp091": "amqp", "amqps": "amqp/ssl"][$0] ?? String($0)
        }
        queryBrokers(["node": .bool(true)], of: [engine.nodeId]) { [self] reports in
            let open = reports.flatMap { $0["node"]?.table?.list("listeners") ?? [] }.compactMap { $0[field] }
            let missing = requested.first { name in !open.contains { $0.displayText == name } }
            let named = missing ?? pathParameters[0].description
            let value = Int(named).map(FieldValue.long) ?? .text(named)
            respond(
                failure: missing.map { _ in "No active listener" },
                details: missing == nil
                    ? [field: value] : ["missing": value, ShortString("\(field)s".utf8): .array(open)])
        }
    }

    // MARK: Definitions

    /// Exports all definitions except temporary queues and built-in exchanges (those with ID zero). A single virtual
    /// host's export omits its name, the users and the permissions.
    func export() throws {
        let hosts = try virtualHosts()
        reserve(engine.table.memoryBytes / 2) { [self] in
            try ListResponse(self).send(product, lists: exportedLists(of: hosts))
        }
    }

    private func exportedLists(of hosts: [VirtualHost]) -> [ListResponse.NamedList] {
        let hostNames = Set(hosts.map(\.name))
        func stored(_ kind: DefinitionKey.Kind) -> [FieldTable] {
            engine.table.objects(kind).filter { $0["vhost"]?.shortString.map(hostNames.contains) ?? false }
        }
        let operatorPolicies = stored(.operatorPolicy).map { policy -> FieldTable in
            [
                "vhost": policy["vhost"] ?? .void, "component": .text("operator_policy"),
                "name": policy["name"] ?? .void, "value": .table(policy.without("vhost", "name")),
            ]
        }
        let queues = hosts.flatMap(\.queues.values).filter { $0.temporaryHome == nil }
        let exchanges = RowSource.exchanges(in: hosts) {
            $0.exchanges.values.filter { $0.id != .zero }.map(\.declaration)
        }
        let bindings = RowSource.bindings(in: hosts, select: \.durableBindings)
        let lists: [ListResponse.NamedList] = [
            ("parameters", RowSource(operatorPolicies)), ("policies", RowSource(stored(.policy))),
            ("queues", RowSource(queues, key: \.rowKey, row: { $0.exported })),
            ("exchanges", exchanges.map { $0.without("policy") }),
            ("bindings", bindings.map { $0.without("properties_key") }),
        ]
        guard pathParameters.isEmpty else { return lists.map { ($0.name, $0.source.map { $0.without("vhost") }) } }
        let access: [ListResponse.NamedList] = [
            ("users", RowSource(engine.table.objects(.user)).map(redacted)),
            ("vhosts", RowSource(hosts.map(\.name), key: { RowKey(name: $0) }, row: object(ofHost:))),
            ("permissions", RowSource(stored(.rights))), ("topic_permissions", RowSource(stored(.topicRights))),
        ]
        return access + lists
    }
}

extension QueueDefinition {
    /// Always includes the queue type, so that an import does not depend on the virtual host's default.
    fileprivate var exported: FieldTable {
        var named = declaration
        named.arguments["x-queue-type"] = .text(declared.kind.rawValue)
        return named.table
    }
}

extension VirtualHost {
    /// All bindings except those to temporary queues.
    fileprivate var durableBindings: [Binding] {
        exchanges.values.flatMap(\.bindings).filter {
            if case .queue(let name) = $0.destination { queues[name]?.temporaryHome == nil } else { true }
        }
    }
}
