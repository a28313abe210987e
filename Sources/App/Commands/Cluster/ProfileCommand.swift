// `martlet profile …`: manages named sets of client properties, so they need not be repeated on every command.

import Basics
import Bytes
package import CommandKit
import Configuration
import Environment
import Reactor
import Security

package enum ProfileCommand {
    package static let spec = CommandSpec(
        name: "profile", summary: "Save the addresses and logins of clusters under names.",
        subcommands: [add, use, list, remove])

    // MARK: Add

    private static let add = CommandSpec(
        name: "add", aliases: ["create", "set"], summary: "Save client properties as a profile, or replace one.",
        arguments: "NAME",
        details: """
            The properties are those of -b, -X and --command-config. Passwords come from files or from the terminal, never from an
            argument, which other users of the machine could see. The first profile is used at once, others after martlet profile use.
            Commands use no profile by themselves where -b, --command-config, MARTLET_BROKERS or MARTLET_CONFIG names a cluster.
            """,
        options: [
            OptionSpec(
                "--password-file", value: "FILE",
                help: "Read sasl.password from the first line of a file; - is standard input."),
            OptionSpec(
                "--secret", value: "KEY=FILE",
                help: "Read another password from the first line of a file, such as ssl.keystore.password."
            ),
        ],
        examples: [
            ("martlet profile add test -b kafka.test:9092", "save an address"),
            (
                "martlet profile add live -b kafka.live:9093 -X security.protocol=SASL_SSL -X sasl.mechanism=SCRAM-SHA-512"
                    + " -X sasl.username=alice", "save a login, and ask for its password"
            ),
        ], run: runAdd)

    private static func isSecret(_ key: String) -> Bool {
        key.hasSuffix("password") || key.hasSuffix("secret") || key.hasSuffix("passphrase")
            || ["sasl.jaas.config", "ssl.key.pem", "ssl.keystore.key"].contains(key)
    }

    @Sendable private static func runAdd(_ arguments: Arguments) throws {
        let name = try arguments.only("NAME")
        try Profiles.validateName(name)
        for pair in arguments.all("-X") {
            let key = String(pair.prefix { $0 != "=" })
            guard !isSecret(key) else {
                throw UsageError(
                    description:
                        "-X \(key): other users of the machine can see arguments; write the value in a file, and --secret \(key)=FILE"
                )
            }
        }
        var properties = try arguments.properties(withDefaults: false)
        properties["bootstrap.servers"] = arguments.value("-b") ?? properties["bootstrap.servers"]
        guard properties["bootstrap.servers"] != nil else {
            throw UsageError(description: "-b is missing: the address of a broker")
        }
        _ = try arguments.bootstrap(properties)
        for pair in arguments.all("--secret") + arguments.all("--password-file").map({ "sasl.password=\($0)" }) {
            guard let equals = pair.firstIndex(of: "="), isSecret(String(pair[..<equals])) else {
                throw UsageError(description: "--secret: expected KEY=FILE with a key such as ssl.keystore.password")
            }
            properties[String(pair[..<equals])] = try PasswordFile.password(
                at: String(pair[pair.index(after: equals)...]))
        }
        if properties["sasl.username"] != nil, properties["sasl.password"] == nil {
            guard let password = StandardStream.readPassword("Password of \(properties["sasl.username"] ?? ""): "),
                !password.isEmpty
            else {
                throw UsageError(
                    description: "--password-file is missing, and standard input is no terminal to ask for it")
            }
            properties["sasl.password"] = password
        }
        try makePathsAbsolute(&properties)
        // Report invalid security properties now rather than on first use.
        let runtime = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        do throws(SecurityError) {
            _ = try SecurityProperties.secured(runtime.environment, properties: properties)
        } catch {
            throw UsageError(description: "\(error)")
        }
        let profiles = try Profiles()
        let isFirst = profiles.current == nil && profiles.names.allSatisfy { $0 == name }
        try profiles.save(properties, as: name)
        if isFirst { try profiles.use(name) }
        let state =
            profiles.current == name
            ? "commands use it" : "martlet profile use \(name.shellQuoted) makes commands use it"
        if !arguments.has("-q") { Diagnostics.print("saved the profile \(name); \(state)") }
    }

    /// Makes relative paths absolute, since commands use a profile from any directory.
    private static func makePathsAbsolute(_ properties: inout [String: String]) throws {
        for (key, value) in properties
        where key.hasPrefix("ssl.") && key.hasSuffix(".location") && !value.hasPrefix("/") {
            guard let directory = Process.currentDirectory else {
                throw UsageError(description: "\(key): expected a path that begins with /")
            }
            properties[key] = "\(directory)/\(value)"
        }
    }

    // MARK: Use, list and remove

    private static let use = CommandSpec(
        name: "use", summary: "Make commands use a profile.", arguments: "[NAME]",
        details: "Without a name, they use none.",
        examples: [("martlet profile use live", "send the next commands to another cluster")], isClient: false
    ) { arguments in
        try arguments.requireAtMost(1)
        let profiles = try Profiles()
        if let name = arguments.positional.first { try profiles.require(name) }
        try profiles.use(arguments.positional.first)
    }

    private static let list = CommandSpec(
        name: "list", aliases: ["ls"], summary: "List the profiles, without passwords.",
        options: CommandSpec.listOptions, examples: [("martlet profile list", "print all profiles")],
        isClient: false, run: runList)

    @Sendable private static func runList(_ arguments: Arguments) throws {
        let profiles = try Profiles()
        let current = profiles.current
        let rows = try profiles.names.map {
            (name: $0, properties: try Arguments.properties(ofFile: profiles.path(of: $0)))
        }
        try Listing(
            rows, .both("PROFILE", key: "name") { .string($0.name) },
            .both(
                "USED", key: "current", value: { .bool($0.name == current) }, cell: { $0.name == current ? "yes" : "-" }
            ),
            .json("properties") {
                .object($0.properties.filter { !isSecret($0.key) }.sorted(by: <).map { ($0.key, .string($0.value)) })
            },
            .table("BROKERS") { $0.properties["bootstrap.servers"] ?? "-" },
            .table("PROTOCOL") { $0.properties["security.protocol"] ?? "PLAINTEXT" },
            .table("USER") { $0.properties["sasl.username"] ?? "-" }
        ).print(arguments)
    }

    private static let remove = CommandSpec(
        name: "remove", aliases: ["rm", "delete"], summary: "Delete a profile with its passwords.", arguments: "NAME",
        examples: [("martlet profile remove test", "delete a profile")], isClient: false
    ) { arguments in
        let name = try arguments.only("NAME")
        try Profiles().remove(name)
    }
}
