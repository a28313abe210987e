// The lists of the part Queues, and what they have in common.

import AdminClient
import Client

enum AmqpTabs: String, CaseIterable {
    case queues = "Queues"
    case exchanges = "Exchanges"
    case connections = "Connections"
    case channels = "Channels"

    private var screen: String { (self == .queues || self == .exchanges ? "" : "amqp-") + rawValue.lowercased() }

    func page(_ body: Html) -> Reply {
        let links = AmqpTabs.allCases.map { Layout.menuItem($0.rawValue, "\($0.screen)", isCurrent: $0 == self) }
        let whole: Html = "<h1>\(rawValue)</h1><nav class=\"tabs\" aria-label=\"AMQP\"><ul>\(links)</ul></nav>\(body)"
        return .page(Page(title: rawValue, section: .queues, body: whole, isLive: true))
    }
}

/// The virtual hosts of the cluster, and the one that a list is limited to. A single one is not worth a word.
struct HostChoice {
    private let names: [String]
    private let chosen: String

    init(_ visit: Visit) throws {
        names = try visit.person.api(.get, ["vhosts"], query: [("columns", "name")]).items.map { $0["name"].text }
        chosen = visit.query.exact("vhost")
    }

    /// The end of the path of a list.
    var path: [String] { chosen.isEmpty ? [] : [chosen] }

    /// The end of a command.
    var option: [String] { chosen.isEmpty ? [] : ["-p", chosen] }

    var menu: Html {
        names.count > 1 ? Field.menu("Virtual host", "vhost", [("", "all")] + names.map { ($0, $0) }, chosen: chosen) : .none
    }

    var columns: [Table.Column] { names.count > 1 ? [.text("Virtual host")] : [] }

    func cells(_ object: ApiObject) -> [Html] { names.count > 1 ? ["<span class=\"name\">\(object["vhost"].text)</span>"] : [] }
}
