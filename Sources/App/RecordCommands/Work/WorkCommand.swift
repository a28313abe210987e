// `martlet work TOPIC -g GROUP`: consumes records as a share group member, and prints each one or passes it to a child
// process.

import Basics
import ClientCore
package import CommandKit
import Reactor

package enum WorkCommand {
    /// The exit code with which a child process rejects a record as unprocessable (EX_DATAERR in sysexits.h).
    static let rejectExitCode: Int32 = 65

    package static let spec = CommandSpec(
        name: "work", summary: "Process records of a work queue, each by one worker.", arguments: "TOPIC…",
        details: """
            Joins a share group. Each record goes to one of its workers, and to another one if that fails or dies.

            --exec runs a command of the shell for each record, with the value as standard input. Its exit code decides:
              0        the record is done
              65       nobody can process it: it goes to the dead letters, if the group has a topic for them
              126, 127 the command cannot be run: the worker ends
              others   the record is delivered again, up to the group's share.delivery.count.limit
            The lock of the record is renewed while the command runs. It has these variables: RECORD_TOPIC, RECORD_PARTITION,
            RECORD_OFFSET, RECORD_TIMESTAMP, RECORD_DELIVERY_COUNT, RECORD_KEY, and RECORD_HEADER_NAME for each header NAME, in
            capitals and with _ for what is no letter or digit. Those with a zero byte or more than 32 KiB are left out; with -o json
            the standard input is the whole record.

            Without --exec the records are printed, as by martlet consume, and are done then.

            A new group begins with new records, unless --from-beginning is given. SIGTERM or Ctrl-C lets running commands finish; a
            second one ends them, and their records are delivered again. A command that ignores SIGTERM is killed after five seconds.
            """,
        options: options,
        examples: [
            ("martlet work mails -g senders --exec 'sendmail -t'", "send each record as a mail"),
            ("martlet work queue.jobs --exec ./job", "work on the queue jobs of martlet queue"),
            ("martlet work images -g thumbs --exec ./resize --parallel 4", "work on four records at once"),
            (
                "martlet work jobs -g workers --from-beginning -n 10",
                "print ten records that no other worker has, and finish them"
            ),
        ],
        run: { try WorkJob($0).run() })

    private static let options = [
        OptionSpec("-t", "--topic", value: "TOPIC", help: "A topic, like the argument. May be repeated."),
        OptionSpec(
            "-g", "-G", "--group", value: "GROUP", help: "The share group. A queue, such as queue.jobs, has its own."),
        OptionSpec("--exec", value: "COMMAND", help: "Run this command of the shell for each record."),
        OptionSpec("--parallel", "-j", value: "N", help: "Number of commands that run at once. Default: 1."),
        OptionSpec(
            "--time-limit", value: "TIME",
            help: "End a command that runs longer. Its record is delivered again. Default: 1h."),
        OptionSpec(
            "--from-beginning", "Let a new group begin with the first record: sets its share.auto.offset.reset."),
        OptionSpec("-n", "--max-messages", "-c", "--num", value: "N", help: "Stop after N records."),
        OptionSpec("--idle", value: "TIME", help: "Stop when there was no record for this time."),
        OptionSpec(
            "-f", "--format", value: "FORMAT", help: "Without --exec: print each record in this format. Default: %s\\n."
        ),
        OptionSpec(
            "-K", "--key-separator", value: "SEP", help: "Without --exec: print the key and SEP before each value."),
        OptionSpec(
            "-o", "--output", value: "FORMAT", choices: ["table", "json"],
            help: "json prints the record as a line of JSON, or gives it to the command."),
    ]
}
