// The tabs and virtual host filter shared by the list pages in the Queues section.

import AdminClient
import ClientCore

enum AmqpTabs: String, CaseIterable {
    case queues = "Queues"
    case exchanges = "Exchanges"
    case connections = "Connections"
    case channels = "Channels"

    private var pageName: String { (self == .queues || self == .exchanges ? "" : "amqp-") + rawValue.lowercased() }

    func page(_ body: Html) -> PageResponse {
        let links = AmqpTabs.allCases.map {
            Layout.menuItem($0.rawValue, url: "\($0.pageName)", isCurrent: $0 == self)
        }
        let content: Html = "<h1>\(rawValue)</h1><nav class=\"tabs\" aria-label=\"AMQP\"><ul>\(links)</ul></nav>\(body)"
        return .page(Page(title: rawValue, section: .queues, body: content, isLive: true))
    }
}

/// The cluster's virtual hosts and the selected one. Hidden if there is only one.
struct VirtualHostFilter {
    private let names: [String]
    private let selected: String

    init(_ request: PageRequest) throws {
        names = try request.userSession.api(.get, path: ["vhosts"], query: [("columns", "name")]).items.map {
            $0["name"].text
        }
        selected = request.query.untrimmed("vhost")
    }

    /// The management API path suffix for the selection.
    var path: [String] { selected.isEmpty ? [] : [selected] }

    /// The CLI arguments for the selection.
    var option: [String] { selected.isEmpty ? [] : ["-p", selected] }

    var menu: Html {
        names.count > 1
            ? FormField.menu(
                "Virtual host", name: "vhost", options: [("", "all")] + names.map { ($0, $0) }, selected: selected)
            : .none
    }

    var columns: [Table.Column] { names.count > 1 ? [.text("Virtual host")] : [] }

    func cells(_ object: ApiObject) -> [Html] {
        names.count > 1 ? ["<span class=\"name\">\(object["vhost"].text)</span>"] : []
    }
}
