// `martlet queue declare`: creates queues with AMQP `queue.declare` semantics. The command opens no AMQP or HTTP
// connection; it tunnels RabbitMQ-style management API requests through the Kafka connection.
//
// It runs `martlet queue create` (`QueueCreation`, which creates a topic and a share group with Kafka admin requests)
// instead if one of that command's options is given, or if the user may not use the management API and gave no AMQP
// option. Combining the two option sets is a usage error. `--if-not-exists` is the exception: it is ignored if there is
// an AMQP option or a name is not a valid topic name, since declaring is already idempotent.

import AdminClient
import Basics
import Bytes
import ClientCore
import CommandKit
import Configuration
import KafkaProtocol

enum QueueDeclareCommand {
    static let types = ["classic", "quorum", "stream"]

    private static let amqpOptions = [
        OptionSpec(
            "--type", value: "TYPE", choices: types,
            help: "classic, quorum or stream. Default: the virtual host's default queue type."),
        CommandSpec.argumentOption,
        OptionSpec("--auto-delete", "Delete the queue when its last consumer unsubscribes."),
        OptionSpec("--transient", "Declare the queue as non-durable, to match clients that do."),
        CommandSpec.virtualHostOption,
    ]

    static let spec = CommandSpec(
        name: "declare", summary: "Create AMQP queues if they do not exist.",
        arguments: "QUEUE…",
        details: """
            Redeclaring a queue, from a client or with this command, requires the same type and arguments.

            There are two groups of options:
              AMQP         --type, --arg, --auto-delete, --transient, --vhost
              share-group  --max-attempts and the other options of martlet queue create
            With a share-group option, this command runs martlet queue create. AMQP options and share-group
            options cannot be combined.
            """,
        options: amqpOptions + QueueCreation.spec.options,
        examples: [
            ("martlet queue declare jobs --type quorum --arg x-delivery-limit=5", "declare a quorum queue"),
            (
                "martlet queue declare -p shop 'late orders' --arg x-message-ttl=60000",
                "declare a queue with a message TTL"
            ),
        ], run: run)

    @Sendable private static func run(_ arguments: Arguments) throws {
        _ = try arguments.required(0, name: "QUEUE")
        let amqpOption = amqpOptions.map { $0.names[0] }.first(where: arguments.has)
        let areValidTopicNames = arguments.positional.allSatisfy { TopicName.validationError(for: $0) == nil }
        let createOption = QueueCreation.spec.options.map { $0.names[0] }.first {
            arguments.has($0) && ($0 != "--if-not-exists" || amqpOption == nil && areValidTopicNames)
        }
        if let amqpOption, let createOption {
            throw UsageError(
                description:
                    "\(createOption) cannot be combined with \(amqpOption); use --arg, such as --arg x-max-length=1000")
        }
        guard createOption == nil else {
            return try QueueCreation(arguments).run()
        }
        var queueArguments = try arguments.amqpArguments()
        if let type = try arguments.choices("--type", of: types).last {
            queueArguments = queueArguments.filter { $0.0 != "x-queue-type" } + [("x-queue-type", .string(type))]
        }
        let fields: [(String, Json)] = [
            ("durable", .bool(!arguments.has("--transient"))), ("auto_delete", .bool(arguments.has("--auto-delete"))),
            ("arguments", .object(queueArguments)),
        ]
        let session = try Session(arguments)
        for (key, _) in queueArguments where !key.hasPrefix("x-") {
            session.printDiagnostic("the argument \(key.printable) has no effect; did you mean x-\(key.printable)?")
        }
        for name in arguments.positional {
            do {
                try session.sendManagementRequest(.put, path: ["queues", arguments.virtualHost, name], fields: fields)
            } catch let failure as Failure where failure.code == .unauthorized && amqpOption == nil {
                // The management API needs a cluster permission, while `queue create` needs only topic and group
                // permissions.
                return try QueueCreation(arguments).run()
            }
            session.printDiagnostic("declared queue \(name.printable)")
        }
    }
}
