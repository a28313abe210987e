// One group: why it is behind, its partitions, its members, and what has happened to it.

import AdminClient
import Basics
import Client
import Reactor

enum GroupPage {
    static func show(_ visit: Visit) throws -> Reply {
        let name = visit.query["name"]
        if let form = visit.form { return try change(name, form["action"], visit) }
        let report = try VisitedGroup.open(name, visit.person) { try $0.lag() }
        let verdict = GroupVerdict(report, now: SystemClock().wallClock)
        let body: Html = """
            \(Layout.path(("Groups", "groups")))
            <div class="title"><h1>\(name)</h1>
            <div class="actions">\(buttons(report, visit))</div></div>
            \(changes(visit.query, report, visit.person))
            \(Layout.note(verdict.tone, verdict.text))\(unbegun(report))
            \(Layout.facts([
                ("Lag", "\(Figures.count(report.lag, "record"))"),
                ("Oldest unread", age(report.lag, report.age)),
                ("Last progress", "\(report.progress.map { "\(TimeExpression.text($0)) ago" } ?? "–")"),
                ("Members", "\(report.group.members.count)"), ("State", "\(GroupList.state(report.group.state))"),
                ("Kind", "\(GroupList.kind(report.group.type))"),
            ]))
            \(chart(visit.activity.lag(of: name), report))
            <h2>Partitions</h2>\(partitions(report, visit.query).html)
            <h2>Members</h2>\(members(report, visit.query).html)
            \(StreamsTables.sections(report.group, visit.query))<h2>What has happened</h2>\(events(report).html)
            \(Layout.commands(["martlet", "offsets", "-g", name], ["martlet", "group", "explain", name]))
            """
        return .page(Page(title: "Group \(name)", section: .groups, body: body, isLive: true))
    }

    /// Says why a group without offsets has a lag.
    private static func unbegun(_ report: GroupLagReport) -> Html {
        let partitions = report.unbegun
        guard !partitions.isEmpty else { return .none }
        return """
            <p class="hint">The group has committed nothing in \(Figures.count(partitions.count, "partition")) yet, so that all
            \(Figures.count(partitions.reduce(0) { $0 + $1.lag }, "record")) there count. With auto.offset.reset=latest it leaves them
            out.</p>
            """
    }

    private static func age(_ lag: Int64, _ age: Duration?) -> Html {
        lag > 0 ? age.map { "\(TimeExpression.text($0))" } ?? "–" : "–"
    }

    /// Nothing where another broker has the coordinator of the group.
    private static func chart(_ lags: [ChartPoint], _ report: GroupLagReport) -> Html {
        guard lags.count > 1 else { return .none }
        let now = ChartPoint(time: SystemClock().wallClock, value: Double(report.lag))
        return "<div class=\"charts\">\(Chart.figure("Lag", lags + [now]) { Figures.short($0) })</div>"
    }

    /// What the page before this one has done, or asks.
    private static func changes(_ query: Query, _ report: GroupLagReport, _ person: Person) -> Html {
        if query.has("pause"), !report.isPaused {
            return """
                <section class="box warning">
                <p><strong>Pause the consumers?</strong> They read nothing until somebody resumes the group.</p>
                <div class="actions">\(ActionButton(title: "Pause them", action: "pause", style: "").html(for: person))
                <a class="button quiet" href="group?name=\(query: report.group.id)">Cancel</a></div>
                </section>
                """
        }
        guard let count = query.number("moved") else { return .none }
        let removed = (report.history?.events ?? []).filter { $0.reason == GroupFence.removalReason }
            .suffix(query.number("removed") ?? 0).map(\.member)
        let note: Html =
            removed.isEmpty
            ? .none
            : """
             <span class="data">\(removed.joined(separator: ", "))</span> did not give its partitions back and was removed, since all
            others would have waited for it. It may hang: restart it.
            """
        let passed = query.number("passed") ?? 0
        let rest: Html =
            passed == 0
            ? .none : " In \(Figures.count(passed, "partition")) the group had read further meanwhile, and goes on from there."
        return Layout.note(
            removed.isEmpty ? .good : .warning, "<strong>\(Figures.count(count, "offset")) moved.</strong>\(rest)\(note)")
    }

