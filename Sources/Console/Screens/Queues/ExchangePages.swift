// The exchanges of all virtual hosts, and one of them with its bindings.

import AdminClient
import Client

enum ExchangePages {
    static func list(_ visit: Visit) throws -> Reply {
        let hosts = try HostChoice(visit)
        let list = try ApiList(["exchanges"] + hosts.path, visit, choice: [("name", visit.query["q"])])
        var table = Table("Exchanges", [.text("Exchange")] + hosts.columns + [.text("Type"), .text("Features"), .text("Policy")])
        table.empty = "No exchange has “\(visit.query["q"])” in its name."
        list.fill(&table) { exchange in
            let link = AmqpPlace(.exchange, exchange["name"].text, in: exchange["vhost"].text).link
            let marks = exchange.marks("durable", "auto_delete", "internal").joined(by: " ")
            return [link] + hosts.cells(exchange) + ["\(exchange["type"].text)", marks, "\(exchange["policy"].text)"]
        }
        let body: Html = """
            \(Field.search("Find an exchange", visit.query, more: hosts.menu))
            <p class="count" role="status">\(Figures.count(list.count, "exchange"))</p>
            \(table.html)
            \(Layout.commands(["martlet", "exchange", "list"] + hosts.option))
            """
        return AmqpTabs.exchanges.page(body)
    }

    static func show(_ visit: Visit) throws -> Reply {
        let place = AmqpPlace(visit)
        if let form = visit.form { return try BindingForms.unbind(form, at: place, visit.person) }
        let exchange = try visit.person.api(.get, place.path)
        let policy = exchange["policy"].text
        let hint: Html = "<p>Every queue is bound to it, with its name as the routing key.</p>"
        let body: Html = """
            \(Layout.facts([("Virtual host", "\(place.host)"), ("Policy", "\(policy.isEmpty ? "none" : policy)")]))
            \(place.isDefaultExchange ? hint : .none)
            <h2>Bindings from here</h2>\(try BindingForms.table(.outgoing, of: place, visit))
            <h2>Bindings to here</h2>\(try BindingForms.table(.incoming, of: place, visit))
            <h2>Arguments</h2>\(exchange["arguments"].table("Arguments", empty: "The exchange was declared without arguments."))
            \(Layout.commands(place.command("describe")))
            """
        return place.page(.summary, exchange, body)
    }
}
