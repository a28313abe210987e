// `martlet queue create`: creates a queue's topic, configures its share group, and optionally creates a dead-letter
// topic.

import AdminClient
import Basics
import ClientCore
import CommandKit
import Configuration
import KafkaProtocol

struct QueueCreation {
    /// The options that map to a topic or group setting.
    static let settings: [(option: OptionSpec, key: String)] = [
        (
            OptionSpec(
                "--tries", value: "N", help: "Deliveries of a message before it is given up, 2 to 10. Default: 5."),
            "share.delivery.count.limit"
        ),
        (
            OptionSpec(
                "--delays", value: "TIME,…", help: "Delays after its failures; the last counts for all further ones."),
            "martlet.share.retry.delays"
        ),
        (
            OptionSpec("--ttl", value: "TIME", help: "Give up messages that no worker has taken at this age."),
            QueueConfiguration.ttlKey
        ),
        (
            OptionSpec("--max-records", "--max-length", value: "N", help: "Messages that may wait for a worker."),
            QueueConfiguration.recordsKey
        ),
        (
            OptionSpec("--max-bytes", value: "SIZE", help: "Bytes that may wait for a worker, such as 1GiB."),
            QueueConfiguration.bytesKey
        ),
        (
            OptionSpec(
                "--overflow", value: "MODE", choices: ["drop-oldest", "reject"],
                help: "At a limit: drop-oldest (default), or reject, so that senders try again."),
            QueueConfiguration.overflowKey
        ),
        (
            OptionSpec("--prefetch", value: "N", help: "Messages that one worker may hold at once."),
            "martlet.share.member.max.records"
        ),
        (
            OptionSpec("--single-active", "One worker gets all messages; the next takes over when it goes."),
            QueueConfiguration.singleActiveKey
        ),
        (
            OptionSpec("--keep", value: "TIME", help: "How long done messages stay for other readers. Default: 1m."),
            QueueConfiguration.keepKey
        ),
    ]

    static let spec = CommandSpec(
        name: "create", summary: "Create queues.", arguments: "QUEUE…",
        details: """
            The queue jobs is the topic queue.jobs and the share group queue.jobs: Kafka's clients use these names, and martlet topic set
            and martlet group set change its settings. Messages stay until a worker has done them.
            """,
        options: settings.map(\.option) + [
            OptionSpec("--dead-letters", "Keep messages that are given up, in the topic dlq.queue.NAME."),
            OptionSpec(
                "--replication-factor", "-r", value: "R",
                help: "Number of replicas. Default: default.replication.factor if it is set, otherwise up to 3."),
            OptionSpec(
                "-c", "--config", value: "KEY=VALUE",
                help: "Another setting of the topic or the group. May be repeated."),
            OptionSpec("--if-not-exists", "Do not fail if a queue exists."),
        ],
        examples: [
            (
                "martlet queue create jobs --tries 5 --delays 10s,1m --dead-letters",
                "try jobs five times, then keep them aside"
            ),
            ("martlet queue create prices --ttl 5s --max-records 1000", "keep the newest thousand, for five seconds"),
        ], run: { try QueueCreation($0).run() })

    static func deadLetterTopic(of topic: String) -> String { "dlq." + topic }

    private let arguments: Arguments
    private let session: Session
    private let replicas: Int16
    private var topicSettings = [QueueConfiguration.queueKey: "true"]
    private var groupSettings: [String: String] = [:]

    init(_ arguments: Arguments) throws {
        _ = try arguments.required(0, name: "QUEUE")
        self.arguments = arguments
        replicas = try arguments.replicationFactor() ?? -1
        var pairs = QueueCreation.settings.compactMap { option, key in
            arguments.value(option.names[0]).map { "\(key)=\(option.value == nil ? "true" : $0)" }
        }
        pairs += arguments.all("-c")
        for text in pairs {
            let isGroupSetting = KeyTable.group[String(text.prefix { $0 != "=" })] != nil
            let pair = try (isGroupSetting ? SettingsCommand.group : SettingsCommand.topic).pair(text)
            if isGroupSetting { groupSettings[pair.name] = pair.value } else { topicSettings[pair.name] = pair.value }
        }
        session = try Session(arguments)
    }