    private static func buttons(_ report: GroupLagReport, _ visit: Visit) -> Html {
        let move: Html = "<a class=\"button\" href=\"group-offsets?name=\(query: report.group.id)\">Move offsets</a>"
        if report.isPaused { return "\(move)\(ActionButton(title: "Resume", action: "resume").html(for: visit.person))" }
        guard !report.group.members.isEmpty else { return move }
        let pause: Html = "group?name=\(query: report.group.id)&amp;pause=1"
        return "\(move)<a class=\"button quiet\" href=\"\(pause)\">Pause the consumers</a>"
    }

    private static func change(_ name: String, _ action: String, _ visit: Visit) throws -> Reply {
        switch action {
        case "pause": try visit.person.ask { $0.setPause(of: name, "-1", completion: $1) }
        case "resume": try visit.person.ask { $0.setPause(of: name, nil, completion: $1) }
        default: throw Problem.incompleteForm
        }
        return .redirect("group?name=\(Query.encoded(name))")
    }

    private static func partitions(_ report: GroupLagReport, _ query: Query) -> Table {
        var table = Table(
            "Partitions",
            [
                .text("Partition"), .number("Lag"), .number("Oldest unread"), .number("Committed"), .number("End"),
                .number("Reads"), .text("Reader"),
            ])
        table.empty = "The group has no partitions."
        table.fill(report.partitions.sorted { ($1.lag, $0.partition) < ($0.lag, $1.partition) }, query, size: 100) { row in
            [
                "<a href=\"topic?name=\(query: row.partition.topic)\">\(row.partition.topic)</a> \(row.partition.partition)",
                "\(Figures.count(row.lag))", age(row.lag, row.age),
                "\(row.position.committed.map { Figures.count($0.rawValue) } ?? "none yet")",
                "\(Figures.count(row.position.end.rawValue))",
                "\(row.readRate.map { Figures.rate($0) } ?? "–")",
                row.reader.map { "\($0.clientId) <span class=\"off\">\($0.address)</span>" }
                    ?? "<span class=\"off\">nobody</span>",
            ]
        }
        return table
    }

    private static func members(_ report: GroupLagReport, _ query: Query) -> Table {
        var table = Table(
            "Members", [.text("Client"), .text("Address"), .number("Partitions"), .text("Last heartbeat"), .text("Id")])
        table.empty = "The group has no members."
        table.fill(report.group.members, query, page: "members") { member in
            let known = report.history?.members[member.id]
            let silence: Html = known?.silence.map { "\(TimeExpression.text($0)) ago" } ?? "–"
            return [
                "\(member.clientId)", "\(member.address)", "\(member.assigned.count)",
                known?.isStale == true ? "\(silence) \(Layout.mark(.warning, "silent"))" : silence,
                "<span class=\"data\">\(member.instanceId ?? member.id)</span>",
            ]
        }
        return table
    }

    private static func events(_ report: GroupLagReport) -> Table {
        var table = Table("Events, newest first", [.text("Time (UTC)"), .text("Event"), .text("Reason"), .text("Member")])
        table.empty = "The coordinator remembers nothing of this group since its start."
        for run in (report.history?.runs ?? []).reversed() {
            table.rows += run.events.reversed().map { event in
                [
                    Figures.time(event.time, withZone: false), "\(event.kind.replacing("-", with: " "))", "\(event.reason)",
                    event.member.isEmpty ? "–" : "<span class=\"data\">\(event.member)</span>",
                ]
            }
            if let text = run.text { table.rows.append([Figures.time(run.since, withZone: false), "repeated", "\(text)", "–"]) }
        }
        return table
    }
}
