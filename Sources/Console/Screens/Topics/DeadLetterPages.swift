// The dead letters of a topic: where they came from, and the way back of all that wait.

import Basics
import Bytes
import Client
import Environment
import Reactor
import Records

enum DeadLetterPages {
    /// Time to count where the dead letters go.
    private static let countingTime: Duration = .seconds(1)
    /// Time of one request to bring them back. The rest waits for the next one.
    private static let workTime: Duration = .seconds(20)

    private static let shownMax = 50

    static func show(_ visit: Visit) throws -> Reply {
        let topic = try visit.person.topic(visit.query["name"])
        return try TopicHead.page(topic, .deadLetters, visit) {
            let note = try visit.form.map { try change($0, topic.name, visit.person) } ?? .none
            let letters = try DeadLetterTopic(topic.name, visit.person)
            return """
                \(note)
                \(Layout.facts([
                    ("Waiting", "\(Figures.count(letters.waitingCount))"), ("Put back", "\(Figures.count(letters.redrivenCount))"),
                ]))
                \(letters.waitingCount > 0 ? waiting(letters, visit) : "<p>No dead letter waits here.</p>")
                \(Layout.commands(
                    ["martlet", "dlq", "peek", topic.name], ["martlet", "dlq", "redrive", topic.name, "--execute"],
                    ["martlet", "dlq", "purge", topic.name]))
                """
        }
    }

    /// What can be done with all of them comes first: the list may be long.
    private static func waiting(_ letters: DeadLetterTopic, _ visit: Visit) -> Html {
        if visit.query.has("delete") { return deletion(letters, visit) }
        let clock = SystemClock()
        let end = clock.now + countingTime
        var work = RedriveRun(letters, visit.person)
        work.skipsMissing = true
        let list: Html = "<h2>Why they are here</h2>\((try? list(letters, visit.person).html) ?? .none)"
        let isWhole: Bool
        do {
            isWhole = try work.run(isExecuted: false, isOver: { clock.now >= end })
        } catch {
            return "\(Layout.note(.warning, "\(text(error))"))\(form(visit, letters, needsTopic: true))\(list)"
        }
        var table = Table("Where they go", [.text("Topic"), .number("Records")])
        table.fill(work.moved.sorted { $0.key < $1.key }, visit.query) { name, count in
            ["<a href=\"topic?name=\(query: name)\">\(name)</a>", "\(Figures.count(count))\(isWhole ? "" : " and more")"]
        }
        let gone: Html =
            work.skipped == 0
            ? .none
            : Layout.note(
                .warning, "\(Figures.count(work.skipped, "dead letter")) only name a record that is gone. They are left out.")
        return "\(form(visit, letters, needsTopic: false))\(gone)\(list)<h2>Where they go</h2>\(table.html)"
    }

    /// The oldest that wait, with their reasons. Values that only the topics of the records have are read as long as there is time.
    private static func list(_ topic: DeadLetterTopic, _ person: Person) throws -> Table {
        let (letters, clock) = (try topic.waitingLetters(atMost: shownMax, person), SystemClock())
        let end = clock.now + countingTime
        var table = Table(
            "Dead letters that wait, oldest first",
            [.text("Time (UTC)"), .text("Dead letter"), .text("Comes from"), .text("Value"), .text("Reason"), .text("")])
        var originals = OriginalReader(person)
        table.rows = letters.map { letter in
            let source = letter.source.map { RecordPage.link($0.partition, $0.offset) }
            let original = letter.hasContent || clock.now < end ? try? originals.original(of: letter) : nil
            let (address, offset) = (RecordPage.address(letter.partition, letter.record.offset), letter.record.offset.rawValue)
            let button = ActionButton(title: "Put back", address: address, action: "back", meaning: "Put offset \(offset) back")
            return [
                Figures.time(letter.record.timestamp, withZone: false),
                "<a href=\"\(address)\">offset \(offset)</a>", source ?? "\(letter.topic ?? "–")",
                original.map { RecordText.preview($0.value, whole: $0.value?.count ?? 0) } ?? "–",
                "\(letter.explanation ?? "–")",
                letter.topic == nil ? .none : button.html(for: person),
            ]
        }
        return table
    }

