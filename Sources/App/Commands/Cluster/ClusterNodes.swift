// `martlet cluster nodes`: lists the registered brokers.

import AdminClient
import Basics
import Bytes
import ClientCore
import CommandKit
import Environment

enum ClusterNodes {
    static let spec = CommandSpec(
        name: "nodes", summary: "List brokers with their state and their leader and replica counts.",
        details: "A cordoned broker gets no new replicas in any log directory.",
        options: CommandSpec.listOptions,
        examples: [
            ("martlet cluster nodes", "print the brokers"),
            ("martlet cluster nodes -o json", "print the brokers as JSON"),
        ],
        run: run)

    private struct Row {
        var node: NodeInfo
        var role: String
        var leaders: Int
        var replicas: Int
        var inSync: Int
        var isCordoned: Bool
        var state: String { node.isFenced ? "fenced" : isCordoned ? "cordoned" : "alive" }

        init(_ node: NodeInfo, state: ClusterState, cordoned: Set<NodeId>) {
            self.node = node
            isCordoned = cordoned.contains(node.broker.id)
            let id = node.broker.id
            let voter = state.quorum?.replicas.first { $0.node == id && $0.isVoter }
            role = voter == nil ? "broker" : state.quorum?.leader == id ? "active controller" : "controller"
            leaders = state.partitions.count { $0.info.leader == id }
            replicas = state.partitions.count { $0.info.replicas.contains(id) }
            inSync = state.partitions.count { $0.info.inSync.contains(id) }
        }
    }

    @Sendable private static func run(_ arguments: Arguments) throws {
        _ = try arguments.wantsJson()
        let session = try Session(arguments)
        let state = try ClusterState(session)
        let cordoned = state.cordoned(session)
        let rows = state.nodes.map { Row($0, state: state, cordoned: cordoned) }
        try Listing(
            rows,
            .both("NODE", key: "node") { .int($0.node.broker.id.rawValue) },
            .table("ADDRESS") { "\($0.node.broker.address)" },
            .json("host") { .string($0.node.broker.address.host) }, .json("port") { .int($0.node.broker.address.port) },
            .both("RACK", key: "rack") { .optional($0.node.broker.rack) }, .table("STATE", cell: \.state),
            .json("fenced") { .bool($0.node.isFenced) },
            .json("cordoned") { .bool($0.isCordoned) }, .json("role") { .string($0.role) },
            .both("LEADERS", key: "leaders") { .int($0.leaders) },
            .both("REPLICAS", key: "replicas") { .int($0.replicas) },
            .both("IN-SYNC", key: "inSync") { .int($0.inSync) },
            .table("ROLE", cell: \.role)
        ).print(arguments)
    }
}
