// `martlet amqp connections`, `channels`, `consumers` and `close`: the clients of AMQP at all brokers.

import AdminClient
import Basics
import Bytes
import Client
import CommandKit

enum AmqpClients {
    private static func path(_ list: String, _ arguments: Arguments) -> [String] {
        arguments.chosenHost.flatMap { ["vhosts", $0] } + [list]
    }

    static let connections = CommandSpec(
        name: "connections", summary: "List the connections of clients.", options: CommandSpec.hostListOptions,
        examples: [("martlet amqp connections", "print those of all brokers")]
    ) { arguments in
        try arguments.printList(
            path("connections", arguments), .field("name"), .field("user"), .field("vhost"), .field("state"), .field("channels"),
            .field("ssl", "TLS"), .field("node"), .time("SINCE", "connected_at") { $0["connected_at"]?.integer.map(timestamp) },
            .field("client_properties.product", "CLIENT", key: "product"), .field("user_provided_name", "CALLED"))
    }

    private static func timestamp(_ milliseconds: Int64) -> Timestamp { Timestamp(milliseconds: milliseconds) }

    static let channels = CommandSpec(
        name: "channels", summary: "List the channels, with their prefetch and what they hold.",
        options: CommandSpec.hostListOptions, examples: [("martlet amqp channels", "find the worker that holds messages")]
    ) { arguments in
        try arguments.printList(
            path("channels", arguments), .field("name"), .field("user"), .field("vhost"), .field("consumer_count", "CONSUMERS"),
            .field("prefetch_count", "PREFETCH"), .field("global_prefetch_count", "GLOBAL"),
            .field("messages_unacknowledged", "UNACKED"), .field("confirm"), .field("messages_unconfirmed", "UNCONFIRMED"))
    }

    static let consumers = CommandSpec(
        name: "consumers", summary: "List the consumers of queues.", options: CommandSpec.hostListOptions,
        examples: [("martlet amqp consumers -p shop", "print those of one virtual host")]
    ) { arguments in
        try arguments.printList(
            ["consumers"] + arguments.chosenHost, .field("queue.name", "QUEUE", key: "queue"),
            .field("queue.vhost", "VHOST", key: "vhost"), .field("consumer_tag", "TAG"), .field("prefetch_count", "PREFETCH"),
            .field("ack_required", "ACKS"), .field("active"), .field("channel_details.name", "CHANNEL", key: "channel"))
    }

    static let close = CommandSpec(
        name: "close", summary: "Close connections of clients.", arguments: "[CONNECTION…]",
        details: """
            A connection has the name that martlet amqp connections prints, or the client's address before its arrow. What it holds is
            delivered again. Most clients connect again at once.
            """,
        options: [
            OptionSpec("--user", value: "NAME", "Close those of this user."), OptionSpec("--all", "Close all."),
            OptionSpec("-p", "--vhost", value: "NAME", "Only those of this virtual host."),
            OptionSpec("--reason", value: "TEXT", "What the clients are told."), CommandSpec.yesOption,
        ],
        examples: [
            ("martlet amqp close 10.0.0.7:51234", "close one connection"),
            ("martlet amqp close --user alice --reason 'new password' -y", "close all of a user"),
        ], run: runClose)

    @Sendable private static func runClose(_ arguments: Arguments) throws {
        let (words, user) = (arguments.positional, arguments.value("--user"))
        guard words.isEmpty == (user != nil || arguments.has("--all")) else {
            throw UsageError(description: "expected either names of connections, or --user or --all")
        }
        let session = try Session(arguments)
        let open = try session.fetch(path("connections", arguments)).items.filter { user == nil || $0.text(of: "user") == user }
        var names = open.map { $0.text(of: "name") }
        if !words.isEmpty {
            names = try words.flatMap { [names] word in
                let found = names.filter { $0 == word || $0.hasPrefix(word + " -> ") }
                guard found.isEmpty else { return found }
                throw Failure("there is no connection '\(word.printable)'; martlet amqp connections lists them", .notFound)
            }
        } else if !names.isEmpty {
            try arguments.confirm("Close \(counted(names.count, "connection"))?")
        }
        var closedCount = 0
        for name in names {
            let reason = arguments.value("--reason") ?? "closed by martlet amqp close"
            do {
                try session.send(.delete, ["connections", name], query: [("reason", reason)])
                closedCount += 1
            } catch let failure as Failure where failure.code == .notFound {
                // Its client has closed it meanwhile.
                continue
            }
        }
        session.printDiagnostic("closed \(counted(closedCount, "connection"))")
    }
}