    private static func form(_ visit: Visit, _ letters: DeadLetterTopic, needsTopic: Bool) -> Html {
        """
        <form method="post" class="bar">\(Layout.token(visit.person))
        <div class="grow">\(Field(
            title: "Into another topic", name: "target", example: "each into its own", more: needsTopic ? " required" : .none).html)</div>
        <span class="actions"><button>Put all \(Figures.count(letters.waitingCount)) back</button>
        <a class="button quiet" href="?\(visit.query.with(("delete", "1")).text)">Delete all</a></span>
        </form>
        <p class="hint">Each comes back once, with its key, value and headers. Those that came back one by one are left out.</p>
        """
    }

    // MARK: The end of dead letters

    /// The form has the ends of the partitions, so that a dead letter that comes meanwhile stays.
    private static func deletion(_ letters: DeadLetterTopic, _ visit: Visit) -> Html {
        let ends = letters.partitions.filter { $0.end > $0.start }.map { "\($0.partition.partition):\($0.end)" }
        return """
            <section class="box warning">
            <p><strong>Delete \(Figures.count(letters.waitingCount, "dead letter")) for ever?</strong> Nobody will work on these records.</p>
            <form method="post" action="?name=\(query: letters.name)" class="actions">\(Layout.token(visit.person))
            \(Field.hidden("ends", ends.joined(separator: ",")))
            <button class="danger" name="action" value="delete">Delete them</button>
            <a class="button quiet" href="dead-letters?name=\(query: letters.name)">Cancel</a>
            </form>
            </section>
            """
    }

    private static func change(_ form: Query, _ topic: String, _ person: Person) throws -> Html {
        guard form["action"] == "delete" else { return try bringBack(form, topic, person) }
        let ends = form["ends"].split(separator: ",").compactMap { pair -> (TopicPartition, Offset)? in
            let parts = pair.split(separator: ":")
            guard parts.count == 2, let partition = Int32(parts[0]), let end = Int64(parts[1]), end >= 0 else { return nil }
            return (TopicPartition(topic, partition), Offset(end))
        }
        guard !ends.isEmpty else { throw Problem("This form is not complete. Nothing was deleted.") }
        let outcomes: [FoundOffset] = try person.ask { $0.deleteRecords(ends, completion: $1) }
        if let error = outcomes.lazy.compactMap(\.error).first { throw error }
        return Layout.note(.good, "The dead letters are deleted.")
    }

    private static func bringBack(_ form: Query, _ topic: String, _ person: Person) throws -> Html {
        let clock = SystemClock()
        let end = clock.now + workTime
        var work = RedriveRun(try DeadLetterTopic(topic, person), person)
        work.target = form["target"].isEmpty ? nil : form["target"]
        work.skipsMissing = true
        do {
            let isDone = try work.run(isExecuted: true, isOver: { clock.now >= end })
            let count = work.moved.values.reduce(0, +)
            let text = "\(Figures.count(count, "record")) \(count == 1 ? "is" : "are") back"
            return Layout.note(isDone ? .good : .warning, isDone ? "\(text)." : "\(text) so far. Go on with the rest.")
        } catch let problem as RedriveRun.Problem {
            return Layout.note(.bad, "\(text(problem))")
        }
    }

    /// Why dead letters cannot come back.
    static func text(_ error: any Error) -> String {
        switch error as? RedriveRun.Problem {
        case .unknownSource(let letter): "The record at \(letter.name) does not say from which topic it comes. Name one for it."
        case .missingTopic(let letter, let topic):
            "The record at \(letter.name) comes from the topic \(topic), which does not exist. Name another one."
        case .tooManyMarks(let letter):
            "Too many dead letters behind \(letter.name) came back one by one. Put the others back together."
        case .missingRecord(let letter): "The dead letter at \(letter.name) only names a record that is gone."
        case nil: "\(error)"
        }
    }
}
