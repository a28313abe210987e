// One record with all its parts. A dead letter can go back to the topic that it came from.

import Basics
import Bytes
import Client
import Environment
import Reactor
import Records

enum RecordPage {
    /// Limit of the search for an older record.
    private static let searchTime: Duration = .milliseconds(300)

    static func address(_ partition: TopicPartition, _ offset: Offset) -> Html {
        "record?name=\(query: partition.topic)&amp;partition=\(partition.partition)&amp;offset=\(offset.rawValue)"
    }

    static func link(_ partition: TopicPartition, _ offset: Offset) -> Html {
        "<a href=\"\(address(partition, offset))\">\(partition.description) offset \(offset.rawValue)</a>"
    }

    static func show(_ visit: Visit) throws -> Reply {
        let topic = try visit.person.topic(visit.query["name"])
        guard let number = Int32(visit.query["partition"]), let offset = Int64(visit.query["offset"]) else {
            throw Problem("The address of this page lacks the partition or the offset.", status: 404)
        }
        let partition = TopicPartition(topic.name, number)
        guard let found = try visit.person.record(at: Offset(offset), of: partition) else {
            throw Problem("There is no record at offset \(offset) of \(partition). It was deleted, or never was.", status: 404)
        }
        let record = found.record
        let own = DeadLetter(record, in: partition)
        let origin = own.topic == nil || own.topic == topic.name ? nil : own
        var originals = OriginalReader(visit.person)
        let original = try origin.flatMap { $0.hasContent ? nil : try originals.original(of: $0) }
        if visit.query.has("file") {
            let value = original?.value ?? record.value ?? .empty
            let name = "\(topic.name)-\(number)-\(offset).\(RecordText.fileEnding(value))"
            return .file(name: name, type: "application/octet-stream", value)
        }
        if let form = visit.form { return try putBack(origin, form, visit.person) }
        let body: Html = """
            \(Layout.path(("Topics", "topics"), (topic.name, "topic?name=\(Query.encoded(topic.name))")))
            <div class="title"><h1>Record \(offset)</h1>\(try neighbours(record.offset, partition, visit.person))</div>
            \(try origin.map { try letter($0, original, visit.person) } ?? .none)
            \(Layout.facts([
                ("Time", Figures.time(record.timestamp)), ("Partition", "\(number)"), ("Offset", "\(offset)"),
                ("Size of the value", "\(Figures.bytes(found.valueSize))"),
            ]))
            <h2>Key</h2>\(RecordText.block(original?.key ?? record.key))
            <h2>Value</h2>\(RecordText.block(original?.value ?? record.value))
            <p><a class="button quiet" href="?\(visit.query.with(("file", "1")).text)">Save the value as a file</a></p>
            <h2>Headers</h2>\(headers(record).html)
            \(Layout.commands(["martlet", "consume", topic.name, "-p", "\(number)", "--offset", "\(offset)", "-n", "1", "-o", "json"]))
            """
        return .page(Page(title: "Record \(offset) of \(partition)", section: .topics, body: body))
    }

    /// Links to the nearest records. Between two records there may be offsets without one: markers of transactions, and those that
    /// compaction has removed.
    private static func neighbours(_ offset: Offset, _ partition: TopicPartition, _ person: Person) throws -> Html {
        func link(_ found: FoundRecord?, _ text: String) -> Html {
            found.map { "<a class=\"button quiet\" href=\"\(address(partition, $0.record.offset))\">\(text)</a> " } ?? .none
        }
        let clock = SystemClock()
        let end = clock.now + searchTime
        let older = try person.lastRecord(of: partition, below: offset) { clock.now >= end }
        return "<span>\(link(older, "Older"))\(link(try person.firstRecord(of: partition, from: offset + 1), "Newer"))</span>"
    }

    private static func headers(_ record: Record) -> Table {
        var table = Table("Headers", [.text("Name"), .text("Value")])
        table.empty = "This record has no headers."
        table.rows = record.headers.map { ["\($0.key)", RecordText.preview($0.value, whole: $0.value?.count ?? 0)] }
        return table
    }

    // MARK: Dead letters

    /// `original` is the record that failed, if only its topic has it.
    private static func letter(_ letter: DeadLetter, _ original: OriginalRecord?, _ person: Person) throws -> Html {
        let source = letter.topic ?? ""
        let letters = try? DeadLetterTopic(letter.partition.topic, person)
        let isBack = letters?.partitions.first { $0.partition == letter.partition }?.isReturned(letter.record.offset) ?? false
        let place = letter.source.map { link($0.partition, $0.offset) } ?? "<a href=\"topic?name=\(query: source)\">\(source)</a>"
        let content: Html =
            letter.hasContent
            ? .none
            : original == nil ? " That record is gone." : " Key and value below are those of that record."
        let title = isBack ? "Put back into \(source) again" : "Put back into \(source)"
        let button = ActionButton(title: title, action: isBack ? "again" : "back", style: isBack ? "quiet" : "")
        let hint =
            isBack
            ? "It was put back already. Once more, and its work may be done twice."
            : "The topic gets a copy at its end. This record stays here, marked as put back."
        let heading = isBack ? "This dead letter was put back." : "This is a dead letter."
        return """
            <section class="box \(isBack ? "good" : "note")">
            <p><strong>\(heading)</strong> It comes from \(place).\(content)</p>
            \(letter.explanation.map { "<p>Reason: \($0)</p>" as Html } ?? .none)
            <div class="actions">\(button.html(for: person))
            <a class="button quiet" href="dead-letters?name=\(query: letter.partition.topic)">All dead letters</a></div>
            <p class="hint">\(hint)</p>
            </section>
            """
    }

    private static func putBack(_ letter: DeadLetter?, _ form: Query, _ person: Person) throws -> Reply {
        guard let letter, let topic = letter.topic else {
            throw Problem("The headers of this record do not say from which topic it comes.")
        }
        let letters = letter.partition.topic
        var work = RedriveRun(try DeadLetterTopic(letters, person), person)
        let note: Html
        do {
            if let delivery = try work.bringBack(letter, isRepeated: form["action"] == "again") {
                let address = RecordPage.address(TopicPartition(delivery.topic, delivery.partition), delivery.offset)
                note = Layout.note(.good, "<a href=\"\(address)\">\(topic) has the record again</a>, at its end.")
            } else {
                note = Layout.note(.note, "This dead letter was put back before. Nothing was written.")
            }
        } catch let problem as RedriveRun.Problem {
            throw Problem("\(DeadLetterPages.text(problem)) Nothing was written.")
        }
        let body: Html = """
            \(Layout.path(("Topics", "topics"), (letters, "topic?name=\(Query.encoded(letters))")))
            <h1>Put back</h1>
            \(note)
            <p><a class="button" href="dead-letters?name=\(query: letters)">Back to the dead letters</a></p>
            """
        return .page(Page(title: "Put back", section: .topics, body: body))
    }
}
