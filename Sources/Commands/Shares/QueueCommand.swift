// `martlet queue …`: the commands for queues. The queue `jobs` is the topic and the share group `queue.jobs`. What has no such
// log goes through the management API (`FoundQueue`).

import AdminClient
import Basics
import Bytes
import Client
package import CommandKit
import Configuration
import Reactor
import RecordCommands
import WireProtocol

package enum QueueCommand {
    package static let spec = CommandSpec(
        name: "queue", summary: "Create queues, send messages to them, and take them out.",
        subcommands: [
            QueueCreation.spec, QueueDeclaring.spec, list, describe, BindingEnd.queue.bind, BindingEnd.queue.unbind, publish, get,
            QueueTransfer.move, purge, delete,
        ])

    /// What `describe` shows of the object of the management API.
    private static let declaredFacts = [
        "vhost", "type", "consumers", "durable", "auto_delete", "exclusive", "arguments", "policy", "operator_policy",
        "effective_policy_definition",
    ]
    private static let states = """
        READY messages wait for a worker, UNACKED ones are held by one, DELAYED ones wait for their next try, and DEAD ones were given
        up and are kept as dead letters. Consumers, types, temporary queues and streams need DESCRIBE_CONFIGS on the cluster.
        """

    private static let list = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List queues with their messages.", details: states,
        options: CommandSpec.hostListOptions, examples: [("martlet queue list", "list the queues of all virtual hosts")],
        run: runList)

    private static let describe = CommandSpec(
        name: "describe", summary: "Show the messages, workers, settings and bindings of a queue.", arguments: "QUEUE",
        details: states,
        options: [CommandSpec.hostOption, CommandSpec.outputOption],
        examples: [("martlet queue describe jobs", "show the queue jobs")], run: runDescribe)

    private static let publish = CommandSpec(
        name: "publish", aliases: ["send"], summary: "Send messages to a queue.", arguments: "QUEUE [FILE…]",
        details: """
            Each line of standard input is a message, and so is each file. A full queue that rejects messages is tried again for
            --timeout, by default 30s. With --set, and to a temporary queue, each message waits until the one before is stored.
            """,
        options: ProduceCommand.options.filter {
            ["-K", "--input", "--lines", "--text", "-D", "-k", "-H", "--delay", "--deliver-at", "--report"].contains($0.names[0])
        } + [MessageSender.propertyOption, CommandSpec.hostOption],
        examples: [
            ("seq 10 | martlet queue publish jobs", "send ten messages"),
            ("echo 17.50 | martlet queue publish prices -H martlet-ttl=5s", "send a message that expires"),
        ], run: runPublish)

    private static let get = CommandSpec(
        name: "get", summary: "Take messages out of a queue, and print them.", arguments: "QUEUE",
        details: """
            The messages are done then. With --requeue they stay at their places, as they were; -o json
            has their properties of AMQP then. martlet consume queue.NAME prints them without taking them.
            """,
        options: [
            OptionSpec("-n", "--max-messages", "--count", value: "N", "Take at most N messages. Default: 1."),
            OptionSpec("--requeue", "Put the messages back."), CommandSpec.hostOption,
        ]
            + WorkCommand.spec.options.filter { ["-f", "-K", "-o"].contains($0.names[0]) },
        examples: [
            ("martlet queue get jobs -n 10", "take ten messages, or as many as are ready"),
            ("martlet queue get jobs --requeue -o json", "look at the next message"),
        ], run: runGet)

    private static let purge = CommandSpec(
        name: "purge", summary: "Delete all messages of a queue.", arguments: "QUEUE",
        details: "Those that workers hold stay in a queue of AMQP, and go, too, in one of martlet queue create. Dead letters stay.",
        options: [CommandSpec.hostOption, CommandSpec.yesOption],
        examples: [("martlet queue purge jobs -y", "empty the queue")], run: runPurge)

    private static let delete = CommandSpec(
        name: "delete", summary: "Delete queues with their messages and dead letters.", arguments: "QUEUE…",
        options: [
            OptionSpec("--if-exists", "Do not fail if a queue does not exist."), CommandSpec.hostOption, CommandSpec.yesOption,
        ],
        examples: [("martlet queue delete jobs -y", "delete a queue without confirmation")], run: runDelete)

    /// The queue of the only argument, with its report.
    private static func queue(_ arguments: Arguments, _ session: Session, isExact: Bool = false) throws -> FoundQueue {
        var queue = try FoundQueue.require(arguments.only("QUEUE"), arguments, session, isExact: isExact)
        try queue.fetchReport(session)
        return queue
    }

    @Sendable private static func runList(_ arguments: Arguments) throws {
        _ = try arguments.wantsJson()
        let session = try Session(arguments)
        let rows = try FoundQueue.all(arguments, session)
        typealias Column = Listing<FoundQueue>.Column
        var columns: [Column] = [.both("QUEUE", "name") { .string($0.name) }, .json("topic") { .optional($0.topic) }]
        columns += ["ready", "unacked", "delayed", "dead"].map { name in
            .both(name.uppercased(), name) { .optional($0.counts.first { $0.name == name }?.value) }
        }
        columns += ["consumers", "type"].map { name in .both(name.uppercased(), name) { Json($0.definition?[name] ?? .null) } }
        try Listing(rows, columns: columns + [.both("VHOST", "vhost") { .optional($0.host) }]).print(arguments)
        if rows.isEmpty { session.printDiagnostic("there is no queue; martlet queue create NAME makes one") }
    }

    @Sendable private static func runDescribe(_ arguments: Arguments) throws {
        let session = try Session(arguments)
        var queue = try queue(arguments, session)
        try queue.fetchDefinition(session)
        var facts: [(String, Json)] = [
            ("name", .string(queue.name)), ("topic", .optional(queue.topic)), ("group", .optional(queue.log?.name)),
        ]
        facts += queue.counts.map { ($0.name, .optional($0.value)) }
        var entries: [ConfigEntry] = []
        if let topic = queue.log?.name {
            let coordinator = session.coordinator(of: topic)
            let group: DescribedGroup? = try? session.admin { $0.describeShareGroup(coordinator.value, completion: $1) }
            entries = try session.admin { $0.describeConfigs(.topic(topic), completion: $1) }
            entries += (try? session.admin { $0.describeConfigs(.group(topic), completion: $1) }) ?? []
            facts += [("workers", .int(group?.members.count ?? 0)), ("active_worker", .optional(queue.report?.records?.active))]
        }
        facts += declaredFacts.compactMap { name in queue.definition?[name].map { (name, Json($0)) } }
        let bindings =
            queue.definition == nil ? [] : try session.fetch(queue.path + ["bindings"]).items.filter { $0["source"]?.text != "" }
        let settings = QueueCreation.settings.map { setting in
            (
                name: String(setting.option.names[0].dropFirst(2)), key: setting.key,
                value: entries.first { $0.name == setting.key }?.value ?? ""
            )
        }.filter { !$0.value.isEmpty }
        let notes = ShareReport(records: queue.report?.records.map { [$0] } ?? []).notes
        guard try !arguments.wantsJson() else {
            let values = Json.object(settings.map { ($0.key, .string($0.value)) })
            facts += [("dead_letter_topic", .optional(queue.report?.letterTopic)), ("settings", values)]
            try Json.object(facts + [("bindings", .array(bindings.map(Json.init))), ("notes", .array(notes.map(Json.string)))])
                .print()
            return
        }
        var table = TextTable("FACT", "VALUE")
        table.rows = facts.map { [$0.0.replacing("_", with: " "), $0.1.cell] }
        table.rows += settings.map { [$0.name.replacing("-", with: " "), SettingUnit.meaning(of: $0.value, $0.key) ?? $0.value] }
        let exchange =
            queue.definition?["arguments"]?["x-dead-letter-exchange"]
            ?? queue.definition?["effective_policy_definition"]?["dead-letter-exchange"]
        let routed = exchange?.text.map { "to the exchange \(ExchangeCommand.pathName($0))" }
        table.rows.append(["dead letters", queue.report?.letterTopic ?? routed ?? "not kept"])
        try TextTable.printText(table.text(withHeadings: false) + BindingEnd.table(of: bindings))
        for note in notes { session.printDiagnostic(note) }
    }

    @Sendable private static func runPublish(_ arguments: Arguments) throws {
        let (name, session) = (try arguments.required(0, "QUEUE"), try Session(arguments))
        var found = try FoundQueue.require(name, arguments, session)
        guard let topic = found.topic, !arguments.has("--set") else {
            if let option = ["-k", "-K", "--delay", "--deliver-at", "--report"].first(where: arguments.has) {
                throw UsageError(description: "\(option) works neither with --set nor for a temporary queue")
            }
            try found.fetchDefinition(session)
            guard found.host == arguments.virtualHost else {
                throw UsageError(description: "--set needs -p and the queue's own name")
            }
            return try MessageSender(arguments, session, queue: found.name).run()
        }
        let entries: [ConfigEntry] = try session.admin { $0.describeConfigs(.topic(topic), completion: $1) }
        let queue = QueueConfiguration(Dictionary(entries.map { ($0.name, $0.value ?? "") }) { first, _ in first })
        // A batch is stored whole or not at all, so small ones fill a queue up to its limit.
        let most = min(queue.recordsMax.map { $0 / 1000 } ?? .max, queue.bytesMax.map { $0 / 100_000 } ?? .max)
        try ProduceJob(arguments, queue: (topic, queue.rejects ? max(1, most) : .max)).run()
    }

    @Sendable private static func runGet(_ arguments: Arguments) throws {
        let (wanted, session) = (try arguments.int("-n", in: 1...Int.max) ?? 1, try Session(arguments))
        var queue = try queue(arguments, session, isExact: true)
        guard !queue.isStream else {
            throw Failure("a stream keeps its messages; martlet consume \(queue.topic ?? "") --offset start -e prints them")
        }
        guard let report = queue.report, !arguments.has("--requeue") else {
            try queue.fetchDefinition(session)
            return try QueueTransfer.get(wanted, of: queue, arguments, session)
        }
        let count = min(wanted, report.readyCount ?? wanted)
        guard count > 0 else { return session.printDiagnostic("queue \(queue.name.printable) has no message ready") }
        try WorkJob(arguments, queue: (report.topic, count)).run()
    }

    @Sendable private static func runPurge(_ arguments: Arguments) throws {
        let session = try Session(arguments)
        var queue = try queue(arguments, session, isExact: true)
        try queue.fetchDefinition(session)
        guard !queue.isStream else {
            throw Failure("a stream keeps its messages; martlet topic delete-records \(queue.topic ?? "") deletes some")
        }
        let held = queue.report?.records.map { "\($0.waiting + $0.available + $0.acquired + $0.delayed)" }
        let keepsHeld = if case .bool(true) = queue.definition?["declared_by_amqp"] { true } else { false }
        let count = (keepsHeld ? queue.definition?["messages_ready"]?.text : held) ?? "all"
        let extent = keepsHeld ? "" : ", also those that workers hold"
        try arguments.confirm("Delete \(count) messages of queue \(queue.name.printable)\(arguments.inHost)\(extent)?")
        if !keepsHeld, let topic = queue.log?.name {
            let all = [(TopicPartition(topic, 0), Offset(-1))]
            let outcomes: [FoundOffset] = try session.admin { $0.deleteRecords(all, completion: $1) }
            if let error = outcomes.first?.error { throw Failure(error) }
        } else {
            try session.send(.delete, queue.path + ["contents"])
        }
        session.printDiagnostic("deleted \(count) messages of queue \(queue.name.printable)")
    }

    @Sendable private static func runDelete(_ arguments: Arguments) throws {
        _ = try arguments.required(0, "QUEUE")
        try arguments.confirm(
            "Delete \(arguments.positional.joined(separator: ", ").printable)\(arguments.inHost) with all messages and dead letters?"
        )
        let session = try Session(arguments)
        for name in arguments.positional {
            let find = arguments.has("--if-exists") ? FoundQueue.find : { try FoundQueue.require($0, $1, $2, isExact: $3) }
            guard let queue = try find(name, arguments, session, true) else { continue }
            if let topic = queue.log?.name { try deleteLog(topic, session) } else { try session.send(.delete, queue.path) }
            session.printDiagnostic("deleted queue \(queue.name.printable)")
        }
    }

    private static func deleteLog(_ topic: String, _ session: Session) throws {
        // A topic for dead letters with another name may be that of other groups, too.
        let letters = try session.values(of: DeadLetterTopic.nameKey, for: [.group(topic)])[topic]
        let topics = [topic] + (letters == QueueCreation.letterTopic(of: topic) ? [QueueCreation.letterTopic(of: topic)] : [])
        let outcomes: [Admin.Outcome] = try session.admin { $0.deleteTopics(topics, completion: $1) }
        if let error = outcomes.first(where: { $0.name == topic })?.error { throw Failure(error) }
        let coordinator = session.coordinator(of: topic)
        // The group stays while it has members. It has no records any more.
        try? session.admin { $0.deleteGroup(coordinator.value, completion: $1) }
    }
}
