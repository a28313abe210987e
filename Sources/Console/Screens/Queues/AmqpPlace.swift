// A queue or an exchange by its name: its addresses, and the head that its pages have in common.

struct AmqpPlace {
    enum Kind: String {
        case queue, exchange
    }

    enum Tab: String {
        case summary = "Summary"
        case messages = "Messages"
        case publish = "Publish"
        case bind = "Bind"
        case move = "Move"
        case purge = "Purge"
    }

    /// What the API calls the exchange without a name.
    static let defaultExchange = "amq.default"

    let kind: Kind
    let host: String
    let name: String

    init(_ kind: Kind, _ name: String, in host: String) {
        (self.kind, self.host) = (kind, host)
        self.name = kind == .exchange && name.isEmpty ? AmqpPlace.defaultExchange : name
    }

    /// That of the page which is visited.
    init(_ visit: Visit) {
        let host = visit.query.exact("vhost")
        self.init(visit.screen.hasPrefix("queue") ? .queue : .exchange, visit.query.exact("name"), in: host.isEmpty ? "/" : host)
    }

    var isDefaultExchange: Bool { kind == .exchange && name == AmqpPlace.defaultExchange }

    /// In the API.
    var path: [String] { ["\(kind.rawValue)s", host, name] }

    func address(_ tab: Tab = .summary) -> String {
        let screen = kind.rawValue + (tab == .summary ? "" : "-\(tab.rawValue.lowercased())")
        return "\(screen)?\(Query().with(("vhost", host == "/" ? "" : host), ("name", name)).text)"
    }

    /// JSON has replaced the bytes of a name that are no UTF-8, so that nothing is found by it.
    var link: Html {
        guard !name.unicodeScalars.contains("\u{fffd}") else {
            return "<span class=\"name\">\(name)</span> \(Layout.mark(.note, "no UTF-8"))"
        }
        return "<a class=\"name\" href=\"\(address())\">\(isDefaultExchange ? "(default)" : name)</a>"
    }

    /// The words of a command that begins with this place.
    func command(_ verb: String, _ more: [String] = []) -> [String] {
        ["martlet", kind.rawValue, verb, name] + more + (host == "/" ? [] : ["-p", host])
    }

    /// `object` is what the API says of the place.
    func page(_ tab: Tab, _ object: ApiObject, _ body: Html, status: Int = 200) -> Reply {
        let links = tabs(object).map { Layout.menuItem($0.rawValue, "\(address($0))", isCurrent: $0 == tab) }
        let list: (text: String, address: String) = kind == .queue ? ("Queues", "queues") : ("Exchanges", "exchanges")
        let marks = [Layout.mark(.note, object["type"].text)] + object.marks("durable", "auto_delete", "exclusive", "internal")
        let title = isDefaultExchange ? "The default exchange" : name
        let whole: Html = """
            \(host == "/" ? Layout.path(list) : Layout.path(list, (host, "\(list.address)?vhost=\(Query.encoded(host))")))
            <div class="title"><h1>\(title)</h1><span>\(marks.joined(by: " "))</span></div>
            <nav class="tabs" aria-label="This \(kind.rawValue)"><ul>\(links)</ul></nav>
            \(body)
            """
        let isLive = kind == .queue && tab == .summary
        return .page(Page(title: "\(title): \(tab.rawValue)", section: .queues, body: whole, status: status, isLive: isLive))
    }

    /// Nothing is taken from a stream, and only its connection uses an exclusive queue.
    private func tabs(_ object: ApiObject) -> [Tab] {
        guard kind == .queue else {
            return [.summary] + (object["internal"].isTrue ? [] : [.publish]) + (isDefaultExchange ? [] : [.bind])
        }
        if object["exclusive"].isTrue { return [.summary, .publish] }
        return object["type"].text == "stream"
            ? [.summary, .publish, .bind] : [.summary, .messages, .publish, .bind, .move, .purge]
    }
}

/// What has become of a form. One that is refused stays on its page, with what was written into it.
struct FormOutcome {
    private(set) var html = Html.none
    private(set) var status = 200

    /// Runs `action` if the visit has sent a form.
    init(_ visit: Visit, _ action: (Query) throws -> Html) throws {
        guard let form = visit.form else { return }
        do {
            html = try action(form)
        } catch let problem as Problem {
            (html, status) = (Layout.note(.bad, "\(problem.text)"), 400)
        }
    }
}
