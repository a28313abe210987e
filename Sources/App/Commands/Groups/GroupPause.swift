// `martlet group pause` and `resume`. Members of a paused group keep their membership but have no partitions. `group
// reset --fence` pauses a group while it commits offsets. A pause is a Martlet-specific group setting that holds its
// end time in epoch milliseconds, or -1 for an indefinite pause.
//
// Invariant: a `--fence` pause always expires, 60 seconds after the wait limit, so the group resumes even if this
// process is killed. An earlier pause is restored afterward, unless the process is killed or that request fails.

import AdminClient
import Basics
import ClientCore
import CommandKit
import Environment
import KafkaProtocol
import Reactor
import Synchronization

enum GroupPause {
    static let pause = CommandSpec(
        name: "pause", summary: "Pause groups by temporarily revoking all partitions from their members.",
        arguments: "GROUP…",
        details: """
            Members stay in the group without partitions until the pause expires or the group is resumed, and
            then continue from their committed offsets. The pause is stored as a group setting, so it survives
            broker restarts. Share groups cannot be paused.
            """,
        options: [
            OptionSpec("--for", value: "TIME", help: "Duration of the pause, such as 10m. Default: until resumed.")
        ],
        examples: [("martlet group pause readers --for 10m", "pause a group for ten minutes")],
        run: runPause)

    static let resume = CommandSpec(
        name: "resume", summary: "Resume paused groups at their committed offsets.", arguments: "GROUP…",
        examples: [("martlet group resume readers", "resume a group")], run: runResume)

    @Sendable private static func runPause(_ arguments: Arguments) throws {
        let names = try GroupCommand.groups(arguments)
        var until: Timestamp?
        if let text = arguments.value("--for") {
            guard let duration = TimeExpression.duration(text), duration > .zero else {
                throw UsageError(description: "--for \(text): expected a duration such as 30s or 10m")
            }
            until = Timestamp(milliseconds: SystemClock().wallClock.milliseconds + duration.wholeMilliseconds)
        }
        let session = try Session(arguments)
        for name in names {
            guard try session.type(of: session.coordinator(of: name)) != nil else {
                throw Failure(
                    "group '\(name.printable)' does not exist; martlet group list shows all groups", code: .notFound)
            }
            try session.requirePausable(of: name)
            let value = until.map { "\($0.milliseconds)" } ?? "-1"
            try session.admin { $0.setPause(of: name, end: value, completion: $1) }
            let end = until.map { "until \(TimeExpression.text($0))" } ?? "until it is resumed"
            session.printDiagnostic("group \(name) is paused \(end)")
        }
    }

    @Sendable private static func runResume(_ arguments: Arguments) throws {
        let names = try GroupCommand.groups(arguments)
        let session = try Session(arguments)
        for name in names {
            let wasPaused = try !session.pausedGroups(of: [name]).isEmpty
            try session.admin { $0.setPause(of: name, end: nil, completion: $1) }
            session.printDiagnostic(wasPaused ? "group \(name) was resumed" : "group \(name) was not paused")
        }
    }
}

/// Records an interrupt signal for a command that must clean up before exiting. Create at most one per process.
final class Interruption: Sendable {
    private let wasReceived = Atomic(false)

    var isInterrupted: Bool { wasReceived.load(ordering: .acquiring) }

    init(_ runtime: RealEnvironment) throws {
        try runtime.onSignal { _ in self.wasReceived.store(true, ordering: .releasing) }
    }
}

extension Session {
    /// Returns the subset of `groups` that are paused.
    func pausedGroups(of groups: [String]) throws -> Set<String> {
        let now = SystemClock().wallClock.milliseconds
        let values = try values(of: Admin.pauseKey, for: groups.map { .group($0) }).compactMapValues { Int64($0) }
        return Set(values.filter { $0.value < 0 || $0.value > now }.keys)
    }

    /// Throws for a share group, which cannot be paused.
    fileprivate func requirePausable(of group: String) throws {
        guard try isShareGroup(coordinator(of: group)) else { return }
        throw Failure("group '\(group)' is a share group, which cannot be paused; stop its consumers instead")
    }

    /// Pauses the group, waits until no member has partitions, and calls `body`. Members that do not revoke theirs
    /// within `waitLimit` are removed from the group; members that were already stalled may be removed sooner.
    func whilePaused<Value>(
        _ group: String, waitLimit: Duration, interruption: Interruption, body: () throws -> Value
    ) throws -> Value {
        try requirePausable(of: group)
        let previous = try values(of: Admin.pauseKey, for: [.group(group)])[group]
        let pause = TemporaryPause(
            of: group, lasting: waitLimit + .seconds(60), from: SystemClock().wallClock, previous: previous)
        let coordinator = coordinator(of: group)
        var sampler = GroupLagSampler(self, coordinator: coordinator)
        var fence = GroupFence(revocationTimeout: waitLimit, stalls: (try? sampler.fetchLag())?.lag.stalls ?? [])
        fence.isInterrupted = { interruption.isInterrupted }
        printDiagnostic("pausing group \(group) and waiting until its members have revoked their partitions")
        do {
            try Failure.wrapping { try pause.begin(self) }
            try awaitIdle(group, coordinator: coordinator, fence: fence)
            let value = try body()
            try endPause(pause)
            return value
        } catch let failure {
            do {
                try endPause(pause)
            } catch {
                let until = TimeExpression.text(pause.expiry)
                throw Failure(
                    """
                    \(failure); the group may stay paused until \(until); resume it with martlet group resume \
                    \(group.shellQuoted)
                    """,
                    code: Failure.Code(rawValue: Failure.exitCode(of: failure)) ?? .failure)
            }
            throw failure
        }
    }

    private func endPause(_ pause: TemporaryPause) throws {
        try Failure.wrapping { try pause.end(self) }
        printDiagnostic("group \(pause.group) \(pause.previous == nil ? "was resumed" : "stays paused, as before")")
    }

    private func awaitIdle(_ group: String, coordinator: Confined<CoordinatorClient>, fence: GroupFence) throws {
        switch try Failure.wrapping({ try fence.awaitIdle(self, coordinator: coordinator) }) {
        case .idle(let removed):
            for member in removed {
                printDiagnostic(
                    """
                    \(member) did not revoke its partitions and was removed from the group to unblock the other \
                    members; it may be stuck, so restart it
                    """)
            }
        case .interrupted: throw Failure("interrupted; no offsets were changed")
        case .busy:
            throw Failure(
                """
                members of group \(group) have not revoked their partitions; no offsets were changed; martlet \
                group members \(group.shellQuoted) lists them
                """)
        }
    }
}
