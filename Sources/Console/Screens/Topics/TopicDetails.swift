// The partitions of a topic, who reads it, and its settings.

import AdminClient
import Basics
import Client
import Environment
import Reactor

enum TopicDetails {
    /// Time to ask groups one by one.
    private static let askingTime: Duration = .seconds(3)

    // MARK: Partitions

    static func partitions(_ visit: Visit) throws -> Reply {
        let topic = try visit.person.topic(visit.query["name"])
        if let form = visit.form { return try add(form, topic, visit) }
        let paging = Paging(topic.partitions.count, visit.query, size: 100)
        let shown = Array(topic.partitions[paging.range])
        let bounds = try visit.person.bounds(of: shown.map { TopicPartition(topic.name, $0.partition) })
        let sizes: [ReplicaSize] = visit.person.call(within: .seconds(5)) { $0.sizes(of: [topic], completion: $1) }
        let bytes = Dictionary(sizes.map { ($0.partition.partition, $0.bytes) }) { first, _ in first }
        var table = Table(
            "Partitions",
            [
                .number("Partition"), .text("Leader"), .text("Replicas"), .number("First offset"), .number("End"), .number("Size"),
                .text("State"),
            ])
        table.rows = shown.map { partition in
            let offsets = bounds[TopicPartition(topic.name, partition.partition)]
            let missing = partition.replicas.filter { !partition.inSync.contains($0) }
            let state: Html =
                partition.leader == .none
                ? Layout.mark(.bad, "no leader")
                : missing.isEmpty
                    ? Layout.mark(.good, "in sync")
                    : Layout.mark(.warning, "behind: \(missing.map { "\($0)" }.joined(separator: ", "))")
            return [
                "\(partition.partition)", partition.leader == .none ? "none" : "\(partition.leader.rawValue)",
                "\(partition.replicas.map { "\($0)" }.joined(separator: ", "))",
                offsets.map { "\(Figures.count($0.start.rawValue))" } ?? "–",
                offsets.map { "\(Figures.count($0.end.rawValue))" } ?? "–",
                bytes[partition.partition].map { "\(Figures.bytes($0))" } ?? "–", state,
            ]
        }
        table.paging = paging
        return try TopicHead.page(topic, .partitions, visit, isLive: true) { "\(table.html)\(addition(topic, visit.person))" }
    }

    private static func addition(_ topic: TopicInfo, _ person: Person) -> Html {
        let field = Field(
            title: "Partitions in all", name: "partitions", example: "\(topic.partitions.count + 1)",
            more: " required inputmode=\"numeric\"")
        return """
            <h2>More partitions</h2>
            <form method="post" class="bar">\(Layout.token(person))
            <div>\(field.html)</div>
            <button class="quiet">Add partitions</button>
            </form>
            <p class="hint">There is no way back. New records of a key may come into another partition than its old ones.</p>
            """
    }

    private static func add(_ form: Query, _ topic: TopicInfo, _ visit: Visit) throws -> Reply {
        guard let count = Int32(form["partitions"]), count > topic.partitions.count else {
            throw Problem("The topic has \(topic.partitions.count) partitions. Write a higher number. Nothing was changed.")
        }
        let outcome: Admin.Outcome = try visit.person.ask { $0.createPartitions(of: topic.name, count: count, completion: $1) }
        if let error = outcome.error { throw error }
        return .redirect("?\(visit.query.text)")
    }

    // MARK: Groups

    static func groups(_ visit: Visit) throws -> Reply {
        let topic = try visit.person.topic(visit.query["name"])
        let all: [ListedGroup] = try visit.person.ask { $0.listGroups(completion: $1) }
        let readers = all.filter { $0.type != "share" && !$0.hasMarks }
        let reports = try BrokerReports(visit.person)
        let (lags, asked) =
            reports.hasMetrics ? (reports.lags(of: topic.name), readers.count) : ask(readers, topic, visit.person)
        let shares = ShareBacklogs(all, visit.person)
        var table = Table("Groups that read the topic", [.text("Group"), .text("State"), .number("Lag")])
        table.empty = "No group reads this topic."
        let found = all.compactMap { group in
            (lags[group.id] ?? shares.groups[group.id]?.topics[topic.name].map { Int($0) }).map { (group: group, lag: $0) }
        }
        table.fill(found.sorted { ($1.lag, $0.group.id) < ($0.lag, $1.group.id) }, visit.query) { group, lag in
            [
                GroupList.link(group.id, isShare: group.type == "share"), "\(GroupList.state(group.state))",
                "\(Figures.count(lag))",
            ]
        }
        let more: Html =
            asked < readers.count ? "<p class=\"hint\">Of \(readers.count) groups, the first \(asked) were asked.</p>" : .none
        return try TopicHead.page(topic, .groups, visit) { "\(table.html)\(more)" }
    }

    /// Asks the coordinator of each group for its lag in the topic, for those who must not see the metrics. Returns how many had
    /// the time.
    private static func ask(_ groups: [ListedGroup], _ topic: TopicInfo, _ person: Person) -> (lags: [String: Int], asked: Int) {
        let end = SystemClock().now + askingTime
        var (lags, asked) = ([String: Int](), 0)
        for group in groups where SystemClock().now < end {
            asked += 1
            let found = try? VisitedGroup.open(group.id, person) {
                try GroupPositions($0.coordinator, person, topics: [topic.name])
            }
            guard let found, !found.positions.isEmpty else { continue }
            lags[group.id] = Int(found.positions.values.reduce(0) { $0 + $1.lag })
        }
        return (lags, asked)
    }

    // MARK: Settings

    static func settings(_ visit: Visit) throws -> Reply {
        let topic = try visit.person.topic(visit.query["name"])
        if visit.form != nil { return try Settings.change(.topic(topic.name), visit) }
        return try TopicHead.page(topic, .settings, visit) {
            """
            \(try Settings.html(.topic(topic.name), visit))
            <h2>Delete</h2>
            <p class="actions"><a class="button quiet" href="topic-empty?name=\(query: topic.name)">Delete all records</a>
            <a class="button quiet" href="topic-delete?name=\(query: topic.name)">Delete the topic</a></p>
            """
        }
    }
}
