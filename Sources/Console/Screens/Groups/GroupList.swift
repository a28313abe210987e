// The list of groups. Their lags are those that the brokers keep for their metrics, so that one request to each broker is enough.

import AdminClient
import Basics
import Client
import Environment

enum GroupList {
    static func show(_ visit: Visit) throws -> Reply {
        let query = visit.query
        let listed: [ListedGroup] = try visit.person.ask { $0.listGroups(completion: $1) }
        let all = listed.filter { !$0.hasMarks }
        let reports = try BrokerReports(visit.person)
        let shares = ShareBacklogs(all, visit.person)
        var lags = reports.groupLags
        for (name, backlog) in shares.groups { lags[name] = backlog.lag }
        let word = query["q"].lowercased()
        var found = all.filter { word.isEmpty || $0.id.lowercased().contains(word) }
        let isByLag = query["sort"] != "name" && !lags.isEmpty
        if isByLag { found.sort { (lags[$1.id]?.records ?? 0, $0.id) < (lags[$0.id]?.records ?? 0, $1.id) } }
        let plain = query.with(("page", ""))
        var table = Table(
            "Groups",
            [
                Table.Column(title: "Group", sortedBy: plain.with(("sort", "name")), order: isByLag ? nil : .ascending),
                .text("State"), .text("Kind"),
                Table.Column(title: "Lag", isNumber: true, sortedBy: plain.with(("sort", "")), order: isByLag ? .descending : nil),
                .number("Oldest unread"), .number("Dead letters"),
            ])
        table.fill(found, query) {
            row($0, lags[$0.id], shares.groups[$0.id]?.letters)
        }
        table.empty =
            word.isEmpty
            ? "There are no groups. One comes into being with its first consumer." : "No group has “\(word)” in its name."
        let body: Html = """
            <div class="title"><h1>Groups</h1></div>
            \(Field.search("Find a group", query))
            <p class="count" role="status">\(Figures.count(found.count, "group"))</p>
            \(table.html)
            """
        return .page(Page(title: "Groups", section: .groups, body: body, isLive: true))
    }

    private static func row(_ group: ListedGroup, _ lag: BrokerReports.Lag?, _ letters: DeadLetterTopic?) -> [Html] {
        let isIdle = group.state == "Empty" || group.state == "Dead"
        let tone: Layout.Tone = isIdle ? lag?.records ?? 0 > 0 ? .warning : .note : group.state == "Stable" ? .good : .warning
        let standstill = lag?.standstill ?? 0
        let state =
            standstill >= BrokerReports.standstillMin
            ? Layout.mark(.bad, "stands still for \(TimeExpression.text(Duration.seconds(standstill)))")
            : Layout.mark(tone, state(group.state))
        return [
            GroupList.link(group.id, isShare: group.type == "share"), state,
            "\(kind(group.type))", lag?.html ?? "–",
            lag.map { $0.records == 0 || $0.seconds == 0 ? "–" : "\(TimeExpression.text(Duration.seconds($0.seconds)))" } ?? "–",
            letters.map { $0.waitingCount > 0 ? $0.link : "0" } ?? "–",
        ]
    }

    static func link(_ name: String, isShare: Bool) -> Html {
        "<a href=\"\(isShare ? "share-group" : "group")?name=\(query: name)\">\(name)</a>"
    }

    // MARK: Words

    static func kind(_ type: String) -> String { type == "share" || type == "streams" ? "\(type) group" : "consumer group" }

    static func state(_ state: String) -> String {
        switch state {
        case "Empty": "no members"
        case "Stable": "has members"
        case "NotReady": "not ready"
        case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling": "in a rebalance"
        default: state.lowercased()
        }
    }
}
