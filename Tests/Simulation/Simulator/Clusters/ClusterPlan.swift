// The randomly chosen configuration of a cluster scenario: node count, voters and topic durability.
//
// The quorum is static (KIP-595) or dynamic (KIP-853). In a dynamic quorum, observers join automatically and voters
// are removed. Timeouts, segments and snapshots are small, so that a short run exercises them often.

import Basics
import Broker
import ClientCore
import Environment
import MetadataService

struct ClusterPlan {
    struct Node {
        var id: Int32
        /// The host name.
        var name: String
        var isController: Bool
        var isBroker: Bool
        /// The directory ID of an initial voter in a dynamic quorum.
        var voterDirectory: Uuid?
        /// The log directories. The first holds the metadata log.
        var directories = ["/data"]
    }

    let clusterId: String
    let nodes: [Node]
    /// Whether the voter set is stored in the metadata log (KIP-853).
    let isDynamic: Bool
    let replicationFactor: Int
    let minInSync: Int
    /// Whether topics use `durability=fsync`.
    let usesFsync: Bool
    /// Settings shared by all nodes.
    var common: [(key: String, value: String)]
    /// Broker settings that take precedence over all others.
    var overrides: [String: String] = [:]

    init(
        _ simulator: Simulator, nodeCounts: ClosedRange<Int> = 1...7, hostPrefix: String = "n",
        clusterId: String = "5L6g3nShT-eMCtK--X86sw"
    ) {
        self.clusterId = clusterId
        let count = simulator.number(in: nodeCounts)
        let isSeparate = count >= 2 && simulator.chance(25)
        let controllers: Int
        if isSeparate {
            controllers = count >= 4 && simulator.chance(60) ? 3 : 1
        } else if count <= 2 {
            controllers = simulator.chance(50) ? 1 : count
        } else {
            controllers = count >= 5 && simulator.chance(40) ? 5 : 3
        }
        let isDynamic = simulator.chance(50)
        let firstVoters = isDynamic && simulator.chance(50) ? simulator.number(in: 1...controllers) : controllers
        self.isDynamic = isDynamic
        let directories = ClusterPlan.directories(simulator)
        nodes = (1...count).map { id in
            let isBroker = !isSeparate || id > controllers
            return Node(
                id: Int32(id), name: "\(hostPrefix)\(id)", isController: id <= controllers, isBroker: isBroker,
                voterDirectory: isDynamic && id <= firstVoters
                    ? Uuid(high: simulator.next() >> 1, low: simulator.next()) : nil,
                directories: isBroker ? directories : ["/data"])
        }
        let brokers = isSeparate ? count - controllers : count
        replicationFactor = simulator.chance(70) ? min(3, brokers) : simulator.number(in: 1...brokers)
        minInSync =
            replicationFactor >= 2 && simulator.chance(75)
            ? (replicationFactor >= 5 && simulator.chance(50) ? 3 : 2) : 1
        usesFsync = simulator.chance(35)
        common = ClusterPlan.chosen(simulator) + ClusterPlan.transactional(simulator) + ClusterPlan.fetching(simulator)
    }

    /// Three controllers and three brokers, with the replication settings that the guarantees table assumes.
    init(_ simulator: Simulator, isDynamic: Bool, isSeparate: Bool, directories: [String]) {
        clusterId = "5L6g3nShT-eMCtK--X86sw"
        self.isDynamic = isDynamic
        nodes = (1...(isSeparate ? 6 : 3)).map { id in
            let isBroker = !isSeparate || id > 3
            return Node(
                id: Int32(id), name: "n\(id)", isController: id <= 3, isBroker: isBroker,
                voterDirectory: isDynamic && id <= 3 ? Uuid(high: simulator.next() >> 1, low: simulator.next()) : nil,
                directories: isBroker ? directories : ["/data"])
        }
        replicationFactor = 3
        minInSync = 2
        usesFsync = false
        common = ClusterPlan.chosen(simulator) + [("offsets.topic.num.partitions", "1")]
    }

    /// Some runs raise the followers' minimum fetch size. Uses a separate random stream.
    private static func fetching(_ simulator: Simulator) -> [(key: String, value: String)] {
        var random = SeededRandom(seed: simulator.seed ^ 0x6d69_6e62)
        return [("replica.fetch.min.bytes", ["1", "1", "1", "200", "5000"].randomElement(using: &random) ?? "1")]
    }

    /// Some runs expire transactional IDs quickly. Uses a separate random stream.
    private static func transactional(_ simulator: Simulator) -> [(key: String, value: String)] {
        var random = SeededRandom(seed: simulator.seed ^ 0x7478_6964)
        let isShort = Int.random(in: 0...2, using: &random) == 0
        return [
            ("transaction.remove.expired.transaction.cleanup.interval.ms", "1000"),
            ("transactional.id.expiration.ms", isShort ? "15000" : "604800000"),
        ]
    }

    /// Chooses the brokers' log directories from a separate random stream.
    private static func directories(_ simulator: Simulator) -> [String] {
        var random = SeededRandom(seed: simulator.seed ^ 0x666f_6c64)
        return Array(["/data", "/more", "/last"].prefix([1, 1, 2, 3].randomElement(using: &random) ?? 1))
    }

