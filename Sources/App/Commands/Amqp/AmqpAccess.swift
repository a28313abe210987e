// The `martlet amqp` subcommands that manage AMQP users and their permissions.

import AdminClient
import Basics
import Bytes
import ClientCore
import CommandKit
import Security

enum AmqpAccess {
    static let users = CommandSpec(
        name: "user", summary: "Set, list and delete users of AMQP, and their tags.",
        subcommands: [setUser, listUsers, deleteUser])
    static let permissions = CommandSpec(
        name: "rights", summary: "Say what users may do.",
        subcommands: [setPermissions, listPermissions, deletePermissions])

    // MARK: Users

    private static let setUser = CommandSpec(
        name: "set", aliases: ["add", "create"], summary: "Create a user, or change its password or its tags.",
        arguments: "NAME",
        details: """
            Such a user logs in by AMQP and at the management API, and not by Kafka's protocol. A new one without --password-file gets
            a password that is printed, which is the only time that it is shown. What no option names stays as it is. A user of martlet
            user create keeps its password, and gets only tags here.
            """,
        options: [
            OptionSpec(
                "--password-file", value: "FILE",
                help: "Read the password from the first line of a file; - is standard input."),
            OptionSpec("--new-password", "Make another password, and print it."),
            OptionSpec("--no-password", "Let the user log in by a certificate alone."),
            OptionSpec(
                "--tags", value: "TAG,…",
                choices: ["administrator", "monitoring", "policymaker", "management", "impersonator"],
                help:
                    "Its roles in the management API: administrator, monitoring, policymaker, management; '' for none."),
        ],
        examples: [
            ("martlet amqp user set alice", "create a user, and print its new password"),
            (
                "martlet amqp user set keda --tags monitoring --password-file secret.txt",
                "let an autoscaler see all queues"
            ),
        ], run: runSetUser)

    @Sendable private static func runSetUser(_ arguments: Arguments) throws {
        let name = try arguments.required(0, name: "NAME")
        guard arguments.positional.count == 1 else {
            throw UsageError(
                description: "expected only a name; others can see arguments, so a password comes by --password-file")
        }
        guard ["--password-file", "--new-password", "--no-password"].count(where: arguments.has) <= 1 else {
            throw UsageError(description: "expected only one of --password-file, --new-password and --no-password")
        }
        let suppliedPassword = try arguments.value("--password-file").map(PasswordFile.password)
        let session = try Session(arguments)
        let existingUser = try session.find(["users", name])
        let needsPassword =
            arguments.has("--new-password")
            || existingUser == nil && suppliedPassword == nil && !arguments.has("--no-password")
        let generated = needsPassword ? PasswordFile.newPassword() : nil
        var fields = [("tags", arguments.value("--tags").map(Json.string) ?? existingUser?["tags"] ?? .array([]))]
        if let password = suppliedPassword ?? generated {
            // Only the hash is sent to the broker.
            guard let salted = SaltedPassword(.sha256, password: Array(password.utf8)) else {
                throw Failure("passwords need OpenSSL: install libssl3")
            }
            fields.append(("password_hash", .string(Base64.encode(salted.bytes))))
        } else if arguments.has("--no-password") {
            fields.append(("password_hash", .string("")))
        }
        try session.send(.put, path: ["users", name], fields: fields)
        if existingUser == nil {
            session.printDiagnostic(
                "created user \(name.printable); martlet amqp rights set lets it into a virtual host")
        }
        if let generated { try TextTable.printText(generated + "\n") }
    }

    private static let listUsers = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List all users that can log in by AMQP, with their tags.",
        options: CommandSpec.listOptions,
        examples: [("martlet amqp user list", "print them, also those of martlet user")]
    ) { try $0.printList(["users"], .field("name", heading: "USER"), .field("tags")) }

    private static let deleteUser = CommandSpec(
        name: "delete", aliases: ["rm"], summary: "Delete a user with its rights, which ends its connections.",
        arguments: "NAME", examples: [("martlet amqp user delete alice", "delete a user")]
    ) { arguments in
        let name = try arguments.only("NAME")
        try Session(arguments).send(.delete, path: ["users", name])
    }

    // MARK: Permissions

    private static let setPermissions = CommandSpec(
        name: "set", summary: "Give a user rights in a virtual host.", arguments: "USER CONFIGURE WRITE READ",
        details: """
            Each right is a regular expression for the names of queues and exchanges, as in rabbitmqctl set_permissions. It may match
            anywhere in a name; an empty one matches nothing. martlet amqp user set or martlet user create makes the user.

            With --exchange the arguments are USER WRITE READ: expressions for the routing keys that the user may publish with and bind
            by at this topic exchange, as in rabbitmqctl set_topic_permissions.
            """,
        options: [
            CommandSpec.virtualHostOption,
            OptionSpec("--exchange", value: "NAME", help: "Set topic rights at this exchange."),
        ],
        examples: [
            ("martlet amqp rights set alice '.*' '.*' '.*'", "let alice do everything in /"),
            (
                #"martlet amqp rights set alice --exchange amq.topic '^eu\.' '.*'"#,
                "allow her to publish there only with such keys"
            ),
        ]
    ) { arguments in
        let exchange = arguments.value("--exchange").map { [("exchange", Json.string($0))] }
        let names = exchange == nil ? ["configure", "write", "read"] : ["write", "read"]
        try arguments.requireAtMost(names.count + 1)
        let path = [
            exchange == nil ? "permissions" : "topic-permissions", arguments.virtualHost,
            try arguments.required(0, name: "USER"),
        ]
        let fields = try names.enumerated().map {
            ($1, Json.string(try arguments.required($0 + 1, name: $1.uppercased())))
        }
        try Session(arguments).send(.put, path: path, fields: fields + (exchange ?? []))
    }

    private static let listPermissions = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List the rights of all users.",
        options: CommandSpec.virtualHostListOptions + [OptionSpec("--topics", "List topic rights.")],
        examples: [("martlet amqp rights list", "print them for all virtual hosts")]
    ) { arguments in
        let listsTopicPermissions = arguments.has("--topics")
        let path =
            arguments.virtualHostFilter.flatMap { ["vhosts", $0] } + [
                listsTopicPermissions ? "topic-permissions" : "permissions"
            ]
        return try arguments.printList(
            path, .field("vhost"), .field("user"), .field(listsTopicPermissions ? "exchange" : "configure"),
            .field("write"), .field("read"))
    }

    private static let deletePermissions = CommandSpec(
        name: "delete", summary: "Take the rights of a user away, which ends its connections.", arguments: "USER",
        options: [
            CommandSpec.virtualHostOption,
            OptionSpec("--exchange", value: "NAME", help: "Delete only its topic rights at this exchange."),
            OptionSpec(
                "--topics", "Delete only its topic rights, at all exchanges. All routing keys are allowed then."),
        ],
        examples: [("martlet amqp rights delete alice", "keep alice out of /")]
    ) { arguments in
        let exchange = Array(arguments.all("--exchange").suffix(1))
        let list = exchange.isEmpty && !arguments.has("--topics") ? "permissions" : "topic-permissions"
        let path = [list, arguments.virtualHost, try arguments.only("USER")] + exchange
        try Session(arguments).send(.delete, path: path)
    }
}
