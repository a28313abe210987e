// A share group: what its records wait for, which one holds up a partition, and where those are that it has given up.

import AdminClient
import Basics
import Client

enum ShareGroupPage {
    private static let problemsMax = 5

    private struct Report {
        var progress: GroupLagReport
        /// What the leaders of the partitions know, which is nothing before a member reads.
        var records: [TopicPartition: ShareRecords]
        var losses: [(partition: TopicPartition, text: String)]
        var letters: DeadLetterTopic?

        var group: DescribedGroup { progress.group }
        var lag: Int64 { progress.lag }
        /// The age of the oldest record that is not finished.
        var age: Duration? { lag > 0 ? progress.age : nil }

        func sum(_ count: KeyPath<ShareRecords, Int>) -> Int { records.values.reduce(0) { $0 + $1[keyPath: count] } }
    }

    static func show(_ visit: Visit) throws -> Reply {
        let name = visit.query["name"]
        let report = try VisitedGroup.open(name, visit.person) { try make($0) }
        let letters = report.letters?.link ?? "–"
        let body: Html = """
            \(Layout.path(("Groups", "groups")))
            <div class="title"><h1>\(name)</h1></div>
            \(letterNote(report))\(lossNotes(report))\(verdict(report))
            \(Layout.facts([
                ("Not finished", "\(Figures.count(report.lag, "record"))"),
                ("Oldest", "\(report.age.map { TimeExpression.text($0) } ?? "–")"), ("Ready", count(ready(report), report)),
                ("Unacked", count(report.sum(\.acquired), report)),
                ("Delayed", count(report.sum(\.delayed), report)), ("Dead letters", letters),
                ("Members", "\(report.group.members.count)"), ("State", "\(GroupList.state(report.group.state))"),
                ("Kind", "\(GroupList.kind("share"))"),
            ]))
            <h2>Partitions</h2>\(partitions(report, visit.query).html)
            <h2>Members</h2>\(members(report.group, visit.query).html)
            \(Layout.commands(["martlet", "group", "describe", name], ["martlet", "group", "explain", name]))
            """
        return .page(Page(title: "Share group \(name)", section: .groups, body: body, isLive: true))
    }

    private static func make(_ group: VisitedGroup) throws -> Report {
        let progress = try GroupLagReport(group.coordinator, group.person)
        let records: [ShareRecords] = try group.person.ask { $0.shareRecords(of: group.name, completion: $1) }
        // Whoever must not see the settings or the topic sees the rest.
        let settings: [ConfigEntry]? = try? group.person.ask { $0.describeConfigs(.group(group.name), completion: $1) }
        let topic = settings?[DeadLetterTopic.nameKey] ?? ""
        return Report(
            progress: progress, records: Dictionary(records.filter(\.isCounted).map { ($0.partition, $0) }) { first, _ in first },
            losses: records.flatMap { records in records.losses.map { (records.partition, $0) } },
            letters: topic.isEmpty ? nil : try? DeadLetterTopic(topic, group.person))
    }

    // MARK: Why it waits

    private static func letterNote(_ report: Report) -> Html {
        guard let letters = report.letters, letters.waitingCount > 0 else { return .none }
        return Layout.note(
            .warning,
            """
            <strong>\(Figures.count(letters.waitingCount, "dead letter")).</strong> The group has given up these records.
            <a href="dead-letters?name=\(query: letters.name)">See why, and put them back</a>.
            """)
    }

    private static func lossNotes(_ report: Report) -> Html {
        report.losses.prefix(problemsMax).map { Layout.note(.warning, "<strong>\($0.partition.description):</strong> \($0.text).") }
            .joined()
    }

    private static func verdict(_ report: Report) -> Html {
        let waiting = report.records.values.filter { $0.problem != nil }.sorted { $0.partition < $1.partition }
        let problems = waiting.prefix(problemsMax).map { records in
            Layout.note(.bad, "<strong>Dead letters of \(records.partition.description) wait:</strong> \(records.problem ?? "")")
        }
        guard problems.isEmpty else { return problems.joined() }
        guard report.lag > 0 else {
            guard report.letters?.waitingCount ?? 0 == 0 else { return .none }
            return Layout.note(.good, "<strong>Up to date.</strong> All records are finished.")
        }
        let count = Figures.waiting(report.lag)
        guard !report.group.members.isEmpty else {
            return Layout.note(.bad, "<strong>Nobody works.</strong> The group has no members, and \(count). Start its consumers.")
        }
        let (delayed, held) = (report.sum(\.delayed), report.sum(\.acquired))
        if Int64(delayed) >= report.lag - Int64(held), delayed > 0 {
            return Layout.note(
                .warning,
                "<strong>\(Figures.count(delayed, "record")) failed</strong> and wait for their next try. Members work on \(held).")
        }
        return Layout.note(
            .note,
            "<strong>\(count).</strong> Members work on \(Figures.count(held)). The table says what the oldest wait for.")
    }

    private static func reason(_ records: ShareRecords) -> Html {
        guard let oldest = records.oldest else { return records.waiting == 0 ? "nothing" : "a member" }
        let time = TimeExpression.text(oldest.remaining)
        let record: Html = "<a href=\"\(RecordPage.address(records.partition, oldest.offset))\">\(oldest.offset.rawValue)</a>"
        let deliveries = Figures.count(oldest.deliveryCount, "delivery", "deliveries")
        switch oldest.state {
        case "acquired": return "\(record): the acknowledgement of \(oldest.member), for \(time) more, after \(deliveries)"
        case "archiving": return "\(record): its dead letter, after \(deliveries)"
        default:
            return oldest.remaining > .zero
                ? "\(record): its next try in \(time), after \(deliveries)" : "\(record): a member, after \(deliveries)"
        }
    }

    // MARK: Tables

    /// Records that the next member gets: new ones, and those that came back.
    private static func ready(_ report: Report) -> Int { report.records.values.reduce(0) { $0 + $1.waiting + $1.available } }

    /// Nothing is known of single records before a member reads.
    private static func count(_ number: Int, _ report: Report) -> Html { report.records.isEmpty ? "–" : "\(Figures.count(number))" }

    private static func partitions(_ report: Report, _ query: Query) -> Table {
        var table = Table(
            "Partitions",
            [
                .text("Partition"), .number("Not finished"), .number("Ready"), .number("Unacked"), .number("Delayed"),
                .text("The oldest waits for"),
            ])
        table.empty = "The group has not begun to read."
        table.fill(report.progress.partitions, query, size: 100) { offset in
            let (topic, records) = (offset.partition.topic, report.records[offset.partition])
            func count(_ value: KeyPath<ShareRecords, Int>) -> Html {
                records.map { "\(Figures.count($0[keyPath: value]))" } ?? "–"
            }
            return [
                "<a href=\"topic?name=\(query: topic)\">\(topic)</a> \(offset.partition.partition)",
                "\(Figures.count(offset.lag))", records.map { "\(Figures.count($0.waiting + $0.available))" } ?? "–",
                count(\.acquired), count(\.delayed), records.map(reason) ?? (offset.lag == 0 ? "nothing" : "a member"),
            ]
        }
        return table
    }

    private static func members(_ group: DescribedGroup, _ query: Query) -> Table {
        var table = Table("Members", [.text("Client"), .text("Address"), .number("Partitions"), .text("Id")])
        table.empty = "The group has no members."
        table.fill(group.members, query, page: "members") { member in
            ["\(member.clientId)", "\(member.address)", "\(member.assigned.count)", "<span class=\"data\">\(member.id)</span>"]
        }
        return table
    }
}
