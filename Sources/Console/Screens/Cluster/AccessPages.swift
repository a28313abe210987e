// Who may do what, and by which rule; users and their limits.

import Access
import AdminClient
import Basics
import Client
import WireProtocol

enum AccessPages {
    private enum Tab: String, CaseIterable {
        case rules = "Rules"
        case users = "Users"
        case quotas = "Quotas"

        var screen: String { self == .rules ? "access" : rawValue.lowercased() }
    }

    private static let rejectionsMax = 20

    private static func page(_ tab: Tab, _ body: Html) -> Reply {
        let links = Tab.allCases.map { other -> Html in
            Layout.menuItem(other.rawValue, "\(other.screen)", isCurrent: other == tab)
        }
        let whole: Html = "<h1>Access</h1><nav class=\"tabs\" aria-label=\"Access\"><ul>\(links)</ul></nav>\(body)"
        return .page(Page(title: "Access: \(tab.rawValue)", section: .access, body: whole))
    }

    private static let withoutRules = Layout.note(
        .warning,
        "<strong>Everybody may do everything.</strong> This cluster has no authorizer: set <code>authorizer.class.name</code>.")

    // MARK: Rules

    static func rules(_ visit: Visit) throws -> Reply {
        if let form = visit.form { return try RuleForms.change(form, visit.person) }
        let listed: Result<[AccessRule], ClientError> = visit.person.result { $0.listRules(AccessFilter(), completion: $1) }
        if case .failure(.refused(.securityDisabled, _)) = listed { return page(.rules, withoutRules) }
        let found = try listed.get()
        let word = visit.query["q"].lowercased()
        let shown = found.filter { word.isEmpty || "\($0)".lowercased().contains(word) }
        var table = Table("Rules", [.text("Who"), .text("May"), .text("Do"), .text("With"), .text("From"), .text("")])
        table.empty = word.isEmpty ? "There are no rules." : "No rule has “\(word)”."
        table.fill(shown, visit.query) { rule in
            [
                "\(rule.principal == AccessRule.everybody ? "everybody" : rule.principal.description)",
                rule.permission == .allow ? Layout.mark(.good, "may") : Layout.mark(.bad, "must not"),
                "\(RuleForms.word(rule.operation))",
                "\(RuleForms.word(rule.type)) \(rule.name)\(rule.pattern == .prefixed ? "…" : "")",
                "\(rule.host == "*" ? "anywhere" : rule.host)", RuleForms.deleteButton(rule, visit.person),
            ]
        }
        let body: Html = """
            <h2>Check a right</h2>
            \(RuleForms.question(visit.query))
            \(try RuleForms.answer(visit, found))
            \(rejections(visit.person))
            <h2>Rules</h2>
            \(Field.search("Find a user, topic or group", visit.query))
            \(table.html)
            <h2>New rule</h2>
            \(RuleForms.creation(visit.person))
            """
        return page(.rules, body)
    }

    /// What was refused lately, each with the question why. Nothing for those who must not see it.
    private static func rejections(_ person: Person) -> Html {
        let listed: [RejectionInfo]? = try? person.ask { $0.listRejections(completion: $1) }
        guard let listed, !listed.isEmpty else { return .none }
        var table = Table(
            "Refused lately", [.text("Time"), .text("Who"), .text("Wanted to"), .text("From"), .number("Times"), .text("")])
        table.rows = listed.prefix(rejectionsMax).map { rejection in
            let question = Query().with(
                ("user", rejection.principal), ("operation", rejection.operation), ("type", rejection.type),
                ("name", rejection.name))
            let (operation, type) = (AccessOperation(rejection.operation), ResourceType(rejection.type))
            let what = "\(operation.map { RuleForms.word($0) } ?? "") \(type.map { RuleForms.word($0) } ?? "") \(rejection.name)"
            return [
                Figures.time(rejection.time), "\(rejection.principal)", "\(what)", "\(rejection.host)",
                "\(Figures.count(rejection.count))",
                "<a href=\"access?\(question.text)\">Why?</a>",
            ]
        }
        return "<h2>Refused lately</h2>\(table.html)"
    }

    // MARK: Users

    static func users(_ visit: Visit) throws -> Reply {
        var note = Html.none
        if let form = visit.form { note = try UserForms.change(form, visit.person) }
        let found: [UserInfo] = try visit.person.ask { $0.listUsers(completion: $1) }
        let word = visit.query["q"].lowercased()
        let users = Dictionary(grouping: found, by: \.name).filter { word.isEmpty || $0.key.lowercased().contains(word) }
        var table = Table("Users", [.text("User"), .text("Logs in by"), .text("")])
        table.empty =
            word.isEmpty
            ? "No user has a password in the cluster. Others may be in the configuration of the brokers." : "No user has “\(word)”."
        table.fill(users.sorted { $0.key < $1.key }, visit.query) { name, entries in
            ["\(name)", "\(entries.map(UserForms.mechanism).joined(separator: ", "))", UserForms.deleteButton(name, visit.person)]
        }
        let body: Html = """
            \(note)\(Field.search("Find a user", visit.query))
            \(table.html)
            <h2>New user, or new password</h2>\(UserForms.creation(visit.person))
            """
        return page(.users, body)
    }

    // MARK: Quotas

    static func quotas(_ visit: Visit) throws -> Reply {
        if let form = visit.form { return try QuotaForms.change(form, visit.person) }
        let found: [QuotaInfo] = try visit.person.ask { $0.listQuotas(completion: $1) }
        var table = Table("Quotas", [.text("Whose"), .text("Limit"), .number("Value"), .text("")])
        let word = visit.query["q"].lowercased()
        table.empty = word.isEmpty ? "No client has a limit." : "No limit has “\(word)”."
        let named = found.map { (quota: $0, text: QuotaInfo.text($0.names)) }
        let limits = named.filter { word.isEmpty || $0.text.lowercased().contains(word) }.sorted { $0.text < $1.text }.flatMap {
            item in
            item.quota.values.sorted { $0.key < $1.key }.map {
                (names: item.quota.names, text: item.text, key: $0.key, value: $0.value)
            }
        }
        table.fill(limits, visit.query) { limit in
            [
                "\(limit.text)", "\(QuotaForms.title(limit.key))", "\(QuotaForms.text(limit.value, limit.key))",
                QuotaForms.deleteButton(limit.names, limit.key, visit.person),
            ]
        }
        let body: Html = """
            \(Field.search("Find a user, client or address", visit.query))
            \(table.html)
            <h2>New limit</h2>\(QuotaForms.creation(visit.person))
            """
        return page(.quotas, body)
    }
}
