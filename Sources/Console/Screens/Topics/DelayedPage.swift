// The delayed records that wait for a topic, and a way to cancel one.

import AdminClient
import Basics
import Client

enum DelayedPage {
    private static let rowsMax = 100

    static func show(_ visit: Visit) throws -> Reply {
        let topic = try visit.person.topic(visit.query["name"])
        if let form = visit.form {
            let done: DelayedRecords = try visit.person.ask {
                $0.cancelDelayedRecords(of: topic.name, .id(form["id"]), completion: $1)
            }
            guard done.cancelledCount > 0 else {
                throw Problem(done.isWhole ? "The record has appeared already, or was cancelled." : gap, status: 409)
            }
            return .redirect("topic-delayed?name=\(Query.encoded(topic.name))")
        }
        return try TopicHead.page(topic, .delayed, visit) {
            let key = visit.query["q"]
            let found: DelayedRecords = try visit.person.ask { admin, done in
                admin.delayedRecords(of: topic.name, key.isEmpty ? .all : .key(key), count: rowsMax, completion: done)
            }
            let total = found.counts[topic.name] ?? 0
            var table = Table(
                "The next records that are due",
                [.text("Due"), .number("Partition"), .text("Key"), .text("Value"), .text("Id"), .text("Action")])
            table.empty =
                key.isEmpty ? "No record waits. One with the header martlet-delay=30s would." : "No record with this key waits."
            table.fill(found.rows, visit.query) { row in
                [
                    "\(TimeExpression.text(row.due))", "\(row.partition)", "\(row.key ?? "–")", "\(row.value ?? "–")", "\(row.id)",
                    ActionButton(title: "Cancel", fields: [("id", row.id)], meaning: "Cancel \(row.id)").html(for: visit.person),
                ]
            }
            return """
                \(Field.search("Find by the whole key", visit.query, more: Field.hidden("name", topic.name)))
                <p class="count" role="status">\(Figures.count(total, "record")) waiting\(total > rowsMax ? "; here are the first" : "")</p>
                \(found.isWhole ? .none : Layout.note(.warning, "\(gap)"))
                \(table.html)
                """
        }
    }

    private static let gap = "Some logs of delayed records have no leader that responds. Try again when the cluster is healthy."
}
