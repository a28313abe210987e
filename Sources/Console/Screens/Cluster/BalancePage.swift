// The balance: the load of the brokers, and the plan of the active controller.

import AdminClient
import Balance
import Basics
import Client

enum BalancePage {
    static func show(_ visit: Visit) throws -> Reply {
        let found: BalanceReport? = try visit.person.ask { $0.describeBalance(completion: $1) }
        guard let report = found else { throw Problem("No broker knows the balance.", status: 404) }
        let isTroubled = report.state == .paused || report.obstacleCount > 0
        let summary = report.summary.prefix(1).uppercased() + report.summary.dropFirst() + "."
        let next = report.mode == .off ? "suggest" : report.mode == .suggest ? "on" : "off"
        let body: Html = """
            \(Layout.path(("Brokers", "brokers")))
            <div class="title"><h1>Balance</h1></div>
            \(Layout.note(isTroubled ? .warning : .note, "\(summary)"))
            \(report.state == .off ? .none : plan(report, visit))
            \(Layout.commands(["martlet", "cluster", "balance"], ["martlet", "cluster", "set", "martlet.balance=\(next)"]))
            """
        return .page(Page(title: "Balance", section: .brokers, body: body, isLive: true))
    }

    private static func plan(_ report: BalanceReport, _ visit: Visit) -> Html {
        var moves = Table(
            "Moves", [.text("Partition"), .text("Move"), .number("From"), .number("To"), .number("Size"), .text("Reason")])
        moves.empty = "No move is planned."
        moves.fill(report.copies + report.moves, visit.query) { move in
            [
                link(move.partition), "\(move.kind.rawValue)", "\(move.from.rawValue)", "\(move.to.rawValue)",
                "\(move.kind == .leader ? "–" : Figures.bytes(move.bytes))", "\(move.reason.rawValue): \(move.explanation)",
            ]
        }
        var stuck = Table("Partitions that cannot move", [.text("Partition"), .text("Reason")])
        stuck.rows = report.obstacles.map { [link($0.partition), "\($0.reason)"] }
        let cost = Layout.facts([
            ("Mode", "\(report.mode.rawValue)"), ("To copy", "\(Figures.bytes(report.bytesToCopy))"),
            ("Least time", "\(TimeExpression.text(report.leastTime))"),
            ("Throttle of each broker", "\(Figures.bytes(report.bytesPerSecond))/s"),
        ])
        let obstacles: Html = report.obstacles.isEmpty ? .none : "<h2>Cannot move</h2>\(stuck.html)"
        return "\(cost)<h2>Load</h2>\(brokers(report).html)<h2>Plan</h2>\(moves.html)\(obstacles)"
    }

    private static func link(_ partition: TopicPartition) -> Html {
        "<a href=\"topic-partitions?name=\(query: partition.topic)\">\(partition.description)</a>"
    }

    private static func brokers(_ report: BalanceReport) -> Table {
        var table = Table(
            "Load of the brokers",
            [
                .text("Broker"), .text("State"), .number("Capacity"), .number("Used"), .number("Replicas"), .number("Leads"),
                .number("Traffic"),
            ])
        table.empty = "The brokers have not reported their load yet."
        table.rows = report.brokers.map { broker in
            func change(_ text: (BalanceReport.Load) -> String) -> Html {
                let (now, planned) = (text(broker.now), text(broker.planned))
                return now == planned || report.state == .paused ? "\(now)" : "\(now) → \(planned)"
            }
            return [
                "<a href=\"broker?id=\(broker.id.rawValue)\">Broker \(broker.id.rawValue)</a>", "\(broker.state)",
                "\(broker.capacity > 0 ? Figures.bytes(broker.capacity) : "–")",
                change { BalanceReport.percent($0.bytes, of: broker.capacity) }, change { Figures.count($0.replicas) },
                change { Figures.count($0.leaders) }, change { Figures.bytes($0.traffic) + "/s" },
            ]
        }
        return table
    }
}
