// The forms that delete a topic, or all of its records.

import Basics
import Client

enum TopicRemoval {
    static func delete(_ visit: Visit) throws -> Reply {
        try show(visit, "Delete \(visit.query["name"])", { "This deletes the topic with \($0), at once and for ever." }) {
            topic, person in
            let outcomes: [Admin.Outcome] = try person.ask { $0.deleteTopics([topic.name], completion: $1) }
            if let error = outcomes.first?.error { throw error }
            return .redirect("topics")
        }
    }

    static func empty(_ visit: Visit) throws -> Reply {
        try show(visit, "Delete all records", { "This deletes \($0), at once and for ever. The topic and its settings stay." }) {
            topic, person in
            // -1 stands for all records that consumers can read.
            let all = topic.partitions.map { (TopicPartition(topic.name, $0.partition), Offset(-1)) }
            let outcomes: [FoundOffset] = try person.ask { $0.deleteRecords(all, completion: $1) }
            if let error = outcomes.lazy.compactMap(\.error).first { throw error }
            return .redirect("topic?name=\(Query.encoded(topic.name))")
        }
    }

    /// Asks for the name of the topic before `remove` runs.
    private static func show(
        _ visit: Visit, _ button: String, _ warning: (String) -> String, _ remove: (TopicInfo, Person) throws -> Reply
    ) throws -> Reply {
        let topic = try visit.person.topic(visit.query["name"])
        var problem: Problem?
        if let form = visit.form {
            if form["topic"] == topic.name { return try remove(topic, visit.person) }
            problem = Problem("The name is not that of this topic. Nothing was deleted.", at: "topic")
        }
        return try TopicHead.page(topic, nil, visit) {
            let count = TopicFigures.all([topic], visit.person)[topic.name]?.records
            let records = count.map { Figures.count($0, "record") } ?? "all records"
            return """
                \(Layout.note(.warning, "\(warning(records))"))
                <form method="post" class="stacked">\(Layout.token(visit.person))
                \(Field(title: "Write the name of the topic", name: "topic", more: " required", problem: problem).html)
                <button class="danger">\(button)</button>
                </form>
                """
        }
    }
}
