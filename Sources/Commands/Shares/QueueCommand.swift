// `martlet queue …`: the commands for queues. The queue `jobs` is the topic and the share group `queue.jobs`.

import Basics
import Bytes
import Client
import Configuration
import Reactor
import WireProtocol

package enum QueueCommand {
    package static let spec = CommandSpec(
        name: "queue", summary: "Create queues, send messages to them, and take them out.",
        subcommands: [QueueCreation.spec, list, describe, publish, get, purge, delete])

    private static let yes = OptionSpec("-y", "--yes", "Do not ask for confirmation.")
    private static let states = """
        READY messages wait for a worker, UNACKED ones are held by one, DELAYED ones wait for their next try, and DEAD ones were given
        up and are kept as dead letters.
        """

    private static let list = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List queues with their messages.", details: states,
        options: [CommandSpec.outputOption, CommandSpec.headersOption], examples: [("martlet queue list", "list all queues")],
        run: runList)

    private static let describe = CommandSpec(
        name: "describe", summary: "Show the messages, workers and settings of a queue.", arguments: "QUEUE", details: states,
        options: [CommandSpec.outputOption], examples: [("martlet queue describe jobs", "show the queue jobs")], run: runDescribe)

    private static let publish = CommandSpec(
        name: "publish", aliases: ["send"], summary: "Send messages to a queue.", arguments: "QUEUE [FILE…]",
        details: """
            Each line of standard input is a message, and so is each file. A full queue that rejects messages is tried again for
            --timeout, by default 30s.
            """,
        options: ProduceCommand.options.filter {
            ["-K", "--input", "--lines", "--text", "-D", "-k", "-H", "--report"].contains($0.names[0])
        },
        examples: [
            ("seq 10 | martlet queue publish jobs", "send ten messages"),
            ("echo 17.50 | martlet queue publish prices -H martlet-ttl=5s", "send a message that expires"),
        ], run: runPublish)

    private static let get = CommandSpec(
        name: "get", summary: "Take messages out of a queue, and print them.", arguments: "QUEUE",
        details: "The messages are done then. martlet consume queue.NAME prints them without taking them.",
        options: [OptionSpec("-n", "--max-messages", "--count", value: "N", "Take at most N messages. Default: 1.")]
            + WorkCommand.spec.options.filter { ["-f", "-K", "-o"].contains($0.names[0]) },
        examples: [("martlet queue get jobs -n 10", "take ten messages, or as many as are ready")], run: runGet)

    private static let purge = CommandSpec(
        name: "purge", summary: "Delete all messages of a queue.", arguments: "QUEUE",
        details: "Those that workers hold go, too. Dead letters stay.", options: [yes],
        examples: [("martlet queue purge jobs -y", "empty the queue")], run: runPurge)

    private static let delete = CommandSpec(
        name: "delete", summary: "Delete queues with their messages and dead letters.", arguments: "QUEUE…",
        options: [OptionSpec("--if-exists", "Do not fail if a queue does not exist."), yes],
        examples: [("martlet queue delete jobs -y", "delete a queue without confirmation")], run: runDelete)

    /// Returns the queue that has the topic `queue.NAME`, or `NAME`.
    static func find(_ name: String, _ session: Session) throws -> TopicInfo? {
        let topics = name.hasPrefix(QueueReport.prefix) ? [name] : [QueueReport.prefix + name, name]
        return try session.value(Result { () throws(ClientError) in try QueueReport.queues(among: topics, session) }).first
    }

    private static func missing(_ name: String) -> Failure {
        Failure("there is no queue '\(name.printable)'; martlet queue create \(name.shellWord) makes it", .notFound)
    }

    private static func reports(_ queues: [TopicInfo], _ session: Session) throws -> [QueueReport] {
        try session.value(Result { () throws(ClientError) in try QueueReport.all(queues, session) })
    }

    /// The queue of the only argument.
    private static func report(_ arguments: Arguments, _ session: Session) throws -> QueueReport {
        try arguments.requireAtMost(1)
        let name = try arguments.required(0, "QUEUE")
        guard let queue = try find(name, session) else { throw missing(name) }
        return try reports([queue], session)[0]
    }

    private static let counts: [(name: String, value: @Sendable (QueueReport) -> Int64?)] = [
        ("ready", { $0.readyCount.map(Int64.init) }), ("unacked", { $0.records.map { Int64($0.acquired) } }),
        ("delayed", { $0.records.map { Int64($0.delayed) } }), ("dead", { $0.deadCount }),
    ]

    @Sendable private static func runList(_ arguments: Arguments) throws -> Int32 {
        try arguments.requireAtMost(0)
        _ = try arguments.wantsJson()
        let session = try Session(arguments)
        let rows = try reports(session.value(Result { () throws(ClientError) in try QueueReport.queues(session) }), session)
        func column(_ index: Int) -> Listing<QueueReport>.Column {
            .both(counts[index].name.uppercased(), counts[index].name) { .optional(counts[index].value($0)) }
        }
        try Listing(
            rows, .both("QUEUE", "name") { .string($0.name) }, .json("topic") { .string($0.topic) }, column(0), column(1),
            column(2), column(3)
        ).print(arguments)
        if rows.isEmpty { session.printDiagnostic("there is no queue; martlet queue create NAME makes one") }
        return 0
    }

    @Sendable private static func runDescribe(_ arguments: Arguments) throws -> Int32 {
        let session = try Session(arguments)
        let queue = try report(arguments, session)
        let (topic, link) = (queue.topic, session.link(to: queue.topic))
        let group: DescribedGroup? = try? session.admin { $0.describeShareGroup(link.value, completion: $1) }
        var entries: [ConfigEntry] = try session.admin { $0.describeConfigs(.topic(topic), completion: $1) }
        entries += (try? session.admin { $0.describeConfigs(.group(topic), completion: $1) }) ?? []
        var facts: [(String, Json)] = [("name", .string(queue.name)), ("topic", .string(topic)), ("group", .string(topic))]
        facts += counts.map { ($0.name, .optional($0.value(queue))) }
        facts += [("workers", .int(group?.members.count ?? 0)), ("active_worker", .optional(queue.records?.active))]
        let settings = QueueCreation.settings.map { setting in
            (
                name: String(setting.option.names[0].dropFirst(2)), key: setting.key,
                value: entries.first { $0.name == setting.key }?.value ?? ""
            )
        }.filter { !$0.value.isEmpty }
        let notes = ShareReport(records: queue.records.map { [$0] } ?? []).notes
        guard try !arguments.wantsJson() else {
            let values = Json.object(settings.map { ($0.key, .string($0.value)) })
            try Json.object(
                facts + [
                    ("dead_letter_topic", .optional(queue.letterTopic)), ("settings", values),
                    ("notes", .array(notes.map(Json.string))),
                ]
            ).print()
            return 0
        }
        var table = TextTable("FACT", "VALUE")
        table.rows = facts.map { [$0.0.replacing("_", with: " "), $0.1.cell] }
        table.rows += settings.map { [$0.name.replacing("-", with: " "), SettingUnit.meaning(of: $0.value, $0.key) ?? $0.value] }
        table.rows.append(["dead letters", queue.letterTopic ?? "not kept"])
        try TextTable.printText(table.text(withHeadings: false))
        for note in notes { session.printDiagnostic(note) }
        return 0
    }

    @Sendable private static func runPublish(_ arguments: Arguments) throws -> Int32 {
        let (name, session) = (try arguments.required(0, "QUEUE"), try Session(arguments))
        guard let topic = try find(name, session)?.name else { throw missing(name) }
        let entries: [ConfigEntry] = try session.admin { $0.describeConfigs(.topic(topic), completion: $1) }
        let queue = QueueConfiguration(Dictionary(entries.map { ($0.name, $0.value ?? "") }) { first, _ in first })
        // A batch is stored whole or not at all, so small ones fill a queue up to its limit.
        let most = min(queue.recordsMax.map { $0 / 1000 } ?? .max, queue.bytesMax.map { $0 / 100_000 } ?? .max)
        return try ProduceJob(arguments, queue: (topic, queue.rejects ? max(1, most) : .max)).run()
    }

    @Sendable private static func runGet(_ arguments: Arguments) throws -> Int32 {
        let (wanted, session) = (try arguments.int("-n", in: 1...Int.max) ?? 1, try Session(arguments))
        let queue = try report(arguments, session)
        let count = min(wanted, queue.readyCount ?? wanted)
        guard count > 0 else {
            session.printDiagnostic("queue \(queue.name) has no message ready")
            return 0
        }
        return try WorkJob(arguments, queue: (queue.topic, count)).run()
    }

    @Sendable private static func runPurge(_ arguments: Arguments) throws -> Int32 {
        let session = try Session(arguments)
        let queue = try report(arguments, session)
        let count = queue.records.map { "\($0.waiting + $0.available + $0.acquired + $0.delayed)" } ?? "all"
        try arguments.confirm("Delete \(count) messages of queue \(queue.name)?")
        let all = [(TopicPartition(queue.topic, 0), Offset(-1))]
        let outcomes: [FoundOffset] = try session.admin { $0.deleteRecords(all, completion: $1) }
        if let error = outcomes.first?.error { throw Failure(error) }
        session.printDiagnostic("deleted \(count) messages of queue \(queue.name)")
        return 0
    }

    @Sendable private static func runDelete(_ arguments: Arguments) throws -> Int32 {
        _ = try arguments.required(0, "QUEUE")
        try arguments.confirm(
            "Delete \(arguments.positional.joined(separator: ", ").printable) with all messages and dead letters?")
        let session = try Session(arguments)
        for name in arguments.positional {
            guard let topic = try find(name, session)?.name else {
                if arguments.has("--if-exists") { continue }
                throw missing(name)
            }
            // A topic for dead letters with another name may be that of other groups, too.
            let letters = try session.values(of: DeadLetterTopic.nameKey, for: [.group(topic)])[topic]
            let topics = [topic] + (letters == QueueCreation.letterTopic(of: topic) ? [QueueCreation.letterTopic(of: topic)] : [])
            let outcomes: [Admin.Outcome] = try session.admin { $0.deleteTopics(topics, completion: $1) }
            if let error = outcomes.first(where: { $0.name == topic })?.error { throw Failure(error) }
            let link = session.link(to: topic)
            // The group stays while it has members. It has no records any more.
            try? session.admin { $0.deleteGroup(link.value, completion: $1) }
            session.printDiagnostic("deleted queue \(QueueReport.name(ofTopic: topic))")
        }
        return 0
    }
}
