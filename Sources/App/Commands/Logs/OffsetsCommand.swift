// `martlet offsets`: prints partition offsets (see `TopicOffsets`) or a group's lag (`-g`), or dumps a local log file
// without contacting a broker (`--segment`).

package import CommandKit
import RecordCommands

package enum OffsetsCommand {
    /// `martlet offsets`: prints offsets or a log file.
    package static let spec = CommandSpec(
        name: "offsets", summary: "Print the offsets of a topic or group, or dump and verify a log file.",
        arguments: "TOPIC[:PARTITION,…]… | -g GROUP… [TOPIC…] | --segment FILE",
        details: """
            With -g, prints a group's committed offsets, its lag in records and time, and its consumption rate.
            --segment decodes and verifies every batch in a log file; the exit code is 1 if there are problems.
            """,
        options: TopicOffsets.spec.options + GroupLagOptions.all + [
            OptionSpec("-g", "--group", value: "GROUP", help: "Print the offsets of this group. May be repeated."),
            OptionSpec(
                "--segment", "--files", value: "FILE", help: "Dump a .log, index, .snapshot or .checkpoint file."),
            OptionSpec("--records", "--print-data-log", "With --segment: print the records, too."),
        ],
        examples: TopicOffsets.spec.examples + [
            ("martlet offsets -g readers --watch", "watch the lag of a group"),
            ("martlet offsets --segment data/logs-0/00000000000000000000.log", "print the batches of a file"),
            (
                "martlet offsets --segment data/logs-0/00000000000000000000.log --records -o json",
                "print batches and records as JSON"
            ),
        ],
        runReturningExitCode: { arguments in
            let groups = arguments.all("-g")
            if !groups.isEmpty {
                for option in ["--at", "--segment", "--records"] where arguments.has(option) {
                    throw UsageError(description: "\(option) cannot be combined with -g")
                }
                let scope = try TopicOffsets.scope(arguments.positional + arguments.all("-t"), arguments: arguments)
                try GroupLagOptions.run(arguments, scope: scope) { session in
                    try groups.map { try session.resolveGroup($0, arguments: arguments) }
                }
                return 0
            }
            guard let path = arguments.value("--segment") else {
                if arguments.has("--records") { throw UsageError(description: "--records needs --segment") }
                try TopicOffsets.run(arguments)
                return 0
            }
            try arguments.requireAtMost(0)
            var dump = SegmentDump(
                path: path, showsRecords: arguments.has("--records"), json: try arguments.wantsJson())
            return try dump.run()
        })
}
