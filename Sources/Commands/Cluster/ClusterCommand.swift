// `martlet cluster …`: commands for the whole cluster.

import Basics
import Client

package enum ClusterCommand {
    package static let spec = CommandSpec(
        name: "cluster", summary: "Inspect the cluster, move leaders and replicas, remove brokers.",
        subcommands: [
            ClusterHealth.status, ClusterHealth.health, ClusterNodes.spec, quorum, metricsSpec, ClusterReassign.spec,
            ClusterElect.spec, ClusterDrain.drain, ClusterDrain.decommission, SettingsOwner.cluster.settings,
            SettingsOwner.cluster.set, SettingsOwner.cluster.unset,
        ])

    private static let metricsSpec = CommandSpec(
        name: "metrics", summary: "Print the metrics of the brokers.", arguments: "[NAME…]",
        details: "With names, prints only the metrics whose names contain one of them.",
        options: [
            CommandSpec.outputOption, CommandSpec.headersOption,
            OptionSpec("--node", value: "ID", "Print the metrics of this broker. Default: all brokers."),
        ],
        examples: [
            ("martlet cluster metrics unsynced", "print how much data is not synced, and since when"),
            ("martlet cluster metrics -o json", "print all metrics as JSON"),
        ],
        run: runMetrics)

    @Sendable private static func runMetrics(_ arguments: Arguments) throws -> Int32 {
        let json = try arguments.wantsJson()
        let wanted = try arguments.int("--node", in: 0...Int(Int32.max)).map { NodeId(Int32(clamping: $0)) }
        let session = try Session(arguments)
        let cluster: ClusterDescription = try session.admin { $0.describeCluster(completion: $1) }
        if let wanted, !cluster.brokers.contains(where: { $0.id == wanted }) {
            throw Failure("broker \(wanted) does not exist or is not running", .notFound)
        }
        let nodes = wanted.map { [$0] } ?? cluster.brokers.map(\.id).sorted()
        var metrics: [(node: NodeId, name: String, value: String)] = []
        for node in nodes {
            let entries: [ConfigEntry] = try session.admin { $0.describeConfigs(.metrics(node), completion: $1) }
            for entry in entries where isWanted(entry.name, arguments.positional) {
                metrics.append((node, entry.name, entry.value ?? "0"))
            }
        }
        if json {
            let rows = metrics.map { metric in
                Json.object([
                    ("node", .int(metric.node.rawValue)), ("name", .string(metric.name)),
                    ("value", .number(metric.value)),
                ])
            }
            try TextTable.printText(Json.array(rows).text + "\n")
            return 0
        }
        var table = TextTable("NODE", "METRIC", "VALUE")
        table.rows = metrics.map { ["\($0.node)", $0.name, $0.value] }
        try TextTable.printText(table.text(withHeadings: !arguments.has("--no-headers")))
        return 0
    }

    private static let quorum = CommandSpec(
        name: "quorum", summary: "Print the leader, voters and observers of the metadata quorum with their lag.",
        options: [CommandSpec.outputOption, CommandSpec.headersOption],
        examples: [("martlet cluster quorum", "print the lag of each voter and observer")], run: runQuorum)

    @Sendable private static func runQuorum(_ arguments: Arguments) throws -> Int32 {
        try arguments.requireAtMost(0)
        let json = try arguments.wantsJson()
        let session = try Session(arguments)
        let quorum: QuorumDescription = try session.admin { $0.describeQuorum(completion: $1) }
        if json {
            let rows = quorum.replicas.map { replica in
                Json.object([
                    ("node", .int(replica.node.rawValue)), ("directory", .string(replica.directory.description)),
                    ("role", .string(role(replica, quorum))), ("end", .number("\(replica.end)")),
                    ("lag", .number("\(quorum.lag(replica))")),
                ])
            }
            let whole = Json.object([
                ("leader", .int(quorum.leader.rawValue)), ("epoch", .int(quorum.epoch.rawValue)),
                ("highWatermark", .number("\(quorum.highWatermark)")), ("replicas", .array(rows)),
            ])
            try TextTable.printText(whole.text + "\n")
            return 0
        }
        var table = TextTable("NODE", "ROLE", "EPOCH", "END", "LAG", "DIRECTORY")
        table.rows = quorum.replicas.map { replica in
            [
                "\(replica.node)", role(replica, quorum), "\(quorum.epoch)", "\(replica.end)", "\(quorum.lag(replica))",
                "\(replica.directory)",
            ]
        }
        try TextTable.printText(table.text(withHeadings: !arguments.has("--no-headers")))
        return 0
    }

    private static func role(_ replica: QuorumDescription.Replica, _ quorum: QuorumDescription) -> String {
        if replica.node == quorum.leader { return "leader" }
        return replica.isVoter ? "follower" : "observer"
    }

    private static func isWanted(_ name: String, _ parts: [String]) -> Bool {
        parts.isEmpty || parts.contains { name.contains($0) }
    }
}
