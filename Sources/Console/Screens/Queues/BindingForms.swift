// The bindings of a queue or an exchange, and the forms that add and remove one.

import AdminClient
import Bytes
import Client

enum BindingForms {
    enum Direction: String {
        case incoming, outgoing
    }

    static func table(_ direction: Direction, of place: AmqpPlace, _ visit: Visit) throws -> Html {
        let isIncoming = direction == .incoming
        let end = place.kind == .queue ? [] : [isIncoming ? "destination" : "source"]
        let list = try ApiList(place.path + ["bindings"] + end, visit, page: direction.rawValue)
        var table = Table(
            isIncoming ? "Bindings to here" : "Bindings from here",
            [.text(isIncoming ? "From exchange" : "To"), .text("Routing key"), .text("Arguments"), .text("")])
        table.empty = isIncoming ? "No exchange sends its messages here." : "Nothing is bound to this exchange."
        list.fill(&table) { binding in
            let source = AmqpPlace(.exchange, binding["source"].text, in: place.host)
            let kind = AmqpPlace.Kind(rawValue: binding["destination_type"].text) ?? .queue
            let target = AmqpPlace(kind, binding["destination"].text, in: place.host)
            // Encoded, since a form would change the control characters in a name.
            let ends = Query().with(
                ("source", source.name), ("kind", kind.rawValue), ("target", target.name), ("key", binding["properties_key"].text))
            let button = ActionButton(
                title: "Unbind", fields: [("binding", ends.text)],
                meaning: "Unbind \(target.name) from \(source.name) with the key “\(binding["routing_key"].text)”")
            return [
                isIncoming ? source.link : "<span class=\"off\">\(kind.rawValue)</span> \(target.link)",
                "<span class=\"name\">\(binding["routing_key"].text)</span>", binding["arguments"].lines,
                source.isDefaultExchange ? .none : button.html(for: visit.person),
            ]
        }
        return table.html
    }

    static func unbind(_ form: Query, at place: AmqpPlace, _ person: Person) throws -> Reply {
        let ends = Query(form["binding"])
        guard let kind = AmqpPlace.Kind(rawValue: ends["kind"]) else { throw Problem.incompleteForm }
        let target = AmqpPlace(kind, ends.exact("target"), in: place.host)
        try person.api(.delete, path(from: ends.exact("source"), to: target) + [ends.exact("key")])
        return .redirect(place.address())
    }

    /// The form of a queue asks where its messages shall come from, and that of an exchange where they shall go.
    static func bind(_ visit: Visit) throws -> Reply {
        let (place, form) = (AmqpPlace(visit), visit.form ?? Query())
        let object = try visit.person.api(.get, place.path)
        let (other, isQueue) = (form.exact("other"), place.kind == .queue)
        let outcome = try FormOutcome(visit) { form in
            guard !other.isEmpty else { throw Problem("Write the name of the other end. Nothing was changed.") }
            let target = isQueue ? place : AmqpPlace(AmqpPlace.Kind(rawValue: form["kind"]) ?? .queue, other, in: place.host)
            let terms: [(String, Json)] = [
                ("routing_key", .string(form.exact("key"))), ("arguments", .object(try form.pairs(in: "arguments"))),
            ]
            try visit.person.api(.post, path(from: isQueue ? other : place.name, to: target), body: terms)
            return .none
        }
        if visit.form != nil, outcome.status == 200 { return .redirect(place.address()) }
        let kinds = Field.menu("To", "kind", [("queue", "a queue"), ("exchange", "an exchange")], chosen: form["kind"])
        let command = isQueue ? place : AmqpPlace(.queue, "QUEUE", in: place.host)
        let body: Html = """
            \(outcome.html)
            <form method="post" class="stacked">\(Layout.token(visit.person))
            \(isQueue ? .none : kinds)
            \(Field(title: isQueue ? "From the exchange" : "Its name", name: "other", value: other, more: " required").html)
            \(Field(title: "Routing key", name: "key", value: form.exact("key")).html)
            \(Field.lines("Arguments, one NAME=VALUE in a line", "arguments", form.exact("arguments"), rows: 2))
            <button>Add the binding</button>
            </form>
            \(Layout.commands(command.command("bind", [isQueue ? "EXCHANGE" : place.name, "KEY"])))
            """
        return place.page(.bind, object, body, status: outcome.status)
    }

    private static func path(from source: String, to target: AmqpPlace) -> [String] {
        ["bindings", target.host, "e", source, target.kind == .queue ? "q" : "e", target.name]
    }
}
