// The records of a topic, newest first. Each request searches for `stepTime` and returns its results. The script of the page then
// requests the next part, until there are enough results. So a search ends when its page is left, and shows how far it has come.

import Basics
import Bytes
import Client
import Environment
import Reactor
import Records

enum TopicRecords {
    /// The time for which one request searches.
    private static let stepTime: Duration = .milliseconds(300)
    private static let fetchedBytesMax = 4 << 20

    static func show(_ visit: Visit) throws -> Reply {
        let topic = try visit.person.topic(visit.query["name"])
        let query = RecordQuery(query: visit.query, topic: topic)
        if visit.query.has("part") { return .part(try results(query, visit.person)) }
        if visit.query.has("file") { return try RecordExport.file(query, visit.person) }
        // The newest records come by themselves, until somebody searches or looks at older ones.
        let isLive = !query.isNarrowed && !visit.query.has("at")
        return try TopicHead.page(topic, .records, visit, isLive: isLive) {
            let summary = TopicSummary.html(topic, visit.person)
            var found: Html
            do {
                found = try results(query, visit.person)
            } catch let problem as Problem {
                found = Layout.note(.bad, "\(problem.text)")
            }
            return "\(summary)\(form(query))<div id=\"found\" data-search>\(found)</div>"
        }
    }

    // MARK: The form

    private static func form(_ query: RecordQuery) -> Html {
        func field(_ name: String, _ title: String, _ example: String = "") -> Html {
            Field(title: title, name: name, value: query.query.exact(name), example: example).html
        }
        let text = Field(title: "Value contains", name: "text", value: query.query.exact("text"), more: " data-focus")
        let plain: Html = "topic?name=\(query: query.topic.name)"
        let clear: Html = query.isNarrowed ? "<a class=\"button quiet\" href=\"\(plain)\">Clear</a>" : .none
        return """
            <form class="search" role="search" aria-label="Records">
            \(Field.hidden("name", query.topic.name))
            <div class="wide">\(text.html)</div>
            \(field("key", "Key contains"))
            \(field("header", "Header", "name=value"))
            \(field("from", "From (UTC)", "-2h or 2026-11-21 09:41"))
            \(field("to", "Until (UTC)", "now"))
            \(field("partition", "Partition", "all"))
            <div class="actions wide"><button>Search</button>\(clear)
            <button class="quiet" name="file" value="1">Save what is found</button></div>
            </form>
            """
    }

    // MARK: Results

    private static func results(_ query: RecordQuery, _ person: Person) throws -> Html {
        var search = try query.search(person)
        let before = search.remaining
        let clock = SystemClock()
        let end = clock.now + stepTime
        let found = try search.advance(limit: query.wanted, isOver: { clock.now >= end }) { blocks in
            try fetch(query.filter, blocks, person)
        }
        let searched = query.searched + before - search.remaining
        let isFull = found.count >= query.wanted
        let reached = query.filter.isEmpty ? nil : isFull ? found.last?.record.timestamp : search.reached
        let next = query.continued(search, searched: searched, want: isFull ? RecordQuery.pageSize : query.wanted - found.count)
        let hasLetters = found.contains { item in
            DeadLetter(item.record, in: item.partition).topic.map { $0 != query.topic.name } ?? false
        }
        return """
            \(hasLetters ? letters(query.topic.name) : .none)
            \(progress(search, searched, reached, showsAll: query.filter.isEmpty, isFull: isFull, next))
            \(searched + search.remaining == 0 ? .none : table(found, query, isWhole: search.remaining == 0).html)
            """
    }

    static func fetch(_ filter: RecordFilter, _ blocks: [RecordSearch.Block], _ person: Person) throws -> [FetchedRecords] {
        try person.ask { $0.fetchMatching(filter, in: blocks, bytesMax: fetchedBytesMax, completion: $1) }
    }

    private static func letters(_ topic: String) -> Html {
        Layout.note(
            .note,
            "<strong>Here are dead letters:</strong> records that somebody could not process. <a href=\"dead-letters?name=\(query: topic)\">See why, and put them back</a>."
        )
    }

    private static func progress(
        _ search: RecordSearch, _ searched: Int64, _ reached: Timestamp?, showsAll: Bool, isFull: Bool, _ next: Query
    ) -> Html {
        let all = searched + search.remaining
        guard all > 0 else { return "<p class=\"progress\" role=\"status\">There are no records here.</p>" }
        let reached = reached.map { ", back to \(Figures.time($0))" as Html } ?? .none
        let text: Html =
            showsAll
            ? "The newest \(Figures.count(searched)) of \(Figures.count(all, "record"))\(reached)."
            : "Searched \(Figures.count(searched)) of \(Figures.count(all, "record"))\(reached)."
        guard search.remaining > 0 else {
            return "<p class=\"progress\" role=\"status\">\(showsAll ? "All" : "Searched all") \(Figures.count(all, "record")).</p>"
        }
        let address: Html = "?\(next.text)"
        let kind: Html = isFull ? .none : " data-goes-on"
        return """
            <div class="progress"\(kind) data-next="\(address)">
            <p role="status">\(text)</p>
            \(isFull ? .none : "<progress max=\"\(all)\" value=\"\(searched)\" aria-label=\"Searched\"></progress>")
            <a class="button quiet" href="\(address)">\(isFull ? "Show older ones" : "Search on")</a>
            </div>
            """
    }

    private static func table(_ found: [FoundRecord], _ query: RecordQuery, isWhole: Bool) -> Table {
        var table = Table(
            "Records, newest first", [.text("Time (UTC)"), .number("Partition"), .number("Offset"), .text("Key"), .text("Value")])
        table.empty = query.filter.isEmpty ? "" : isWhole ? "Nothing found." : "Nothing found so far."
        table.rows = found.map { found in
            let (record, number) = (found.record, found.partition.partition)
            return [
                Figures.time(record.timestamp, withZone: false), "\(number)",
                "<a href=\"\(RecordPage.address(found.partition, record.offset))\">\(record.offset.rawValue)</a>",
                RecordText.preview(record.key, whole: record.key?.count ?? 0),
                RecordText.preview(record.value, whole: found.valueSize),
            ]
        }
        return table
    }
}
