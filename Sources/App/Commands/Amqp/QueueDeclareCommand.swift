// `martlet queue declare`: creates a queue with AMQP `queue.declare` semantics.

import AdminClient
import Basics
import Bytes
import ClientCore
import CommandKit
import Configuration
import KafkaProtocol

enum QueueDeclareCommand {
    static let types = ["classic", "quorum", "stream"]

    private static let options = [
        OptionSpec(
            "--type", value: "TYPE", choices: types,
            help: "classic, quorum or stream. Default: that of the virtual host."),
        CommandSpec.argumentOption, OptionSpec("--auto-delete", "Delete it when its last consumer has gone."),
        OptionSpec("--transient", "Declare it as not durable, for clients that do so."), CommandSpec.virtualHostOption,
    ]

    static let spec = CommandSpec(
        name: "declare", summary: "Create queues with the arguments of AMQP, unless they are there.",
        arguments: "QUEUE…",
        details: """
            A client that declares the queue, too, must name the same type and arguments; so must this command if the queue exists. With
            an option from --tries on it is martlet queue create, which does not go together with the options before.
            """,
        options: options + QueueCreation.spec.options,
        examples: [
            ("martlet queue declare jobs --type quorum --arg x-delivery-limit=5", "declare a quorum queue"),
            (
                "martlet queue declare -p shop 'late orders' --arg x-message-ttl=60000",
                "declare one whose messages expire"
            ),
        ], run: run)

    @Sendable private static func run(_ arguments: Arguments) throws {
        _ = try arguments.required(0, name: "QUEUE")
        let amqpOption = options.map { $0.names[0] }.first(where: arguments.has)
        let areValidTopicNames = arguments.positional.allSatisfy { TopicName.validationError(for: $0) == nil }
        let createOption = QueueCreation.spec.options.map { $0.names[0] }.first {
            arguments.has($0) && ($0 != "--if-not-exists" || amqpOption == nil && areValidTopicNames)
        }
        if let amqpOption, let createOption {
            throw UsageError(
                description:
                    "\(createOption) does not go with \(amqpOption); use --arg, such as --arg x-max-length=1000")
        }
        guard createOption == nil else {
            return try QueueCreation(arguments).run()
        }
        var table = try arguments.amqpArguments()
        if let type = try arguments.choices("--type", of: types).last {
            table = table.filter { $0.0 != "x-queue-type" } + [("x-queue-type", .string(type))]
        }
        let fields: [(String, Json)] = [
            ("durable", .bool(!arguments.has("--transient"))), ("auto_delete", .bool(arguments.has("--auto-delete"))),
            ("arguments", .object(table)),
        ]
        let session = try Session(arguments)
        for (key, _) in table where !key.hasPrefix("x-") {
            session.printDiagnostic("the argument \(key.printable) has no effect; did you mean x-\(key.printable)?")
        }
        for name in arguments.positional {
            do {
                try session.send(.put, path: ["queues", arguments.virtualHost, name], fields: fields)
            } catch let failure as Failure where failure.code == .unauthorized && amqpOption == nil {
                // A plain queue can be created with only topic and group permissions.
                return try QueueCreation(arguments).run()
            }
            session.printDiagnostic("declared queue \(name.printable)")
        }
    }
}
