// `martlet transaction …`: lists and describes transactions, finds hanging ones (open in a partition, but unknown to
// the coordinator), and aborts them. Aborting by transactional ID fences the producer. Aborting by partition writes an
// abort marker to that partition only, without checking that the transaction is hanging.

import AdminClient
import Basics
import Bytes
import ClientCore
package import CommandKit
import Environment
import Reactor
import Records

package enum TransactionCommand {
    package static let spec = CommandSpec(
        name: "transaction", aliases: ["transactions", "txn"],
        summary: "List and describe transactions, and abort hanging ones.",
        subcommands: [list, describe, findHanging, abort])

    private static let states = [
        "empty", "ongoing", "prepare-commit", "prepare-abort", "complete-commit", "complete-abort",
    ]

    // MARK: List

    private static let list = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List the transactional ids with their states.",
        options: [
            OptionSpec("--state", value: "STATE", choices: states, help: "Only ids in this state. May be repeated."),
            OptionSpec(
                "--older-than", value: "TIME",
                help: "Only transactions that started at least this long ago, such as 10m."),
            CommandSpec.outputOption, CommandSpec.headersOption,
        ],
        examples: [
            ("martlet transaction list", "print all transactional ids"),
            ("martlet transaction list --state ongoing --older-than 5m", "list long-running transactions"),
        ], run: runList)

    /// Converts a command-line state name to Kafka's, such as `prepare-commit` to `PrepareCommit`.
    private static func stateName(_ text: String) -> String {
        text.split(separator: "-").map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
    }

    @Sendable private static func runList(_ arguments: Arguments) throws {
        let states = try arguments.choices("--state", of: states).map(stateName)
        let age = try arguments.duration("--older-than")
        let found: [ListedTransactionalId] = try Session(arguments).admin {
            $0.listTransactions(states: states, minAge: age, completion: $1)
        }
        try Listing(
            found,
            .both("ID", key: "transactionalId") { .string($0.transactionalId) },
            .both("PRODUCER", key: "producerId") { .int($0.producerId) },
            .both("STATE", key: "state") { .string($0.state) },
            .both("COORDINATOR", key: "coordinator") { .int($0.coordinator.rawValue) }
        ).print(arguments)
    }

    // MARK: Describe

    private static let describe = CommandSpec(
        name: "describe",
        summary: "Print the state of transactional ids, and the partitions of their open transactions.",
        arguments: "ID…", options: [CommandSpec.outputOption],
        examples: [("martlet transaction describe payments-1", "show a producer's open transaction")], run: runDescribe)

    @Sendable private static func runDescribe(_ arguments: Arguments) throws {
        _ = try arguments.required(0, name: "ID")
        let session = try Session(arguments)
        let found = try arguments.positional.map { try session.transaction($0) }
        if try arguments.wantsJson() {
            try Json.array(found.map { .fields(fields(of: $0)) }).print()
            return
        }
        for entry in found {
            var table = TextTable("", "")
            table.rows = [
                ["id", entry.transactionalId.printable], ["producer", "\(entry.producerId), epoch \(entry.epoch)"],
                ["state", entry.state], ["timeout", TimeExpression.text(entry.timeout)],
                ["began", entry.start.map(TimeExpression.text) ?? "-"],
                [
                    "partitions",
                    entry.partitions.isEmpty ? "-" : entry.partitions.map { "\($0)" }.joined(separator: " "),
                ],
            ]
            try TextTable.printText(table.text(withHeadings: false))
        }
    }

    private static func fields(of entry: DescribedTransaction) -> [(String, Json)] {
        [
            ("transactionalId", .string(entry.transactionalId)), ("producerId", .int(entry.producerId)),
            ("epoch", .int(entry.epoch)), ("state", .string(entry.state)),
            ("timeoutMs", .int(entry.timeout.wholeMilliseconds)),
            ("startMs", entry.start.map { .int($0.milliseconds) } ?? .null),
            ("partitions", .array(entry.partitions.map { .string("\($0)") })),
        ]
    }

    // MARK: Hanging transactions

    private static let ageOption = OptionSpec(
        "--older-than", value: "TIME",
        help: "Only transactions idle for at least this long. Default: 15m, the maximum transaction timeout.")

    private static let findHanging = CommandSpec(
        name: "find-hanging",
        summary: "Find open transactions that no coordinator will complete.",
        details: """
            An open transaction blocks read_committed consumers. A coordinator completes every transaction it
            tracks, at the latest when it times out. This command lists transactions that no coordinator
            tracks, for example because a broker lost records. Abort them with
            `martlet transaction abort --partition`. Mirrored topics are skipped, because their transactions
            belong to the source cluster.
            """,
        options: [
            OptionSpec("--topic", value: "TOPIC", help: "Only the partitions of this topic. May be repeated."),
            ageOption, CommandSpec.outputOption, CommandSpec.headersOption,
        ],
        examples: [("martlet transaction find-hanging", "search the whole cluster")], run: runFindHanging)

    @Sendable private static func runFindHanging(_ arguments: Arguments) throws {
        let session = try Session(arguments)
        let age = try arguments.duration("--older-than") ?? .seconds(900)
        let found = try session.hangingTransactions(in: arguments.all("--topic"), age: age)
        try Listing(
            found,
            .both("PARTITION", key: "partition") { .string("\($0.partition)") },
            .both("PRODUCER", key: "producerId") { .int($0.producerId) },
            .both("EPOCH", key: "epoch") { .int($0.epoch) },
            .both("START", key: "startOffset") { .int($0.start.rawValue) },
            .json("lastTimestampMs") { .int($0.lastTimestamp.milliseconds) },
            .table("LAST RECORD") { TimeExpression.text($0.lastTimestamp) }
        ).print(arguments)
        if found.isEmpty, try !arguments.wantsJson() { session.printDiagnostic("no hanging transactions found") }
    }

    // MARK: Abort

    private static let abort = CommandSpec(
        name: "abort", summary: "Abort a producer's open transaction, or a hanging transaction in a partition.",
        arguments: "[ID]",
        details: """
            With an ID, the coordinator aborts the transaction in all its partitions and fences the producer,
            which must then be restarted. Use --partition for transactions reported by `find-hanging`, which no
            coordinator tracks.

            An ID that starts with \(CommitProducer.idPrefix) belongs to an AMQP or JMS commit, which a broker runs
            for its client. It cannot be aborted by ID, and ends by itself: if that broker fails, the
            coordinator aborts it after broker.session.timeout.ms.
            """,
        options: [
            OptionSpec("--partition", value: "TOPIC:N", help: "The partition with the hanging transaction."),
            OptionSpec(
                "--start", "--start-offset", value: "OFFSET",
                help: "The transaction's first offset, as shown by find-hanging."),
        ] + CommandSpec.immediateOptions,
        examples: [
            ("martlet transaction abort payments-1", "abort a producer's open transaction"),
            ("martlet transaction abort --partition orders:3 --start 1042", "abort a hanging transaction"),
        ], run: runAbort)

    private static let commitAdvice = """
        A commit ends by itself, and is aborted after broker.session.timeout.ms if its broker has failed. If it stays \
        open, run `martlet cluster health`, and restore the brokers that its queues and __transaction_state need
        """

    @Sendable private static func runAbort(_ arguments: Arguments) throws {
        try arguments.requireAtMost(1)
        guard let text = arguments.value("--partition") else {
            let id = try arguments.required(0, name: "ID")
            guard !id.hasPrefix(CommitProducer.idPrefix) else {
                throw Failure(
                    """
                    cannot abort \(id.printable): a broker uses this ID for the commits of its AMQP and JMS clients. \
                    \(commitAdvice)
                    """)
            }
            let session = try Session(arguments)
            // Check that the ID exists first, because fencing an unknown ID would create it.
            let known = try session.transaction(id)
            guard known.state == "Ongoing" else {
                return session.printDiagnostic("\(id.printable) has no open transaction; its state is \(known.state)")
            }
            try arguments.stopIfDryRun("abort the transaction of \(id) and fence its producer")
            let coordinator = session.coordinator(of: id, kind: .transactions)
            try session.admin { $0.fenceProducer(coordinator.value, completion: $1) }
            session.printDiagnostic("aborted the transaction of \(id.printable) and fenced its producer")
            return
        }
        guard arguments.positional.isEmpty else {
            throw UsageError(description: "expected either an ID or --partition")
        }
        guard let colon = text.lastIndex(where: { ":-".contains($0) }),
            let number = Int32(text[text.index(after: colon)...])
        else {
            throw UsageError(description: "--partition \(text): expected a topic and a partition, such as orders:3")
        }
        let partition = TopicPartition(String(text[..<colon]), number)
        guard let start = try arguments.int("--start", in: 0...Int.max) else {
            throw UsageError(description: "--start is missing: `martlet transaction find-hanging` prints it")
        }
        let session = try Session(arguments)
        let open = try session.openTransactions(in: [partition])
        guard let found = open.first(where: { $0.start.rawValue == Int64(start) }) else {
            throw Failure("no open transaction starts at offset \(start) in \(partition)", code: .notFound)
        }
        if CommitProducer.matches(found.producerId) {
            session.printDiagnostic(
                """
                warning: this transaction belongs to an AMQP or JMS commit. Aborting it in one queue loses its \
                messages there if the commit succeeds. \(commitAdvice)
                """)
        }
        try arguments.stopIfDryRun("abort the transaction of producer \(found.producerId) in \(partition)")
        try session.admin { $0.abort(found, completion: $1) }
        session.printDiagnostic("aborted the transaction in \(partition)")
    }
}

