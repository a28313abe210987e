// `martlet topic restore`: makes a topic that goes on behind the records which the bucket has of a deleted or lost one. Nothing is copied.

import AdminClient
import Basics
import Bytes
import Client
import CommandKit
import Configuration
import Log

struct TopicRestore {
    static let dryRunOption = OptionSpec("--dry-run", "Only say what would come back, and what would not.")
    static let replicasOption = OptionSpec(
        "--replication-factor", "-r", value: "R", "Replicas of each partition. Default: as before, at most the number of brokers.")

    static let spec = CommandSpec(
        name: "restore", summary: "Bring a deleted or lost topic back from the bucket.", arguments: "[TOPIC]",
        details: """
            Without a topic it lists what the bucket has. Records keep their offsets, and stay in the bucket until somebody reads them. A deleted
            topic can be restored for martlet.remote.purge.delay.ms, a day by default. Needs the right ALTER_CONFIGS on the cluster.
            """,
        options: [
            OptionSpec("--id", value: "ID", "Which of several topics with this name. Default: the last one."),
            OptionSpec("--as", value: "NAME", "Give the topic another name."), replicasOption, dryRunOption, CommandSpec.yesOption,
            CommandSpec.outputOption, CommandSpec.headersOption,
        ],
        examples: [
            ("martlet topic restore", "list the topics in the bucket"),
            ("martlet topic restore orders", "take back the deletion of a topic"),
            ("martlet topic restore orders --as old-orders", "restore it beside a new topic of its name"),
        ], run: run)

    static let losses = [
        "records that were not uploaded yet, by default those of the last hour at most; new records get their offsets",
        "the rest of transactions that were under way at the last upload; aborted records stay hidden",
        "what producers have sent last: a batch that one of them repeats is stored again",
    ]
    /// The leaders of the former topic may have had epochs without an upload.
    private static let epochMargin: Int32 = 1000

    let topic: SavedTopic
    let records: SavedRecords
    var name: String

    init(_ topic: SavedTopic, _ saved: SavedCluster) throws {
        (self.topic, name, records) = (topic, topic.name, try topic.id.map(saved.records) ?? SavedRecords())
    }

    var summary: String {
        let newest = records.newest == .none ? "" : ", the newest of \(TimeExpression.text(records.newest))"
        return
            "\(name.printable): \(counted(Int(topic.partitionCount), "partition")), \(counted(Int(records.count), "record"))\(newest)"
    }

    @Sendable private static func run(_ arguments: Arguments) throws {
        try arguments.requireAtMost(1)
        let saved = SavedCluster(session: try Session(arguments, usualTimeout: .seconds(60)))
        let (all, used) = (try saved.topics(), try saved.session.objectIds())
        guard let name = arguments.positional.first else { return try list(all, used, arguments) }
        let named = all.filter { $0.name == name && (arguments.value("--id") ?? "\($0.id ?? .zero)") == "\($0.id ?? .zero)" }
        guard let topic = named.last(where: { used[$0.id ?? .zero] == nil }) else {
            guard let owner = named.last?.id.flatMap({ used[$0] }) else {
                throw Failure(
                    "the bucket has no topic \(name.printable) of this cluster; martlet topic restore lists what it has", .notFound)
            }
            throw Failure(
                "the records of \(name.printable) in the bucket belong to the topic \(owner), which exists: nothing is to restore")
        }
        var restore = try TopicRestore(topic, saved)
        restore.name = arguments.value("--as") ?? name
        guard !(try saved.session.topicNames().contains(restore.name)) else {
            throw Failure("a topic \(restore.name.printable) exists; restore under another name with --as NAME")
        }
        let lost = losses + ["the offsets of its groups: set them with martlet group reset"]
        try TextTable.printText("Comes back:\n  \(restore.summary)\nDoes not come back:\n" + lost.map { "  \($0)\n" }.joined())
        guard !arguments.has("--dry-run") else { return }
        try arguments.confirm("Restore \(restore.name.printable)?")
        try restore.create(arguments, saved.session)
        try restore.awaitLeaders(saved.session)
        saved.session.printDiagnostic("restored \(restore.name)")
    }

    private static func list(_ topics: [SavedTopic], _ used: [Uuid: String], _ arguments: Arguments) throws {
        try Listing(
            topics, .both("TOPIC", "topic") { .string($0.name) }, .both("ID", "id") { .string("\($0.id ?? .zero)") },
            .both("PARTITIONS", "partitions") { .int($0.partitionCount) },
            .both("STATE", "state") { .string(used[$0.id ?? .zero] != nil ? "in use" : $0.deleted == nil ? "unknown" : "deleted") },
            .time("DELETED", "deleted") { used[$0.id ?? .zero] == nil ? $0.deleted : nil }
        ).print(arguments)
    }

    func create(_ arguments: Arguments, _ session: Session) throws {
        // A stopped broker counts, so that maintenance does not permanently lower the replication factor.
        let brokers: [NodeInfo] = try session.admin { $0.describeNodes(completion: $1) }
        let cordoned: [NodeId] = session.call(within: session.timeout) { $0.cordoned(brokers.alive, completion: $1) }
        let replicas =
            try arguments.int("--replication-factor", in: 1...Int(Int16.max))
            ?? max(1, min(topic.replicaCount, brokers.count - cordoned.count))
        var new = NewTopic(name)
        (new.partitions, new.replicationFactor) = (topic.partitionCount, Int16(clamping: replicas))
        new.configs = topic.settings.map { ($0.name, $0.value) }
        if let id = topic.id {
            let epoch = Int64(records.lastEpoch.rawValue) + Int64(TopicRestore.epochMargin)
            new.configs += [(TieringConfiguration.idKey, "\(id)"), (TieringConfiguration.epochKey, "\(epoch)")]
        }
        let outcomes: [Admin.Outcome] = try session.admin { [new] in $0.createTopics([new], completion: $1) }
        if let error = outcomes.first?.error { throw Failure(error) }
        if replicas < topic.replicaCount {
            session.printDiagnostic(
                "\(name) has \(counted(replicas, "replica")), and had \(topic.replicaCount); martlet cluster reassign adds more")
        }
    }

    /// A leader begins when it has listed its objects.
    func awaitLeaders(_ session: Session) throws {
        let starts = (0..<topic.partitionCount).map { (TopicPartition(name, $0), OffsetSpec.start) }
        let found: [FoundOffset] = try session.admin {
            $0.listOffsets(starts, readsCommitted: false, waitsForUnknown: true, completion: $1)
        }
        guard let error = found.lazy.compactMap(\.error).first else { return }
        throw Failure("\(name) is created, and not all of its partitions have a leader yet: \(error); see martlet cluster health")
    }
}

extension Session {
    func topicNames() throws -> [String] { try admin { $0.listTopics(completion: $1) }.map(\.name) }

    /// The topics that have objects, by the id of those.
    func objectIds() throws -> [Uuid: String] {
        let topics: [TopicInfo] = try admin { $0.listTopics(completion: $1) }
        let keys = [TieringConfiguration.enableKey, TieringConfiguration.idKey]
        let settings: [String: [ConfigEntry]] = try admin { $0.configs(topics.map { .topic($0.name) }, keys: keys, completion: $1) }
        var found: [Uuid: String] = [:]
        for topic in topics {
            let values = Dictionary((settings[topic.name] ?? []).map { ($0.name, $0.value ?? "") }) { $1 }
            if let id = TieringConfiguration.id(values, topic.id) { found[id] = topic.name }
        }
        return found
    }
}
