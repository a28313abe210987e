// The description of the commands, from which parsing, help and completion are derived.

/// An option of a command.
package struct OptionSpec: Sendable {
    /// All names of the option. The preferred name is first, the names in Kafka's tools are last.
    package let names: [String]
    /// The name of the value in the help. Nil for a switch.
    package let value: String?
    package let help: String
    /// Values for completion.
    package let choices: [String]

    /// Makes an option with a value.
    package init(_ names: String..., value: String, choices: [String] = [], help: String) {
        self.names = names
        self.value = value
        self.help = help
        self.choices = choices
    }

    /// Makes a switch from its names and its help.
    package init(_ namesAndHelp: String...) {
        names = Array(namesAndHelp.dropLast())
        value = nil
        help = namesAndHelp.last ?? ""
        choices = []
    }
}

/// A command that runs or has subcommands.
package struct CommandSpec: Sendable {
    package let name: String
    /// Names of the command in other tools.
    let aliases: [String]
    package let summary: String
    /// The positional arguments in the usage line. If empty, the command accepts none, unless `takesUnlistedArgument`
    /// is set.
    package let arguments: String
    package let takesUnlistedArgument: Bool
    /// The text between usage and options.
    let details: String
    package let options: [OptionSpec]
    /// Example command lines with their effects.
    package let examples: [(line: String, meaning: String)]
    package var subcommands: [CommandSpec]
    /// Whether the command connects to a cluster and has the options for that.
    let isClient: Bool
    /// Returns the exit code. Nil for a command with subcommands.
    package let run: (@Sendable (Arguments) throws -> Int32)?

    /// Pass `run` for a command that exits with 0 unless it throws, or `runForCode` for one that returns its exit code.
    package init(
        name: String, aliases: [String] = [], summary: String, arguments: String = "",
        takesUnlistedArgument: Bool = false,
        details: String = "", options: [OptionSpec] = [], examples: [(line: String, meaning: String)] = [],
        subcommands: [CommandSpec] = [], isClient: Bool = true, run: (@Sendable (Arguments) throws -> Void)? = nil,
        runForCode: (@Sendable (Arguments) throws -> Int32)? = nil
    ) {
        self.name = name
        self.aliases = aliases
        self.summary = summary
        self.arguments = arguments
        self.takesUnlistedArgument = takesUnlistedArgument
        self.details = details
        self.options = options
        self.examples = examples
        self.subcommands = subcommands
        self.isClient = isClient
        guard let run else {
            self.run = runForCode
            return
        }
        self.run = { arguments in
            try run(arguments)
            return 0
        }
    }

    package func hasName(_ word: String) -> Bool { name == word || aliases.contains(word) }

    /// The command's own options plus the common ones. An own option hides a common option whose primary name it uses.
    package var allOptions: [OptionSpec] {
        let common = (isClient && run != nil ? CommandSpec.clientOptions : []) + CommandSpec.commonOptions
        return options + common.filter { !definesOption($0.names[0]) }
    }

    /// Whether the command defines the option `name` itself. Then a common option of this name does not apply.
    package func definesOption(_ name: String) -> Bool { options.contains { $0.names.contains(name) } }

    package func option(_ name: String) -> OptionSpec? { allOptions.first { $0.names.contains(name) } }

    static let commonOptions = [
        OptionSpec("-h", "--help", "Show this help."),
        OptionSpec("-q", "--quiet", "Print only errors on standard error."),
    ]

    package static let outputOption = OptionSpec(
        "-o", "--output", value: "FORMAT", choices: ["table", "json"], help: "Output format: table (default) or json.")
    package static let headersOption = OptionSpec("--no-headers", "Print tables without headings.")
    package static let listOptions = [outputOption, headersOption]
    package static let yesOption = OptionSpec("-y", "--yes", "Do not ask for confirmation.")
    package static let compressionOption = OptionSpec(
        "-z", "--compression", value: "CODEC", choices: ["none", "gzip", "snappy", "lz4", "zstd"],
        help: "Compress batches: none (default), gzip, snappy, lz4 or zstd.")

    package static let clientOptions = [
        OptionSpec(
            "-b", "--bootstrap-server", "--bootstrap-servers", "--broker-list", "--brokers", value: "HOST:PORT,…",
            help: "Bootstrap brokers. Default: those of the profile, $MARTLET_BROKERS, or 127.0.0.1:9092."),
        OptionSpec(
            "--timeout", "--timeout-ms", value: "TIME",
            help: "Timeout of each operation, such as 500ms or 1m. Default: 10s."),
        OptionSpec(
            "--command-config", "-F", "--consumer.config", "--producer.config", value: "FILE",
            help: "Read client properties from a file. Default: $MARTLET_CONFIG."),
        OptionSpec("--profile", value: "NAME", help: "Use this profile. Default: that of martlet profile use."),
        OptionSpec(
            "-X", "--command-property", "--property", value: "KEY=VALUE",
            help: "Set a client property, such as client.id or request.timeout.ms."),
        OptionSpec("--client-id", value: "NAME", help: "Client id in request headers. Default: martlet."),
    ]
}
