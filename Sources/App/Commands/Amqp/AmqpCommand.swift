// `martlet amqp`, the counterpart of rabbitmqctl for everything except queues and exchanges. This file defines the
// virtual host, policy and export subcommands.

import AdminClient
import Basics
import Bytes
import ClientCore
package import CommandKit

package enum AmqpCommand {
    package static let spec = CommandSpec(
        name: "amqp", summary: "Manage virtual hosts, users, policies and connections of AMQP.",
        subcommands: [
            CommandSpec(
                name: "vhost", summary: "Add, list and delete virtual hosts.",
                subcommands: [addVirtualHost, listVirtualHosts, deleteVirtualHost]),
            AmqpAccess.users, AmqpAccess.permissions,
            CommandSpec(
                name: "policy", summary: "Set limits for many queues at once.",
                subcommands: [setPolicy, listPolicies, deletePolicy]),
            AmqpClients.connections, AmqpClients.channels, AmqpClients.consumers, AmqpClients.close,
            DefinitionImport.spec, export,
        ])

    // MARK: Virtual hosts

    private static let addVirtualHost = CommandSpec(
        name: "add", aliases: ["create"], summary: "Add a virtual host, or change it.", arguments: "NAME",
        options: [
            OptionSpec("--description", value: "TEXT", help: "What it is for."),
            OptionSpec("--tags", value: "TAG,…", help: "Its tags."),
            OptionSpec(
                "--default-queue-type", value: "TYPE", choices: QueueDeclareCommand.types,
                help: "The type of queues whose clients name none. Default: classic."),
        ],
        examples: [("martlet amqp vhost add shop", "add the virtual host shop")]
    ) { arguments in
        let name = try arguments.only("NAME")
        let session = try Session(arguments)
        let existing = try session.find(["vhosts", name])
        let fields = [
            ("description", "--description"), ("tags", "--tags"), ("default_queue_type", "--default-queue-type"),
        ]
        let body = fields.map { key, option in
            (key, arguments.value(option).map(Json.string) ?? existing?[key] ?? .null)
        }
        try session.send(.put, path: ["vhosts", name], fields: body)
    }

    private static let listVirtualHosts = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List the virtual hosts.", options: CommandSpec.listOptions,
        examples: [("martlet amqp vhost list", "print them with their messages")]
    ) { arguments in
        try arguments.printList(
            ["vhosts"], .field("name"), .field("messages_ready", heading: "READY"),
            .field("messages_unacknowledged", heading: "UNACKED"),
            .field("default_queue_type", heading: "QUEUE-TYPE"), .field("tags"), .field("description"))
    }

    private static let deleteVirtualHost = CommandSpec(
        name: "delete", summary: "Delete a virtual host with its queues, messages and all else.", arguments: "NAME",
        options: [CommandSpec.yesOption],
        examples: [("martlet amqp vhost delete shop -y", "delete it without confirmation")]
    ) { arguments in
        let name = try arguments.only("NAME")
        try arguments.confirm("Delete the virtual host \(name.printable) with all its queues and messages?")
        try Session(arguments).send(.delete, path: ["vhosts", name])
    }

    // MARK: Policies

    private static let operatorOption = OptionSpec(
        "--operator", "Operator policies: limits that hold above those of policies.")

    private static func policies(_ arguments: Arguments) -> String {
        arguments.has("--operator") ? "operator-policies" : "policies"
    }

    private static let setPolicy = CommandSpec(
        name: "set", summary: "Set a policy.", arguments: "NAME PATTERN DEFINITION",
        details: """
            The definition, an object of JSON, holds for all queues and exchanges whose names match the regular expression, as in
            rabbitmqctl set_policy. Of several policies that match, only that with the highest priority counts.
            """,
        options: [
            CommandSpec.virtualHostOption, OptionSpec("--priority", value: "N", help: "Its priority. Default: 0."),
            OptionSpec(
                "--apply-to", value: "KIND",
                choices: ["all", "queues", "classic_queues", "quorum_queues", "streams", "exchanges"],
                help: "What it is for: queues, classic_queues, quorum_queues, streams, exchanges, or all (default)."),
            operatorOption,
        ],
        examples: [
            (
                #"martlet amqp policy set short '^jobs' '{"max-length": 1000}'"#,
                "keep the newest thousand in each such queue"
            ),
            (#"martlet amqp policy set week '' '{"max-age": "7D"}' --apply-to streams"#, "let all streams keep a week"),
        ]
    ) { arguments in
        try arguments.requireAtMost(3)
        let name = try arguments.required(0, name: "NAME")
        let pattern = try arguments.required(1, name: "PATTERN")
        let text = try arguments.required(2, name: "DEFINITION")
        guard let definition = try? JsonReader.read(ByteSlice(text.utf8)), case .members = definition else {
            throw UsageError(
                description: #"DEFINITION is no JSON; expected an object in quotes, such as '{"max-length": 1000}'"#)
        }
        let target = arguments.value("--apply-to") ?? (arguments.has("--operator") ? "queues" : "all")
        let fields: [(String, Json)] = [
            ("pattern", .string(pattern)), ("apply-to", .string(target)), ("definition", definition),
            ("priority", .int(try arguments.int("--priority", in: -1_000_000...1_000_000) ?? 0)),
        ]
        try Session(arguments).send(.put, path: [policies(arguments), arguments.virtualHost, name], fields: fields)
    }

    private static let listPolicies = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List the policies.",
        options: CommandSpec.virtualHostListOptions + [operatorOption],
        examples: [("martlet amqp policy list", "print them for all virtual hosts")]
    ) { arguments in
        try arguments.printList(
            [policies(arguments)] + arguments.virtualHostFilter, .field("vhost"), .field("name"), .field("pattern"),
            .field("apply-to"), .field("priority"), .field("definition"))
    }

    private static let deletePolicy = CommandSpec(
        name: "delete", summary: "Delete a policy.", arguments: "NAME",
        options: [CommandSpec.virtualHostOption, operatorOption],
        examples: [("martlet amqp policy delete short", "delete the policy short of /")]
    ) { arguments in
        let name = try arguments.only("NAME")
        try Session(arguments).send(.delete, path: [policies(arguments), arguments.virtualHost, name])
    }

    // MARK: Definitions export

    private static let export = CommandSpec(
        name: "export", summary: "Print all definitions, as rabbitmqctl export_definitions does.",
        details: """
            Each object has a line. Messages, temporary queues and the users of martlet user are not among them. The hashes of
            passwords are there for who has ALTER_CONFIGS on the cluster: keep the file secret.
            """,
        options: [
            OptionSpec("-p", "--vhost", value: "NAME", help: "Only this virtual host, without users and rights.")
        ],
        examples: [
            (
                "martlet amqp export > definitions.json",
                "save virtual hosts, users, rights, policies, exchanges and queues"
            )
        ]
    ) { arguments in
        let session = try Session(arguments)
        let document = try session.fetch(["definitions"] + arguments.virtualHostFilter)
        let origin = arguments.virtualHostFilter.map { " \"\(DefinitionFile.originKey)\": \(Json.string($0).encoded)" }
        let fields = document.namedValues.map { name, value in
            let lines = value.items.map { "\n  " + $0.encoded }.joined(separator: ",")
            return " \(Json.string(name).encoded): " + (lines.isEmpty ? value.encoded : "[\(lines)\n ]")
        }
        try TextTable.printText("{\n" + (origin + fields).joined(separator: ",\n") + "\n}\n")
        if let users = document["users"]?.items, !users.isEmpty,
            users.allSatisfy({ $0["password_hash"]?.text ?? "" == "" })
        {
            session.printDiagnostic(
                "no user has a password in this file; it needs ALTER_CONFIGS on the cluster to see the hashes")
        }
    }
}
