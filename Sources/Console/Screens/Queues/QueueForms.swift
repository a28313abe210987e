// The forms that take messages from a queue: to look at them, to move them, or to delete them.

import AdminClient
import Basics
import Bytes
import Client

enum QueueForms {
    private static let gottenMax = 50

    // MARK: Looking

    static func messages(_ visit: Visit) throws -> Reply {
        let place = AmqpPlace(visit)
        let queue = try visit.person.api(.get, place.path)
        let outcome = try FormOutcome(visit) { form in
            guard let count = form.number("count"), (1...gottenMax).contains(count) else {
                throw Problem("Write a number from 1 to \(gottenMax).")
            }
            let wish: [(String, Json)] = [
                ("count", .int(count)), ("ackmode", .string("ack_requeue_true")), ("encoding", .string("base64")),
                ("truncate", .int(RecordText.shownMax)),
            ]
            let found = try visit.person.api(.post, place.path + ["get"], body: wish).items
            guard !found.isEmpty else { return Layout.note(.note, "No message is ready.") }
            let them = found.count == 1 ? "it" : "them"
            return Layout.note(
                .good, "Got \(Figures.count(found.count, "message")) and put \(them) back.")
                + found.enumerated().map { message($1, number: $0 + 1, in: place.host) }.joined()
        }
        let count = visit.form?["count"] ?? "1"
        let body: Html = """
            <p>This takes the first messages as a consumer does, and puts them back. That does not count as a delivery.</p>
            <form method="post" class="bar">\(Layout.token(visit.person))
            \(Field(title: "How many", name: "count", value: count, more: " required inputmode=\"numeric\"").html)
            <button>Get messages and put them back</button>
            </form>
            \(outcome.html)
            \(Layout.commands(place.command("get", ["--requeue"])))
            """
        return place.page(.messages, queue, body, status: outcome.status)
    }

    private static func message(_ message: ApiObject, number: Int, in host: String) -> Html {
        let (properties, size) = (message["properties"], message["payload_bytes"].number)
        var facts: [(name: String, value: Html)] = [
            ("Exchange", AmqpPlace(.exchange, message["exchange"].text, in: host).link),
            ("Routing key", "\(message["routing_key"].text)"), ("Redelivered", message["redelivered"].isTrue ? "yes" : "no"),
            ("Size", "\(Figures.bytes(size))"),
        ]
        facts += properties.pairs.filter { $0.name != "headers" }.map { ($0.name, "\($0.text)") }
        let headers = properties["headers"]
        let bytes = ByteSlice(Base64.decode(Array(message["payload"].text.utf8)) ?? [])
        return """
            <h2>Message \(number)</h2>
            \(Layout.facts(facts))
            \(headers.pairs.isEmpty ? .none : "<h3>Headers</h3>" + headers.table("Headers of message \(number)", empty: .none))
            <h3>Body</h3>\(RecordText.block(bytes, whole: size))
            """
    }

    // MARK: Moving

    static func move(_ visit: Visit) throws -> Reply {
        let place = AmqpPlace(visit)
        let destination = visit.form?.exact("destination") ?? ""
        var remaining = 0
        let outcome = try FormOutcome(visit) { form in
            var wish: [(String, Json)] = [("destination", .string(destination))]
            if !form["count"].isEmpty {
                guard let count = form.number("count"), count > 0 else {
                    throw Problem("Write the number in digits, or nothing for all. Nothing was moved.")
                }
                wish.append(("count", .int(count)))
            }
            let done = try visit.person.api(.post, place.path + ["move"], body: wish)
            remaining = done["remaining"].number
            let target = AmqpPlace(.queue, destination, in: place.host).link
            let rest = remaining > 0 ? " \(Figures.count(remaining, "is", "are")) left to move." : ""
            return Layout.note(
                remaining > 0 ? .warning : .good, "Moved \(Figures.count(done["moved"].number, "message")) to \(target).\(rest)")
        }
        let queue = try visit.person.api(.get, place.path)
        let count = remaining > 0 ? "\(remaining)" : outcome.status == 200 ? "" : visit.form?["count"] ?? ""
        let body: Html = """
            \(outcome.html)
            \(Layout.facts(QueueList.counts(queue)))
            <p>This moves ready messages to another queue of the same virtual host, the first ones first. Each leaves this
            queue when the other has stored it.</p>
            <form method="post" class="stacked" data-wait="Moving…">\(Layout.token(visit.person))
            \(Field(title: "To the queue", name: "destination", value: destination, more: " required").html)
            \(Field(title: "How many", name: "count", value: count, example: "all", more: " inputmode=\"numeric\"").html)
            \(remaining > 0 ? "<button autofocus>Go on</button>" as Html : "<button>Move the messages</button>")
            </form>
            \(Layout.commands(place.command("move", [destination.isEmpty ? "DESTINATION" : destination])))
            """
        return place.page(.move, queue, body, status: outcome.status)
    }

    // MARK: Deleting

    static func purge(_ visit: Visit) throws -> Reply {
        let place = AmqpPlace(visit)
        if visit.form != nil {
            try visit.person.api(.delete, place.path + ["contents"])
            return .redirect(place.address())
        }
        let queue = try visit.person.api(.get, place.path)
        let count = queue["messages_ready"].value.integer.map { Figures.count($0, "ready message") } ?? "all ready messages"
        let body: Html = """
            <section class="box warning">
            <p><strong>Delete \(count) for ever?</strong> Those that come until then are deleted, too. Unacked ones stay.</p>
            <form method="post" class="actions">\(Layout.token(visit.person))
            <button class="danger">Delete them</button>
            <a class="button quiet" href="\(place.address())">Cancel</a>
            </form>
            </section>
            \(Layout.commands(place.command("purge")))
            """
        return place.page(.purge, queue, body)
    }
}
