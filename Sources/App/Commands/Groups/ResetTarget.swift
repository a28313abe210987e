// Parses the target of `martlet group reset`, accepting the option names of Kafka's tools and rpk.

import Basics
import ClientCore
import CommandKit
import Environment
import Reactor

/// The requested offsets. `spec` is looked up with ListOffsets (start, end or a time), `shift` is relative to the
/// committed offset, `table` comes from a file, and `group` copies another group's offsets.
enum ResetTarget {
    case spec(OffsetSpec)
    case offset(Int64)
    case shift(Int64)
    case current
    case table(OffsetTable)
    case group(String)

    /// Whether the target gives each partition its own offset, instead of applying one rule to all partitions.
    var copiesOffsets: Bool {
        switch self {
        case .current, .table, .group: true
        case .spec, .offset, .shift: false
        }
    }

    var mayRewind: Bool {
        switch self {
        case .spec(.end), .current: false
        case .shift(let count): count < 0
        case .spec, .offset, .table, .group: true
        }
    }

    static let options = [
        OptionSpec(
            "--to", value: "POSITION", help: "Reset to start, end, an offset, or a time such as -2h or 2026-11-21."),
        OptionSpec("--to-earliest", "Reset to the first offset."), OptionSpec("--to-latest", "Reset to the end."),
        OptionSpec("--to-current", "Keep the current offsets."),
        OptionSpec("--to-offset", value: "N", help: "Reset to an offset."),
        OptionSpec("--to-datetime", value: "TIME", help: "Reset to the first record at or after a time."),
        OptionSpec("--by-duration", value: "TIME", help: "Go back by a duration: 2h, or PT2H as in Kafka."),
        OptionSpec("--shift-by", value: "N", help: "Move by N records, or back if N is negative."),
        OptionSpec(
            "--from-file", "--to-file", value: "FILE",
            help: "Read lines of [group,]topic,partition,offset."),
        OptionSpec("--to-group", value: "GROUP", help: "Copy the offsets of another group."),
    ]

    static func read(_ arguments: Arguments) throws -> ResetTarget {
        let given = options.filter { option in
            option.value == nil ? arguments.has(option.names[0]) : arguments.value(option.names[0]) != nil
        }
        guard let option = given.first, given.count == 1 else {
            throw UsageError(
                description: given.isEmpty
                    ? "expected one of --to…, --shift-by, --by-duration or --from-file"
                    : "\(given.map { $0.names[0] }.joined(separator: " and ")) cannot be combined")
        }
        let text = arguments.value(option.names[0]) ?? ""
        switch option.names[0] {
        case "--to-earliest": return .spec(.start)
        case "--to-latest": return .spec(.end)
        case "--to-current": return .current
        case "--to-offset": return .offset(try number(text, option: "--to-offset"))
        case "--shift-by": return .shift(try number(text, option: "--shift-by"))
        case "--to-datetime": return .spec(.time(try time(text)))
        case "--by-duration": return .spec(.time(try time("-" + text)))
        case "--from-file": return .table(try OffsetTable(path: text))
        case "--to-group": return .group(text)
        default: return try spec(text)
        }
    }

    private static func spec(_ text: String) throws -> ResetTarget {
        switch text {
        case "start", "earliest": return .spec(.start)
        case "end", "latest": return .spec(.end)
        default: break
        }
        // As in rpk, a number of less than ten digits is an offset, and a longer one is a time.
        if let offset = Int64(text), offset >= 0, text.utf8.count < 10 { return .offset(offset) }
        return .spec(.time(try time(text)))
    }

    private static func number(_ text: String, option: String) throws(UsageError) -> Int64 {
        guard let number = Int64(text) else { throw UsageError(description: "\(option) \(text): expected a number") }
        return number
    }

    private static func time(_ text: String) throws(UsageError) -> Timestamp {
        guard let time = TimeExpression.time(text, now: SystemClock().wallClock) else {
            throw UsageError(description: "'\(text)': expected a time such as -2h or 2026-11-21")
        }
        return time
    }
}
