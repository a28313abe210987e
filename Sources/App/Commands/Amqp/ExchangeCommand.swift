// `martlet exchange …`: manages AMQP exchanges and publishes to them.

import AdminClient
import Basics
import Bytes
import ClientCore
package import CommandKit
import RecordCommands

package enum ExchangeCommand {
    package static let spec = CommandSpec(
        name: "exchange", summary: "Route messages to queues, as clients of AMQP do.",
        subcommands: [
            list, describe, declare, BindingDestinationKind.exchange.bind, BindingDestinationKind.exchange.unbind,
            publish, delete,
        ])

    /// The default exchange's name in management API paths.
    static let defaultName = "amq.default"

    static func pathName(_ name: String) -> String { name.isEmpty ? defaultName : name }

    private static let list = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List exchanges.", options: CommandSpec.virtualHostListOptions,
        examples: [("martlet exchange list", "list those of all virtual hosts")]
    ) { arguments in
        try arguments.printList(
            ["exchanges"] + arguments.virtualHostFilter,
            .both(
                "EXCHANGE", key: "name", value: { .string($0.text(of: "name")) },
                cell: { pathName($0.text(of: "name")) }), .field("type"),
            .field("vhost"), .field("durable"), .field("auto_delete"), .field("internal"), .field("policy"),
            .field("arguments"))
    }

    private static let describe = CommandSpec(
        name: "describe", summary: "Show an exchange with its bindings.", arguments: "EXCHANGE",
        options: [CommandSpec.virtualHostOption, CommandSpec.outputOption],
        examples: [("martlet exchange describe orders", "show where its messages go")]
    ) { arguments in
        let path = ["exchanges", arguments.virtualHost, pathName(try arguments.only("EXCHANGE"))]
        let isJson = try arguments.wantsJson()
        let session = try Session(arguments)
        let attributes = try session.fetch(path).namedValues.map { ($0.name, $0.value) }
        let outgoing = try session.fetch(path + ["bindings", "source"]).items
        let incoming = try session.fetch(path + ["bindings", "destination"]).items
        let bindings = outgoing + incoming.filter { $0.text(of: "source") != path[2] }
        guard !isJson else {
            return try Json.object(attributes + [("bindings", .array(bindings))]).print()
        }
        var table = TextTable("FACT", "VALUE")
        table.rows = attributes.map { [$0.0.replacing("_", with: " "), $0.1.nonEmptyCell] }
        try TextTable.printText(table.text(withHeadings: false) + BindingDestinationKind.table(of: bindings))
        if outgoing.isEmpty {
            session.printDiagnostic("nothing is bound to it; martlet queue bind QUEUE EXCHANGE [KEY] binds a queue")
        }
    }

    private static let declare = CommandSpec(
        name: "declare", aliases: ["create"], summary: "Create exchanges, unless they are there.",
        arguments: "EXCHANGE…", details: "An exchange that exists with another type or other arguments is an error.",
        options: [
            OptionSpec(
                "--type", value: "TYPE", choices: ["direct", "fanout", "topic", "headers", "x-consistent-hash"],
                help: "direct (default), fanout, topic, headers or x-consistent-hash."),
            CommandSpec.argumentOption, OptionSpec("--internal", "Only other exchanges may send to it."),
            OptionSpec("--auto-delete", "Delete it when its last binding has gone."),
            OptionSpec("--transient", "Declare it as not durable, for clients that do so."),
            CommandSpec.virtualHostOption,
        ],
        examples: [
            ("martlet exchange declare orders --type topic", "route by patterns of keys"),
            (
                "martlet exchange declare mails --arg alternate-exchange=lost",
                "send what has no queue to another exchange"
            ),
        ]
    ) { arguments in
        _ = try arguments.required(0, name: "EXCHANGE")
        let fields: [(String, Json)] = [
            ("type", .string(arguments.value("--type") ?? "direct")), ("durable", .bool(!arguments.has("--transient"))),
            ("auto_delete", .bool(arguments.has("--auto-delete"))), ("internal", .bool(arguments.has("--internal"))),
            ("arguments", .object(try arguments.amqpArguments())),
        ]
        let session = try Session(arguments)
        for name in arguments.positional {
            try session.send(.put, path: ["exchanges", arguments.virtualHost, name], fields: fields)
            session.printDiagnostic("declared exchange \(name.printable)")
        }
    }

    private static let publish = CommandSpec(
        name: "publish", aliases: ["send"], summary: "Send messages to an exchange.", arguments: "EXCHANGE [FILE…]",
        details: """
            Each line of standard input is a message, and so is each file. The key is the routing key. Messages are persistent, and each
            waits until the one before is stored. The exit code is 1 if one has reached no queue.
            """,
        options: ProduceCommand.options.filter {
            ["-K", "--input", "--lines", "--text", "-D", "-k", "-H"].contains($0.names[0])
        }
            + [MessageSender.propertyOption, CommandSpec.virtualHostOption],
        examples: [
            ("echo 17 | martlet exchange publish orders -k eu.paid", "send a message with a routing key"),
            (
                "martlet exchange publish orders order.json --set content_type=application/json",
                "send a file with a property"
            ),
        ]
    ) { arguments in
        let name = pathName(try arguments.required(0, name: "EXCHANGE"))
        let sender = try MessageSender(arguments, session: Session(arguments), exchange: name)
        // Fail on an unknown exchange before consuming any input.
        _ = try sender.session.fetch(["exchanges", arguments.virtualHost, name])
        try sender.run()
    }

    private static let delete = CommandSpec(
        name: "delete", summary: "Delete exchanges with their bindings.", arguments: "EXCHANGE…",
        options: [
            OptionSpec("--if-exists", "Do not fail if an exchange does not exist."),
            OptionSpec("--if-unused", "Fail if something is bound to it."), CommandSpec.virtualHostOption,
            CommandSpec.yesOption,
        ],
        examples: [("martlet exchange delete orders -y", "delete an exchange without confirmation")]
    ) { arguments in
        _ = try arguments.required(0, name: "EXCHANGE")
        try arguments.confirm(
            "Delete \(arguments.positional.joined(separator: ", ").printable)\(arguments.virtualHostSuffix) with all bindings?"
        )
        let session = try Session(arguments)
        for name in arguments.positional {
            let path = ["exchanges", arguments.virtualHost, pathName(name)]
            if arguments.has("--if-exists"), try session.find(path) == nil { continue }
            try session.send(.delete, path: path, query: [("if-unused", "\(arguments.has("--if-unused"))")])
            session.printDiagnostic("deleted exchange \(name.printable)")
        }
    }
}
