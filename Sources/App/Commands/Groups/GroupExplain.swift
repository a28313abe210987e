// `martlet group explain`: prints the recent history of a group.

import AdminClient
import Basics
import Bytes
import ClientCore
import CommandKit

enum GroupExplain {
    static let spec = CommandSpec(
        name: "explain", summary: "Say why a group is behind, and print its recent events.", arguments: "GROUP…",
        details: """
            Names the members that commit nothing, though records wait, and the records at which they may hang. Of a streams group
            it says why it is not ready.

            The events are joins, leaves and removals of members, rebalances with their durations, resets and expirations of
            offsets, and pauses. Events that came in the same order again and again are printed once, with their number; -o json has
            them all. The coordinator keeps the last 64 events of a group in memory: they are lost when it restarts
            or when another broker becomes the coordinator.
            """,
        options: [
            OptionSpec("--group", value: "GROUP", help: "A group, like the argument. May be repeated."),
            CommandSpec.outputOption, CommandSpec.headersOption,
        ],
        examples: [
            ("martlet group explain readers", "say why the group is behind"),
            ("martlet group explain readers -o json", "print them as JSON"),
        ],
        run: run)

    @Sendable private static func run(_ arguments: Arguments) throws {
        let json = try arguments.wantsJson()
        let session = try Session(arguments)
        for name in try GroupCommand.groups(arguments) {
            let history = try session.history(session.coordinator(of: name))
            let headings = !arguments.has("--no-headers")
            try TextTable.printText(
                json ? document(name, history: history).encoded + "\n" : table(history).text(withHeadings: headings))
            guard !json else { continue }
            session.printDiagnostic(
                "group \(name) is \(history.type), \(history.state)\(history.isPaused ? ", paused" : "")")
            var sampler = GroupLagSampler(session, coordinator: session.coordinator(of: name))
            if let note = GroupListing.note(try sampler.fetchLag()) { session.printDiagnostic(note) }
            if history.type == "share" {
                for note in try session.shareReport(of: name).notes { session.printDiagnostic(note) }
            }
        }
    }

    private static func listing(_ events: [GroupHistoryEvent]) -> Listing<GroupHistoryEvent> {
        Listing(
            events, .json("number") { .int($0.number) },
            .both("TIME", key: "time") { .string(TimeExpression.text($0.time)) },
            .both("EVENT", key: "event") { .string($0.kind) },
            .both("MEMBER", key: "member") { $0.member.isEmpty ? .null : .string($0.member) },
            .both("REASON", key: "reason") { .string($0.reason) })
    }

    private static func table(_ history: GroupHistory) -> TextTable {
        var table = listing([]).table
        for run in history.runs {
            if let text = run.text { table.rows.append([TimeExpression.text(run.since), "repeated", "-", text]) }
            table.rows += listing(run.events).table.rows
        }
        return table
    }

    private static func document(_ name: String, history: GroupHistory) -> Json {
        .object(
            [
                ("group", .string(name)), ("type", .string(history.type)), ("state", .string(history.state)),
                ("paused", .bool(history.isPaused)), ("idle", .bool(history.isIdle)),
                ("events", .array(listing(history.events).objects)),
            ] + (history.type == "streams" ? [("problem", .optional(history.problem?.reason))] : []))
    }
}

extension Session {
    /// Returns the recent history of a group from its coordinator.
    func history(_ coordinator: Confined<CoordinatorClient>) throws -> GroupHistory {
        try admin { $0.groupHistory(coordinator.value, completion: $1) }
    }
}