    private static func chosen(_ simulator: Simulator) -> [(key: String, value: String)] {
        func pick(_ values: Int...) -> String { String(values[simulator.number(in: 0...values.count - 1)]) }
        return [
            ("offsets.topic.num.partitions", pick(1, 2, 3)), ("group.initial.rebalance.delay.ms", pick(0, 500)),
            ("metadata.log.max.record.bytes.between.snapshots", pick(1500, 6000, 20_000_000)),
            ("internal.metadata.log.segment.bytes", pick(1000, 8000)),
            ("metadata.max.retention.bytes", pick(2000, 20_000)),
            ("controller.quorum.fetch.snapshot.max.bytes", pick(300, 1_000_000)),
            ("leader.imbalance.check.interval.seconds", pick(5, 20)),
        ]
    }

    /// The number of brokers that can lose data without losing acknowledged records.
    var maxLosses: Int { minInSync - 1 }

    /// A minority of the voters may lose their disks, if all controllers vote from the beginning.
    var mayWipeVoter: Bool {
        let controllers = nodes.filter(\.isController)
        return controllers.count >= 3 && (!isDynamic || controllers.allSatisfy { $0.voterDirectory != nil })
    }

    var bootstrap: [SocketAddress] { nodes.filter(\.isBroker).map { SocketAddress(host: $0.name, port: 9092) } }

    var description: String {
        let roles = nodes.map { node in
            (node.isController ? (isDynamic && node.voterDirectory == nil ? "o" : "c") : "")
                + (node.isBroker ? "b" : "")
        }
        return "cluster of \(roles.joined(separator: " ")), voters \(isDynamic ? "in the log" : "configured"), "
            + "\(replicationFactor) replicas, minimum \(minInSync), \(usesFsync ? "fsync" : "page cache"), "
            + "\(nodes.last?.directories.count ?? 1) folders"
    }

    /// Format options for a node's first disk, or nil if the node formats it at startup.
    func formatOptions(of node: Node) -> FormatOptions? {
        guard isDynamic else { return nil }
        guard node.voterDirectory != nil else { return FormatOptions(voters: .none) }
        return FormatOptions(
            voters: .controllers(
                nodes.compactMap { voter in voter.voterDirectory.map { "\(voter.id)@\(voter.name):9093:\($0)" } }))
    }

    func settings(of node: Node) -> [(key: String, value: String)] {
        var roles: [String] = []
        var listeners: [String] = []
        if node.isBroker {
            roles.append("broker")
            listeners.append("PLAINTEXT://\(node.name):9092")
        }
        if node.isController {
            roles.append("controller")
            listeners.append("CONTROLLER://\(node.name):9093")
        }
        let quorum: [(String, String)]
        if isDynamic {
            let servers = nodes.filter(\.isController).map { "\($0.name):9093" }.joined(separator: ",")
            quorum = [
                ("controller.quorum.bootstrap.servers", servers),
                ("controller.quorum.auto.join.enable", "\(node.isController)"),
            ]
        } else {
            let voters = nodes.filter(\.isController).map { "\($0.id)@\($0.name):9093" }.joined(separator: ",")
            quorum = [("controller.quorum.voters", voters)]
        }
        let standard: [(key: String, value: String)] = [
            ("node.id", "\(node.id)"), ("cluster.id", clusterId),
            ("log.dirs", node.directories.joined(separator: ",")), ("process.roles", roles.joined(separator: ",")),
            ("listeners", listeners.joined(separator: ",")),
            ("controller.listener.names", "CONTROLLER"),
            ("min.insync.replicas", "\(minInSync)"), ("log.durability", usesFsync ? "fsync" : "page-cache"),
            ("offsets.topic.replication.factor", "\(replicationFactor)"),
            ("transaction.state.log.replication.factor", "\(replicationFactor)"),
            ("transaction.state.log.min.isr", "\(minInSync)"), ("transaction.state.log.num.partitions", "2"),
            ("broker.session.timeout.ms", "3000"), ("broker.heartbeat.interval.ms", "500"),
            ("replica.lag.time.max.ms", "2000"), ("replica.fetch.backoff.ms", "200"),
            ("replica.socket.timeout.ms", "3000"), ("replica.high.watermark.checkpoint.interval.ms", "1000"),
            ("auto.create.topics.enable", "false"), ("log.retention.check.interval.ms", "1000"),
            ("log.cleaner.backoff.ms", "1000"), ("log.segment.delete.delay.ms", "1000"),
            ("group.min.session.timeout.ms", "1000"), ("group.consumer.min.session.timeout.ms", "1000"),
            ("group.consumer.session.timeout.ms", "6000"), ("group.consumer.min.heartbeat.interval.ms", "500"),
            ("group.consumer.heartbeat.interval.ms", "1500"),
        ]
        return quorum + common + standard.filter { overrides[$0.key] == nil } + overrides.sorted { $0.key < $1.key }
    }

    /// Describes a topic with this plan's replication and durability, which keeps its records.
    func topic(_ name: String, partitions: Int) -> NewTopic {
        var topic = NewTopic(name)
        topic.partitions = Int32(partitions)
        topic.replicationFactor = Int16(replicationFactor)
        topic.configs = [
            ("min.insync.replicas", "\(minInSync)"), ("durability", usesFsync ? "fsync" : "page-cache"),
            // Many segments and index entries.
            ("internal.segment.bytes", "3000"), ("index.interval.bytes", "200"),
        ]
        if !overrides.isEmpty {
            topic.configs += [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")]
        }
        return topic
    }
}
