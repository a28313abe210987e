// What commands print of streams groups: the tasks of members, the topology, and why the application does not run.

import AdminClient
import Basics
import Bytes
import Client
import CommandKit

enum GroupTasks {
    /// The tasks of members. TARGET has the active tasks that a member shall get, while they differ from its present ones.
    static var columns: [Listing<DescribedMember>.Column] {
        func text(_ tasks: [String]?) -> String { list(tasks ?? []).cell }
        func document(_ tasks: DescribedTasks.Assignment?) -> Json {
            guard let tasks else { return .null }
            return .object([("active", list(tasks.active)), ("standby", list(tasks.standby)), ("warmup", list(tasks.warmup))])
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

    /// The fields of a group in JSON; none unless it is a streams group.
    static func fields(_ group: DescribedGroup, _ history: GroupHistory?) -> [(String, Json)] {
        guard group.type == "streams" else { return [] }
        let parts = group.subtopologies.map { part in
            Json.object([
                ("id", .string(part.id)), ("reads", list(part.reads)), ("writes", list(part.writes)),
                ("changelogs", list(part.changelogs)),
            ])
        }
        return [("subtopologies", .array(parts)), ("problem", .optional(history?.problem?.reason))]
    }

    /// Says why the application does not run; nil if it may.
    static func note(_ group: DescribedGroup, _ history: GroupHistory?) -> String? {
        if let problem = history?.problem {
            return
                "group \(group.id.printable): \(problem.reason.printable)\ngroup \(group.id.printable): \(problem.remedy.printable)"
        }
        // Coordinators of Apache Kafka tell only the members.
        return group.state == "NotReady" ? "group \(group.id.printable): it is not ready; the logs of its members say why" : nil
    }

    private static func list(_ names: [String]) -> Json { .array(names.map(Json.string)) }
}
