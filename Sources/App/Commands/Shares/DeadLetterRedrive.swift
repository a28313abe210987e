// `martlet dlq redrive`: republishes dead letters to their source topics.

import Basics
import Bytes
import ClientCore
import CommandKit
import KafkaProtocol
import Reactor
import Records

enum DeadLetterRedrive {
    static let spec = CommandSpec(
        name: "redrive", summary: "Bring dead letters back to their topics.", arguments: "TOPIC",
        details: """
            Prints what would be brought back; --execute does it. Each record gets its key, value and headers back, and its partition.
            A dead letter comes back once: the next run continues behind it. It stays in the topic until martlet dlq purge --redriven.

            Without errors.deadletterqueue.copy.record.enable of the group, a dead letter only names its record, which is then read
            from its topic.
            """,
        options: [
            DeadLetterCommand.groupOption, OptionSpec("--execute", "Bring the records back."),
            OptionSpec("--dry-run", "Only print what would be done. This is the default."),
            OptionSpec("-n", "--max-messages", value: "N", help: "Stop after N dead letters of each partition."),
            OptionSpec(
                "--at", value: "[PARTITION:]OFFSET", help: "Only this dead letter, as martlet dlq peek names it."),
            OptionSpec("--to", value: "TOPIC", help: "Write all records to this topic instead."),
            OptionSpec("--skip-missing", "Skip dead letters whose record is in no topic any more."),
            CommandSpec.outputOption, CommandSpec.headersOption,
        ],
        examples: [
            ("martlet dlq redrive dlq.jobs", "print how many records would go where"),
            ("martlet dlq redrive dlq.jobs --execute", "bring them back"),
            ("martlet dlq redrive dlq.jobs --at 0:21 --execute", "bring one of them back"),
        ],
        run: run)

    @Sendable private static func run(_ arguments: Arguments) throws {
        _ = try arguments.wantsJson()
        let count = try arguments.int("-n", in: 1...Int.max)
        let session = try Session(arguments)
        let topic = try DeadLetterCommand.topic(arguments, session: session)
        let isExecuted = arguments.shouldExecute
        var redriveRun = RedriveRun(topic, client: session)
        redriveRun.target = arguments.value("--to")
        redriveRun.skipsMissing = arguments.has("--skip-missing")
        redriveRun.maxCount = count ?? .max
        do {
            if let position = arguments.value("--at") {
                guard count == nil else { throw UsageError(description: "--at and -n cannot be combined") }
                let deadLetter = try deadLetter(at: position, topic: topic, session: session)
                guard try redriveRun.redrive(deadLetter, execute: isExecuted) || redriveRun.skipped > 0 else {
                    return session.printDiagnostic("\(deadLetter.name) was brought back before; nothing was written")
                }
            } else {
                _ = try redriveRun.run(execute: isExecuted)
            }
        } catch let problem as RedriveRun.Problem {
            throw Failure(problem)
        }
        try Listing(
            redriveRun.redrivenCounts.sorted(by: <), .table("FROM") { _ in topic.name },
            .both("TO", key: "topic") { .string($0.key) }, .both("RECORDS", key: "records") { .int($0.value) }
        ).print(arguments) { .object([("from", .string(topic.name)), ("executed", .bool(isExecuted)), ("to", $0)]) }
        if redriveRun.skipped > 0 {
            session.printDiagnostic("skipped \(redriveRun.skipped) dead letters whose record is gone")
        }
        if redriveRun.redrivenCounts.isEmpty {
            session.printDiagnostic("there are no dead letters to bring back in \(topic.name)")
        } else if !isExecuted {
            session.printDiagnostic("nothing was brought back; --execute does it")
        }
    }

    /// Returns the dead letter at a position such as `0:21`, or `21` for a single-partition topic.
    private static func deadLetter(at position: String, topic: DeadLetterTopic, session: Session) throws -> DeadLetter {
        let parts = position.split(separator: ":", omittingEmptySubsequences: false)
        let defaultPartition: Int32? = topic.partitions.count == 1 ? 0 : nil
        guard parts.count <= 2, let offset = Int64(parts[parts.count - 1]), offset >= 0,
            let number = parts.count == 2 ? parts.first.flatMap({ Int32($0) }) : defaultPartition
        else {
            throw UsageError(
                description: "--at \(position): expected PARTITION:OFFSET, as martlet dlq peek names a dead letter")
        }
        let partition = TopicPartition(topic.name, number)
        guard topic.partitions.contains(where: { $0.partition == partition }),
            let found = try session.record(at: Offset(offset), of: partition)
        else { throw Failure("there is no record at offset \(offset) of \(partition)", code: .notFound) }
        return DeadLetter(found.record, in: partition)
    }
}

extension Failure {
    fileprivate init(_ problem: RedriveRun.Problem) {
        switch problem {
        case .unknownSource(let deadLetter):
            self.init("\(deadLetter.name) does not say where it came from; --to TOPIC names a topic for it")
        case .missingTopic(let deadLetter, let topic):
            self.init(
                "\(deadLetter.name) goes to topic '\(topic.printable)', which does not exist; --to TOPIC names another",
                code: .notFound)
        case .tooManyMarks(let deadLetter):
            self.init(
                "\(deadLetter.name): too many others came back one by one; martlet dlq redrive brings the rest back")
        case .missingRecord(let deadLetter):
            self.init(
                "\(deadLetter.name) has only the name of its record, which is gone; --skip-missing skips it",
                code: .notFound)
        }
    }
}
