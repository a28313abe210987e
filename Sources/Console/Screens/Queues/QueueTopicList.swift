// The queues whose topics a person may see: the list for those who may not ask the management API. Only the leaders of the queues
// on the page are asked.

import AdminClient
import Basics
import Client

enum QueueTopicList {
    static func show(_ visit: Visit) throws -> Reply {
        let word = visit.query["q"].lowercased()
        let found = try QueueReport.queues(visit.person).filter { word.isEmpty || $0.name.lowercased().contains(word) }
        var table = Table(
            "Queues",
            [.text("Queue"), .number("Ready"), .number("Unacked"), .number("Delayed"), .number("Dead letters"), .text("Topic")])
        var shown: [TopicInfo] = []
        var pages = table
        pages.fill(found, visit.query) { queue in
            shown.append(queue)
            return []
        }
        let reports = Dictionary(try QueueReport.all(shown, visit.person).map { ($0.topic, $0) }) { first, _ in first }
        table.fill(found, visit.query) { reports[$0.name].map(row) ?? [] }
        table.empty = word.isEmpty ? "There are no queues. martlet queue create makes one." : "No queue has “\(word)” in its name."
        let body: Html = """
            <div class="title"><h1>Queues</h1></div>
            \(Field.search("Find a queue", visit.query))
            <p class="count" role="status">\(Figures.count(found.count, "queue"))</p>
            \(table.html)
            \(Layout.commands(["martlet", "queue", "list"]))
            """
        return .page(Page(title: "Queues", section: .queues, body: body, isLive: true))
    }

    private static func row(_ queue: QueueReport) -> [Html] {
        [
            "<a href=\"share-group?name=\(query: queue.topic)\">\(queue.name)</a>", QueueReport.cell(queue.readyCount),
            QueueReport.cell(queue.records?.acquired), queue.delayed, queue.deadLetters,
            "<a href=\"topic?name=\(query: queue.topic)\">\(queue.topic)</a>",
        ]
    }
}

extension QueueReport {
    /// Those of the API's queues that are logs, by their topics. Whoever must not see a topic sees the rest.
    static func all(behind queues: [ApiObject], _ person: Person) -> [String: QueueReport] {
        let topics = queues.filter { $0["type"].text != "stream" }.map { $0["topic"].text }.filter { !$0.isEmpty }
        guard person.hasKafkaAccess, !topics.isEmpty, let reports = try? all(QueueReport.queues(among: topics, person), person)
        else { return [:] }
        return Dictionary(reports.map { ($0.topic, $0) }) { first, _ in first }
    }

    fileprivate static func cell(_ number: Int?) -> Html { number.map { "\(Figures.count($0))" } ?? "–" }

    var delayed: Html { QueueReport.cell(records?.delayed) }

    /// Their number, with the way to them.
    var deadLetters: Html {
        let count = QueueReport.cell(deadCount.map { Int(clamping: $0) })
        guard let letterTopic, deadCount ?? 0 > 0 else { return count }
        return "<a href=\"dead-letters?name=\(query: letterTopic)\">\(count)</a>"
    }
}
