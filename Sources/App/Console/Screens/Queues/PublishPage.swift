// The form that publishes a message to an exchange, or to a queue through the default exchange.

import AdminClient
import Bytes
import ClientCore

enum PublishPage {
    static func show(_ request: PageRequest) throws -> PageResponse {
        let resource = AmqpPageResource(request)
        let object = try request.userSession.api(.get, path: resource.path)
        let outcome = try FormOutcome(request) { try publish($0, to: resource, userSession: request.userSession) }
        let form = request.form ?? Query().with(("properties", "delivery_mode=2"))
        let key =
            resource.kind == .queue
            ? .none : FormField(title: "Routing key", name: "key", value: form.untrimmed("key")).html
        let body: Html = """
            \(outcome.html)
            <form method="post" class="stacked">\(Layout.csrfField(request.userSession))
            \(key)
            \(FormField.textArea("Body", name: "body", value: form.untrimmed("body"), rows: 6))
            \(FormField.textArea("Headers, one NAME=VALUE per line", name: "headers", value: form.untrimmed("headers"), rows: 2))
            \(FormField.textArea("Properties, such as content_type=application/json", name: "properties", value: form.untrimmed("properties"), rows: 2))
            <button>Publish message</button>
            </form>
            \(Layout.commands(resource.command("publish")))
            """
        return resource.page(.publish, object: object, body: body, status: outcome.status)
    }

    private static func publish(_ form: Query, to resource: AmqpPageResource, userSession: UserSession) throws -> Html {
        var properties = try form.pairs(in: "properties")
        if let (unknown, _) = properties.first(where: { !ManagementCall.propertyNames.contains($0.0) }) {
            throw PageError(
                """
                “\(unknown)” is not a message property. Valid properties: \
                \(ManagementCall.propertyNames.joined(separator: ", ")).
                """)
        }
        let headers = try form.pairs(in: "headers")
        if !headers.isEmpty {
            properties.append(("headers", .object(headers)))
        }
        let (exchange, key) =
            resource.kind == .queue
            ? (AmqpPageResource(.exchange, name: "", in: resource.virtualHost), resource.name)
            : (resource, form.untrimmed("key"))
        // Browsers submit line breaks as CRLF.
        let message: [(String, Json)] = [
            ("routing_key", .string(key)), ("properties", .object(properties)),
            ("payload", .string(form.untrimmed("body").replacing("\r\n", with: "\n"))),
        ]
        return try userSession.api(.post, path: exchange.path + ["publish"], body: message)["routed"].isTrue
            ? Layout.note(
                .good, content: "<strong>Published and routed:</strong> the message reached at least one queue.")
            : Layout.note(
                .warning,
                content: "<strong>Not routed:</strong> no binding routes this message to a queue, so it was dropped.")
    }
}
