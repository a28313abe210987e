// Formats Kafka Streams groups (KIP-1071) for CLI output: member tasks, the topology, and the reason a group is not
// ready.

import AdminClient
import Basics
import Bytes
import ClientCore
import CommandKit

enum GroupTasks {
    /// The task columns. STANDBY includes warm-up tasks. TARGET shows a member's target active tasks while they differ
    /// from its current ones.
    static var columns: [Listing<DescribedMember>.Column] {
        func text(_ tasks: [String]?) -> String { list(tasks ?? []).cell }
        func document(_ tasks: DescribedTasks.Assignment?) -> Json {
            guard let tasks else { return .null }
            return .object([
                ("active", list(tasks.active)), ("standby", list(tasks.standby)), ("warmup", list(tasks.warmup)),
            ])
        }
        return [
            .json("process") { .optional($0.streams?.process) }, .json("endpoint") { .optional($0.streams?.endpoint) },
            .json("tasks") { document($0.streams?.current) }, .json("target_tasks") { document($0.streams?.target) },
            .table("ACTIVE") { text($0.streams?.current.active) },
            .table("STANDBY") { text($0.streams.map { $0.current.standby + $0.current.warmup }) },
            .table("TARGET") { member in
                let target = member.streams?.target.active
                return member.streams?.current.active == target ? "-" : target == [] ? "none" : text(target)
            },
        ]
    }

    /// The JSON fields specific to streams groups. Empty for other group types.
    static func fields(_ group: DescribedGroup, history: GroupHistory?) -> [(String, Json)] {
        guard group.type == "streams" else { return [] }
        let parts = group.subtopologies.map { part in
            Json.object([
                ("id", .string(part.id)), ("reads", list(part.sourceTopics)), ("writes", list(part.sinkTopics)),
                ("changelogs", list(part.changelogs)),
            ])
        }
        return [("subtopologies", .array(parts)), ("problem", .optional(history?.problem?.reason))]
    }

    /// Explains why the streams application cannot run; nil if no problem is known.
    static func note(_ group: DescribedGroup, history: GroupHistory?) -> String? {
        if let problem = history?.problem {
            return
                """
                group \(group.id.printable): \(problem.reason.printable)\ngroup \(group.id.printable): \
                \(problem.remedy.printable)
                """
        }
        // Apache Kafka coordinators report the reason only to the members.
        return group.state == "NotReady"
            ? "group \(group.id.printable): it is not ready; check its members' logs for the reason" : nil
    }

    private static func list(_ names: [String]) -> Json { .array(names.map(Json.string)) }
}
