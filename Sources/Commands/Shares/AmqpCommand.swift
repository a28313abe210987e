// `martlet amqp …`: the definitions that no client of AMQP can make, and all of them as a file.

import Basics
import Bytes
import Client

package enum AmqpCommand {
    package static let spec = CommandSpec(
        name: "amqp", summary: "Manage virtual hosts, rights and policies of AMQP.",
        subcommands: [
            CommandSpec(
                name: "vhost", summary: "Add, list and delete virtual hosts.", subcommands: [addHost, listHosts, deleteHost]),
            CommandSpec(name: "rights", summary: "Say what users may do.", subcommands: [setRights, listRights, deleteRights]),
            CommandSpec(
                name: "policy", summary: "Set limits for many queues at once.",
                subcommands: [setPolicy, listPolicies, deletePolicy]),
            export,
        ])

    private static let hostOption = OptionSpec("-p", "--vhost", value: "NAME", "The virtual host. Default: /.")
    private static let listOptions = [CommandSpec.outputOption, CommandSpec.headersOption]

    // MARK: Virtual hosts

    private static let addHost = CommandSpec(
        name: "add", aliases: ["create"], summary: "Add a virtual host.", arguments: "NAME",
        examples: [("martlet amqp vhost add shop", "add the virtual host shop")]
    ) { arguments in
        try change("vhosts", .set, [("name", .string(try only(arguments, "NAME")))], Session(arguments))
    }

    private static let listHosts = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List the virtual hosts.", options: listOptions,
        examples: [("martlet amqp vhost list", "print their names")]
    ) { try list("vhosts", ["name"], $0) }

    private static let deleteHost = CommandSpec(
        name: "delete", summary: "Delete a virtual host with its queues, messages and all else.", arguments: "NAME",
        options: [OptionSpec("-y", "--yes", "Do not ask for confirmation.")],
        examples: [("martlet amqp vhost delete shop -y", "delete it without confirmation")]
    ) { arguments in
        let name = try only(arguments, "NAME")
        try arguments.confirm("Delete the virtual host \(name.printable) with all its queues and messages?")
        return try change("vhosts", .subtract, [("name", .string(name))], Session(arguments))
    }

    // MARK: Rights

    private static let setRights = CommandSpec(
        name: "set", summary: "Give a user rights in a virtual host.", arguments: "USER CONFIGURE WRITE READ",
        details: """
            Each right is a regular expression for the names of queues and exchanges, as in rabbitmqctl set_permissions. It may match
            anywhere in a name; an empty one matches nothing. martlet user create makes the user.
            """,
        options: [hostOption], examples: [("martlet amqp rights set alice '.*' '.*' '.*'", "let alice do everything in /")]
    ) { arguments in
        try arguments.requireAtMost(4)
        let fields = try ["user", "configure", "write", "read"].enumerated().map {
            ($1, Json.string(try arguments.required($0, $1.uppercased())))
        }
        return try change("permissions", .set, [host(arguments)] + fields, Session(arguments))
    }

    private static let listRights = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List the rights of all users.", options: listOptions,
        examples: [("martlet amqp rights list", "print them for all virtual hosts")]
    ) { try list("permissions", ["vhost", "user", "configure", "write", "read"], $0) }

    private static let deleteRights = CommandSpec(
        name: "delete", summary: "Take the rights of a user away, which ends its connections.", arguments: "USER",
        options: [hostOption],
        examples: [("martlet amqp rights delete alice", "keep alice out of /")]
    ) { arguments in
        try change("permissions", .subtract, [host(arguments), ("user", .string(try only(arguments, "USER")))], Session(arguments))
    }

    // MARK: Policies

    private static let setPolicy = CommandSpec(
        name: "set", summary: "Set a policy.", arguments: "NAME PATTERN DEFINITION",
        details: """
            The definition, an object of JSON, holds for all queues and exchanges whose names match the regular expression, as in
            rabbitmqctl set_policy. Of several policies that match, only that with the highest priority counts.
            """,
        options: [
            hostOption, OptionSpec("--priority", value: "N", "Its priority. Default: 0."),
            OptionSpec(
                "--apply-to", value: "KIND", choices: ["all", "queues", "classic_queues", "quorum_queues", "exchanges"],
                "What it is for. Default: all."),
        ],
        examples: [
            (#"martlet amqp policy set short '^jobs' '{"max-length": 1000}'"#, "keep the newest thousand in each such queue")
        ]
    ) { arguments in
        try arguments.requireAtMost(3)
        let text = try arguments.required(2, "DEFINITION")
        guard let definition = try? JsonReader.read(ByteSlice(Array(text.utf8))) else {
            throw UsageError(description: #"DEFINITION is no JSON; expected an object in quotes, such as '{"max-length": 1000}'"#)
        }
        let fields: [(String, Json)] = [
            host(arguments), ("name", .string(try arguments.required(0, "NAME"))),
            ("pattern", .string(try arguments.required(1, "PATTERN"))),
            ("apply-to", .string(arguments.value("--apply-to") ?? "all")), ("definition", Json(definition)),
            ("priority", .int(try arguments.int("--priority", in: -1_000_000...1_000_000) ?? 0)),
        ]
        return try change("policies", .set, fields, Session(arguments))
    }

    private static let listPolicies = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List the policies.", options: listOptions,
        examples: [("martlet amqp policy list", "print them for all virtual hosts")]
    ) { try list("policies", ["vhost", "name", "pattern", "apply-to", "priority", "definition"], $0) }

    private static let deletePolicy = CommandSpec(
        name: "delete", summary: "Delete a policy.", arguments: "NAME", options: [hostOption],
        examples: [("martlet amqp policy delete short", "delete the policy short of /")]
    ) { arguments in
        try change("policies", .subtract, [host(arguments), ("name", .string(try only(arguments, "NAME")))], Session(arguments))
    }

    // MARK: All definitions

    private static let export = CommandSpec(
        name: "export", summary: "Print all definitions, as rabbitmqctl export_definitions does.",
        details: "Users, messages and temporary queues are not among them.",
        examples: [
            ("martlet amqp export > definitions.json", "save virtual hosts, rights, policies, exchanges, queues and bindings")
        ]
    ) { arguments in
        try arguments.requireAtMost(0)
        let found = try objects(Session(arguments))
        let lists = ["vhosts", "permissions", "policies", "exchanges", "queues", "bindings"].map { name in
            " \"\(name)\": [" + (found[name] ?? []).map { "\n  " + $0 }.joined(separator: ",") + "]"
        }
        try TextTable.printText("{\n" + lists.joined(separator: ",\n") + "\n}\n")
        return 0
    }

    // MARK: Requests

    private static func only(_ arguments: Arguments, _ name: String) throws -> String {
        try arguments.requireAtMost(1)
        return try arguments.required(0, name)
    }

    private static func host(_ arguments: Arguments) -> (String, Json) { ("vhost", .string(arguments.value("-p") ?? "/")) }

    private static func change(_ list: String, _ operation: ConfigChange.Operation, _ fields: [(String, Json)], _ session: Session)
        throws
        -> Int32
    {
        let change = ConfigChange(list, operation, Json.object(fields).text)
        try session.admin { $0.alterConfigs(.amqp, [change], completion: $1) }
        return 0
    }

    /// The objects of each list, in order.
    private static func objects(_ session: Session) throws -> [String: [String]] {
        let entries: [ConfigEntry] = try session.admin { $0.describeConfigs(.amqp, completion: $1) }
        return Dictionary(grouping: entries) { String($0.name.prefix { $0 != "." }) }.mapValues { $0.compactMap(\.value).sorted() }
    }

    private static func list(_ name: String, _ fields: [String], _ arguments: Arguments) throws -> Int32 {
        try arguments.requireAtMost(0)
        _ = try arguments.wantsJson()
        let rows = try (objects(Session(arguments))[name] ?? []).compactMap { try? JsonReader.read(ByteSlice(Array($0.utf8))) }
        let columns = fields.map { field in Listing<JsonValue>.Column.both(field.uppercased(), field) { Json($0[field] ?? .null) } }
        try Listing(rows, columns: columns).print(arguments)
        return 0
    }
}

extension Json {
    fileprivate init(_ value: JsonValue) {
        self =
            switch value {
            case .null: .null
            case .bool(let value): .bool(value)
            case .number(let text): .number(text)
            case .string(let bytes): .string(String(decoding: bytes, as: UTF8.self))
            case .array(let values): .array(values.map(Json.init))
            case .object(let fields): .object(fields.map { ($0.name, Json($0.value)) })
            }
    }
}
