// The form that publishes a message: to an exchange, or through the default one to a queue.

import AdminClient
import Bytes
import Client

enum PublishPage {
    static func show(_ visit: Visit) throws -> Reply {
        let place = AmqpPlace(visit)
        let object = try visit.person.api(.get, place.path)
        let outcome = try FormOutcome(visit) { try publish($0, to: place, visit.person) }
        let form = visit.form ?? Query().with(("properties", "delivery_mode=2"))
        let key = place.kind == .queue ? .none : Field(title: "Routing key", name: "key", value: form.exact("key")).html
        let body: Html = """
            \(outcome.html)
            <form method="post" class="stacked">\(Layout.token(visit.person))
            \(key)
            \(Field.lines("Body", "body", form.exact("body"), rows: 6))
            \(Field.lines("Headers, one NAME=VALUE in a line", "headers", form.exact("headers"), rows: 2))
            \(Field.lines("Properties, such as content_type=application/json", "properties", form.exact("properties"), rows: 2))
            <button>Publish the message</button>
            </form>
            \(Layout.commands(place.command("publish")))
            """
        return place.page(.publish, object, body, status: outcome.status)
    }

    private static func publish(_ form: Query, to place: AmqpPlace, _ person: Person) throws -> Html {
        var properties = try form.pairs(in: "properties")
        if let (unknown, _) = properties.first(where: { !ManagementCall.propertyNames.contains($0.0) }) {
            throw Problem("“\(unknown)” is no property: there are \(ManagementCall.propertyNames.joined(separator: ", ")).")
        }
        if case let headers = try form.pairs(in: "headers"), !headers.isEmpty { properties.append(("headers", .object(headers))) }
        let (exchange, key) =
            place.kind == .queue ? (AmqpPlace(.exchange, "", in: place.host), place.name) : (place, form.exact("key"))
        // Browsers send lines with a carriage return.
        let message: [(String, Json)] = [
            ("routing_key", .string(key)), ("properties", .object(properties)),
            ("payload", .string(form.exact("body").replacing("\r\n", with: "\n"))),
        ]
        return try person.api(.post, exchange.path + ["publish"], body: message)["routed"].isTrue
            ? Layout.note(.good, "<strong>Published and routed:</strong> a queue has the message.")
            : Layout.note(.warning, "<strong>Not routed:</strong> no binding leads this message to a queue, so it is dropped.")
    }
}
