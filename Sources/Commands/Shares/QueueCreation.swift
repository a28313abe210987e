// `martlet queue create`: makes the topic of a queue, the settings of its group, and a topic for its dead letters.

import AdminClient
import Basics
import Client
import CommandKit
import Configuration
import WireProtocol

struct QueueCreation {
    /// The options that stand for a key of the topic or the group.
    static let settings: [(option: OptionSpec, key: String)] = [
        (
            OptionSpec("--tries", value: "N", "Deliveries of a message before it is given up, 2 to 10. Default: 5."),
            "share.delivery.count.limit"
        ),
        (
            OptionSpec("--delays", value: "TIME,…", "Delays after its failures; the last counts for all further ones."),
            "martlet.share.retry.delays"
        ),
        (OptionSpec("--ttl", value: "TIME", "Give up messages that no worker has taken at this age."), QueueConfiguration.ttlKey),
        (
            OptionSpec("--max-records", "--max-length", value: "N", "Messages that may wait for a worker."),
            QueueConfiguration.recordsKey
        ),
        (OptionSpec("--max-bytes", value: "SIZE", "Bytes that may wait for a worker, such as 1GiB."), QueueConfiguration.bytesKey),
        (
            OptionSpec(
                "--overflow", value: "MODE", choices: ["drop-oldest", "reject"],
                "At a limit: drop-oldest (default), or reject, so that senders try again."),
            QueueConfiguration.overflowKey
        ),
        (OptionSpec("--prefetch", value: "N", "Messages that one worker may hold at once."), "martlet.share.member.max.records"),
        (
            OptionSpec("--single-active", "One worker gets all messages; the next takes over when it goes."),
            QueueConfiguration.singleActiveKey
        ),
        (
            OptionSpec("--keep", value: "TIME", "How long done messages stay for other readers. Default: 1m."),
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
                "Number of replicas. Default: default.replication.factor if it is set, otherwise up to 3."),
            OptionSpec("-c", "--config", value: "KEY=VALUE", "Another setting of the topic or the group. May be repeated."),
            OptionSpec("--if-not-exists", "Do not fail if a queue exists."),
        ],
        examples: [
            ("martlet queue create jobs --tries 5 --delays 10s,1m --dead-letters", "try jobs five times, then keep them aside"),
            ("martlet queue create prices --ttl 5s --max-records 1000", "keep the newest thousand, for five seconds"),
        ], run: { try QueueCreation($0).run() })

    static func letterTopic(of topic: String) -> String { "dlq." + topic }

    private let arguments: Arguments
    private let session: Session
    private let replicas: Int16
    private var topicSettings = [QueueConfiguration.queueKey: "true"]
    private var groupSettings: [String: String] = [:]

    init(_ arguments: Arguments) throws {
        _ = try arguments.required(0, "QUEUE")
        self.arguments = arguments
        replicas = try arguments.replicationFactor() ?? -1
        var pairs = QueueCreation.settings.compactMap { option, key in
            arguments.value(option.names[0]).map { "\(key)=\(option.value == nil ? "true" : $0)" }
        }
        pairs += arguments.all("-c")
        for text in pairs {
            let isOfGroup = KeyTable.group[String(text.prefix { $0 != "=" })] != nil
            let pair = try (isOfGroup ? SettingsOwner.group : SettingsOwner.topic).pair(text)
            if isOfGroup { groupSettings[pair.name] = pair.value } else { topicSettings[pair.name] = pair.value }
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
            if try QueueReport.queues(among: [topic], session).isEmpty {
                try create(topic, coordinator(of: topic, beside: first), hasGroup: groups.contains(topic))
                session.printDiagnostic(
                    "created queue \(QueueReport.name(ofTopic: topic)); its topic and its share group are \(topic)")
            } else if arguments.has("--if-not-exists") {
                session.printDiagnostic("queue \(name.printable) exists; nothing was changed")
            } else {
                throw Failure("queue '\(name.printable)' exists already; martlet queue describe \(name.shellWord) shows it")
            }
        }
    }

    /// One connection to each coordinator serves all queues.
    private func coordinator(of group: String, beside other: Confined<CoordinatorClient>) -> Confined<CoordinatorClient> {
        session.call { _, done in done(Confined(CoordinatorClient(beside: other.value, key: group), to: other.confinement)) }
    }

    /// Whatever can be refused is checked before anything is made.
    private func create(_ topic: String, _ coordinator: Confined<CoordinatorClient>, hasGroup: Bool) throws {
        var settings = groupSettings
        let letters = QueueCreation.letterTopic(of: topic)
        if arguments.has("--dead-letters") {
            settings.merge([DeadLetterTopic.nameKey: letters, "errors.deadletterqueue.copy.record.enable": "true"]) { own, _ in own
            }
        }
        let changes = settings.sorted { $0.key < $1.key }.map { ConfigChange($0.key, .set, $0.value) }
        if hasGroup { try checkIsFree(topic, coordinator) }
        if !changes.isEmpty {
            try session.admin { $0.alterConfigs(.group(topic), changes, validateOnly: true, completion: $1) }
        }
        if settings[DeadLetterTopic.nameKey] == letters {
            try createTopic(topic, topicSettings, validateOnly: true)
            let kept = [DeadLetterTopic.enabledKey: "true", "retention.ms": "-1", "max.message.bytes": "18874368"]
            try createTopic(letters, kept, mayExist: true)
        }
        try createTopic(topic, topicSettings)
        if !changes.isEmpty { try session.admin { $0.alterConfigs(.group(topic), changes, completion: $1) } }
        // So the group is listed before its first worker comes. The queue works without it.
        let start = [(TopicPartition(topic, 0), Offset.zero)]
        let _: [OffsetOutcome]? = try? session.admin { $0.alterShareOffsets(coordinator.value, start, completion: $1) }
    }

    /// The share group of a deleted queue has no offsets, and is free.
    private func checkIsFree(_ group: String, _ coordinator: Confined<CoordinatorClient>) throws {
        guard let found: DescribedGroup = try? session.admin({ $0.describeGroup(coordinator.value, completion: $1) }),
            found.state != "Dead"
        else { return }
        if found.type == "share",
            let offsets: [ShareOffset] = try? session.admin({ $0.shareOffsets(coordinator.value, completion: $1) }),
            offsets.isEmpty
        {
            return
        }
        throw Failure("a group '\(group.printable)' exists already, and is not that of a queue; delete it, or choose another name")
    }

    private func createTopic(_ name: String, _ settings: [String: String], validateOnly: Bool = false, mayExist: Bool = false)
        throws
    {
        var topic = NewTopic(name)
        (topic.partitions, topic.replicationFactor) = (1, replicas)
        topic.configs = settings.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        let outcomes: [Admin.Outcome] = try session.admin { [topic] in
            $0.createTopics([topic], validateOnly: validateOnly, completion: $1)
        }
        guard let error = outcomes.first?.error else { return }
        guard case .refused(.topicAlreadyExists, _) = error else { throw Failure(error) }
        if !mayExist {
            throw Failure("a topic '\(name.printable)' exists already, and is no queue; delete it, or choose another name")
        }
    }
}