    func run() throws {
        let listed: [ListedGroup]? = try? session.admin { $0.listGroups(completion: $1) }
        let groups = Set((listed ?? []).map(\.id))
        let topics = arguments.positional.map { $0.hasPrefix(QueueReport.prefix) ? $0 : QueueReport.prefix + $0 }
        let first = session.coordinator(of: topics[0])
        defer { first.close() }
        for (name, topic) in zip(arguments.positional, topics) {
            if try QueueReport.queues(among: [topic], client: session).isEmpty {
                try create(topic, coordinator: coordinator(of: topic, beside: first), hasGroup: groups.contains(topic))
                session.printDiagnostic(
                    "created queue \(QueueReport.name(ofTopic: topic)); its topic and its share group are \(topic)")
            } else if arguments.has("--if-not-exists") {
                session.printDiagnostic("queue \(name.printable) exists; nothing was changed")
            } else {
                throw Failure(
                    "queue '\(name.printable)' exists already; martlet queue describe \(name.shellQuoted) shows it")
            }
        }
    }

    /// Creates a coordinator client that shares the connections of `other`, so all queues use one connection per
    /// coordinator.
    private func coordinator(of group: String, beside other: Confined<CoordinatorClient>) -> Confined<CoordinatorClient>
    {
        session.call { _, done in
            done(Confined(CoordinatorClient(beside: other.value, key: group), to: other.confinement))
        }
    }

    /// Validates everything the broker could reject before creating anything.
    private func create(_ topic: String, coordinator: Confined<CoordinatorClient>, hasGroup: Bool) throws {
        var settings = groupSettings
        let deadLetterTopicName = QueueCreation.deadLetterTopic(of: topic)
        if arguments.has("--dead-letters") {
            settings.merge([
                DeadLetterTopic.nameKey: deadLetterTopicName, "errors.deadletterqueue.copy.record.enable": "true",
            ]) { explicit, _ in explicit
            }
        }
        let changes = settings.sorted { $0.key < $1.key }.map { ConfigChange($0.key, operation: .set, value: $0.value) }
        if hasGroup { try requireUnusedGroup(topic, coordinator: coordinator) }
        if !changes.isEmpty {
            try session.admin { $0.alterConfigs(.group(topic), changes: changes, validateOnly: true, completion: $1) }
        }
        if settings[DeadLetterTopic.nameKey] == deadLetterTopicName {
            try createTopic(topic, settings: topicSettings, validateOnly: true)
            let deadLetterSettings = [
                DeadLetterTopic.enabledKey: "true", "retention.ms": "-1", "max.message.bytes": "18874368",
            ]
            try createTopic(deadLetterTopicName, settings: deadLetterSettings, mayExist: true)
        }
        try createTopic(topic, settings: topicSettings)
        if !changes.isEmpty { try session.admin { $0.alterConfigs(.group(topic), changes: changes, completion: $1) } }
        // Initialize the offset so the group is listed before its first consumer joins. The queue also works if this
        // fails.
        let start = [(TopicPartition(topic, 0), Offset.zero)]
        let _: [OffsetOutcome]? = try? session.admin {
            $0.alterShareOffsets(coordinator.value, offsets: start, completion: $1)
        }
    }

    /// Throws if the group name is in use. A share group without offsets, as left by a deleted queue, can be reused.
    private func requireUnusedGroup(_ group: String, coordinator: Confined<CoordinatorClient>) throws {
        guard let found: DescribedGroup = try? session.admin({ $0.describeGroup(coordinator.value, completion: $1) }),
            found.state != "Dead"
        else { return }
        if found.type == "share",
            let offsets: [ShareOffset] = try? session.admin({ $0.shareOffsets(coordinator.value, completion: $1) }),
            offsets.isEmpty
        {
            return
        }
        throw Failure(
            "a group '\(group.printable)' exists already, and is not that of a queue; delete it, or choose another name"
        )
    }

    private func createTopic(
        _ name: String, settings: [String: String], validateOnly: Bool = false, mayExist: Bool = false
    )
        throws
    {
        var topic = NewTopic(name)
        topic.partitions = 1
        topic.replicationFactor = replicas
        topic.configs = settings.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        let outcomes: [Admin.Outcome] = try session.admin { [topic] in
            $0.createTopics([topic], validateOnly: validateOnly, completion: $1)
        }
        guard let error = outcomes.first?.error else { return }
        guard case .refused(.topicAlreadyExists, _) = error else { throw Failure(error) }
        if !mayExist {
            throw Failure(
                "a topic '\(name.printable)' exists already, and is no queue; delete it, or choose another name")
        }
    }
}
