// The list of queues, with their messages in the words of RabbitMQ's first page. Only the leaders of the queues on the page are asked.

import Basics
import Client

enum QueueList {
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
        func count(_ number: Int?) -> Html { number.map { "\(Figures.count($0))" } ?? "–" }
        var dead = count(queue.deadCount.map { Int(clamping: $0) })
        if let topic = queue.letterTopic, queue.deadCount ?? 0 > 0 {
            dead = "<a href=\"dead-letters?name=\(query: topic)\">\(dead)</a>"
        }
        return [
            "<a href=\"share-group?name=\(query: queue.topic)\">\(queue.name)</a>", count(queue.readyCount),
            count(queue.records?.acquired),
            count(queue.records?.delayed), dead, "<a href=\"topic?name=\(query: queue.topic)\">\(queue.topic)</a>",
        ]
    }
}