extension Session {
    fileprivate func transaction(_ id: String) throws -> DescribedTransaction {
        let coordinator = coordinator(of: id, kind: .transactions)
        return try admin { $0.describeTransaction(coordinator.value, completion: $1) }
    }

    fileprivate func openTransactions(in partitions: [TopicPartition]) throws -> [OpenTransaction] {
        let topics = Set(partitions.map(\.topic)).sorted()
        let _: [TopicInfo] = try admin { $0.describeTopics(topics, completion: $1) }
        return try admin { $0.openTransactions(in: partitions, completion: $1) }
    }

    /// Returns the open transactions whose last record is older than `age` and that their coordinator no longer tracks.
    fileprivate func hangingTransactions(in topics: [String], age: Duration) throws -> [OpenTransaction] {
        let found: [TopicInfo] = try admin {
            topics.isEmpty ? $0.listTopics(completion: $1) : $0.describeTopics(topics, completion: $1)
        }
        let partitions = found.flatMap(\.topicPartitions)
        let limit = SystemClock().wallClock.milliseconds - age.wholeMilliseconds
        let stale = try openTransactions(in: partitions).filter { $0.lastTimestamp.milliseconds <= limit }
        guard !stale.isEmpty else { return [] }
        let known: [ListedTransactionalId] = try admin { $0.listTransactions(completion: $1) }
        var trackedPartitions: [Int64: Set<TopicPartition>] = [:]
        for producerId in Set(stale.map(\.producerId)) {
            guard let id = known.first(where: { $0.producerId == producerId })?.transactionalId else { continue }
            trackedPartitions[producerId] = Set(try transaction(id).partitions)
        }
        let untracked = stale.filter { !(trackedPartitions[$0.producerId]?.contains($0.partition) ?? false) }
        let mirrors = mirrorNames(ofTopics: Set(untracked.map(\.partition.topic)).sorted())
        return untracked.filter { mirrors[$0.partition.topic] == nil }
    }
}
