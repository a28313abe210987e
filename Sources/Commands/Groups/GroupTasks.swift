// What commands print of streams groups: the tasks of members, the topology, and why the application does not run.

import Basics
import Bytes
import Client

enum GroupTasks {
    /// The members with their tasks. TARGET has the active tasks that a member shall get, while they differ from its present ones.
    static func table(_ group: DescribedGroup, heard: (DescribedMember) -> String) -> TextTable {
        func text(_ tasks: [String]?) -> String { tasks?.isEmpty ?? true ? "-" : (tasks ?? []).joined(separator: ",") }
        var table = TextTable(
            "GROUP", "MEMBER-ID", "INSTANCE-ID", "HOST", "CLIENT-ID", "PROCESS", "EPOCH", "LAST-HEARD", "ACTIVE", "STANDBY",
            "TARGET")
        table.rows = group.members.sorted { $0.id < $1.id }.map { member in
            let (now, target) = (member.streams?.current, member.streams?.target.active)
            let process = member.streams?.process ?? ""
            return [
                group.id, member.id, member.instanceId ?? "-", member.host, member.clientId, process.isEmpty ? "-" : process,
                member.epoch < 0 ? "-" : "\(member.epoch)", heard(member), text(now?.active),
                text(now.map { $0.standby + $0.warmup }), now?.active == target ? "-" : target == [] ? "none" : text(target),
            ]
        }
        return table
    }

    /// The fields of a member in JSON; none unless it is of a streams group.
    static func fields(_ member: DescribedMember) -> [(String, Json)] {
        func document(_ tasks: DescribedTasks.Assignment) -> Json {
            .object([("active", list(tasks.active)), ("standby", list(tasks.standby)), ("warmup", list(tasks.warmup))])
        }
        guard let tasks = member.streams else { return [] }
        return [
            ("process", .string(tasks.process)), ("endpoint", .optional(tasks.endpoint)), ("tasks", document(tasks.current)),
            ("target_tasks", document(tasks.target)),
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
