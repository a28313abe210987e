// The first page: problems, charts, and groups that are behind. The number of its requests does not depend on that of topics.

import AdminClient
import Basics
import Client
import Environment

enum Overview {
    private static let problemsMax = 20
    private static let groupsMax = 5
    private static let eventsMax = 5

    static func show(_ visit: Visit) throws -> Reply {
        let cluster: ClusterDescription = try visit.person.ask { $0.describeCluster(completion: $1) }
        let condition = try ClusterCondition(visit.person)
        let reports = BrokerReports(condition)
        let groups: [ListedGroup] = (try? visit.person.ask { $0.listGroups(completion: $1) }) ?? []
        let shares = ShareBacklogs(groups, visit.person)
        let body: Html = """
            <div class="title"><h1>Overview</h1></div>
            \(health(condition, reports, shares))
            \(facts(reports, cluster))
            \(queues(reports))
            \(unread(reports, shares))
            \(reports.hasMetrics ? charts(visit) : .none)
            \(reports.hasMetrics ? changes(visit.person) : .none)
            """
        return .page(Page(title: "Overview", section: .overview, body: body, isLive: true))
    }

    /// Those that the person may see.
    private static func facts(_ reports: BrokerReports, _ cluster: ClusterDescription) -> Html {
        let measured: [(name: String, value: Html)] = [
            ("Partitions", "\(Figures.count(Int(reports.sum("martlet_partitions_led"))))"),
            ("Connections", "\(Figures.count(Int(reports.sum("martlet_connections"))))"),
            ("Size", "\(Figures.bytes(Int(reports.sum("martlet_log_bytes"))))"),
        ]
        return Layout.facts(
            [("Brokers", "\(reports.nodes.count)")] + (reports.hasMetrics ? measured : [])
                + [("Cluster", "<span class=\"data\">\(cluster.clusterId)</span>")])
    }

    /// From the metrics: a request to the management API would start AMQP's part in a node that has no queue.
    private static func queues(_ reports: BrokerReports) -> Html {
        let readyMetric = "martlet_amqp_queue_ready_messages"
        guard reports.metrics.contains(where: { $0.name == readyMetric }) else { return .none }
        let (ready, held) = (Int(reports.sum(readyMetric)), Int(reports.sum("martlet_amqp_queue_unacked_messages")))
        return
            "<p>In the <a href=\"queues\">queues</a>: \(Figures.count(ready, "message")) ready, \(Figures.count(held)) unacked.</p>"
    }

    private static func health(_ condition: ClusterCondition, _ reports: BrokerReports, _ shares: ShareBacklogs) -> Html {
        // Groups have notes of their own, with links.
        let elsewhere = [ClusterProblem.standstill, ClusterProblem.unwrittenLetters, ClusterProblem.hidden]
        let problems = condition.problems.filter { !elsewhere.contains($0.kind) }
        let groups = standstills(reports) + unwritten(shares) + letters(shares)
        guard !problems.isEmpty else {
            let brokers = "Every partition has its leader and its replicas."
            return Layout.note(.good, "<strong>\(groups.isEmpty ? "All is well" : "The brokers are well").</strong> \(brokers)")
                + groups.joined()
        }
        return problems.prefix(problemsMax).map { Layout.note($0.severity >= .offline ? .bad : .warning, "\($0.sentences)") }
            .joined()
            + (problems.count > problemsMax ? "<p>… and \(problems.count - problemsMax) more.</p>" : .none) + groups.joined()
    }

    private static func standstills(_ reports: BrokerReports) -> [Html] {
        let found = reports.groupLags.filter { $0.value.standstill >= BrokerReports.standstillNoted }
        return found.sorted { ($1.value.standstill, $0.key) < ($0.value.standstill, $1.key) }.prefix(groupsMax).map { name, lag in
            Layout.note(
                lag.standstill >= BrokerReports.standstillMin ? .bad : .note,
                """
                <strong>\(GroupList.link(name, isShare: false)) does not get further:</strong> in a partition of \(lag.standstillTopic) it
                has committed nothing for \(TimeExpression.text(Duration.seconds(lag.standstill))), and \(Figures.waiting(lag.records)).
                """)
        }
    }

    /// Dead letters that cannot be written, so that their records wait.
    private static func unwritten(_ shares: ShareBacklogs) -> [Html] {
        shares.groups.filter { $0.value.problem != nil }.sorted { $0.key < $1.key }.prefix(groupsMax).map { name, backlog in
            Layout.note(
                .bad, "<strong>Dead letters of \(GroupList.link(name, isShare: true)) wait:</strong> \(backlog.problem ?? "")")
        }
    }

    private static func letters(_ shares: ShareBacklogs) -> [Html] {
        shares.letters.prefix(groupsMax).map { topic in
            Layout.note(
                .warning,
                """
                <strong>\(Figures.count(topic.waitingCount, "dead letter"))</strong> in
                <a href="dead-letters?name=\(query: topic.name)">\(topic.name)</a>: records that a share group has given up.
                """)
        }
    }

    private static func charts(_ visit: Visit) -> Html {
        let points = visit.activity.all
        let size = points.last?.diskSize.map { " of \(Figures.bytes(Int($0)))" } ?? ""
        let rate = { (value: Double) in "\(Figures.bytes(Int(value)))/s" }
        return """
            <h2>This broker</h2>
            <div class="charts">
            \(Chart.figure("Records in", Activity.rates(points, of: \.records), text: Figures.rate))
            \(Chart.figure("Bytes in", Activity.rates(points, of: \.receivedBytes), text: rate))
            \(Chart.figure("Bytes out", Activity.rates(points, of: \.sentBytes), text: rate))
            \(Chart.figure("Lag of its groups", Activity.values(points, of: \.lag)) { Figures.short($0) })
            \(Chart.figure("Disk use", Activity.values(points, of: \.diskBytes)) { "\(Figures.bytes(Int($0)))\(size)" })
            </div>
            """
    }

    private static func changes(_ person: Person) -> Html {
        guard let events = try? EventPages.events(person), !events.isEmpty else { return .none }
        return """
            <h2>What has changed</h2>
            \(EventPages.newest(events.prefix(eventsMax)))
            <p><a href="events">All changes</a></p>
            """
    }

    private static func unread(_ reports: BrokerReports, _ shares: ShareBacklogs) -> Html {
        guard reports.hasMetrics || !shares.groups.isEmpty else { return .none }
        var lags = reports.groupLags
        for (name, backlog) in shares.groups { lags[name] = backlog.lag }
        let behind = lags.filter { $0.value.records > 0 }.sorted {
            ($1.value.records, $0.key) < ($0.value.records, $1.key)
        }
        var table = Table("Groups with unread records", [.text("Group"), .number("Lag"), .number("Oldest unread")])
        table.empty = "All groups have read everything."
        table.rows = behind.prefix(groupsMax).map { name, lag in
            [
                GroupList.link(name, isShare: shares.groups[name] != nil), lag.html,
                lag.seconds > 0 ? "\(TimeExpression.text(Duration.seconds(lag.seconds)))" : "–",
            ]
        }
        return "<h2>Groups with unread records</h2>\(table.html)"
    }
}
