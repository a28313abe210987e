// The log directories and metrics of all brokers, as they report them.

import AdminClient
import Basics
import Client
import Environment

struct BrokerReports {
    /// The lag of a group in all its topics.
    struct Lag {
        var records = 0
        /// Those in partitions in which the group has committed nothing.
        var unbegunRecords = 0
        /// The age of the oldest unread record.
        var seconds = 0.0
        /// The seconds for which the group has committed nothing in a partition, though records wait.
        var standstill = 0.0
        /// The topic of that partition.
        var standstillTopic = ""

        /// The number for a table, with a word on records that only count since nothing was committed.
        var html: Html {
            guard unbegunRecords > 0 else { return "\(Figures.count(records))" }
            let part = unbegunRecords < records ? "\(Figures.count(unbegunRecords)) where " : ""
            return "\(Figures.count(records)) <span class=\"off\">\(part)nothing was committed</span>"
        }
    }

    /// A standstill that is worth a word.
    static let standstillNoted = 30.0
    /// The standstill that needs somebody. Some groups commit once a minute.
    static let standstillMin = 120.0

    let nodes: [NodeInfo]
    let reports: [NodeReport]
    let metrics: [NodeMetric]

    init(_ person: Person) throws {
        nodes = try person.ask { $0.describeNodes(completion: $1) }
        let alive = nodes.alive
        reports = person.call(within: .seconds(5)) { $0.nodeReports(alive, completion: $1) }
        metrics = reports.flatMap(\.values)
    }

    init(_ condition: ClusterCondition) {
        (nodes, reports, metrics) = (condition.nodes, condition.reports, condition.metrics)
    }

    /// Whether the person may see the metrics of the brokers.
    var hasMetrics: Bool { !metrics.isEmpty }

    func sum(_ name: String) -> Double { metrics.reduce(0) { $0 + ($1.name == name ? $1.value : 0) } }

    func value(_ name: String, of node: NodeId) -> Double? {
        let found = metrics.filter { $0.node == node && $0.name == name }
        return found.isEmpty ? nil : found.reduce(0) { $0 + $1.value }
    }

    var groupLags: [String: Lag] {
        var lags: [String: Lag] = [:]
        for metric in metrics {
            guard let group = metric.labels["group"] else { continue }
            switch metric.name {
            case "martlet_group_lag_records": lags[group, default: Lag()].records += Int(exactly: metric.value) ?? 0
            case "martlet_group_unbegun_records": lags[group, default: Lag()].unbegunRecords += Int(exactly: metric.value) ?? 0
            case "martlet_group_lag_seconds": lags[group, default: Lag()].seconds = max(lags[group]?.seconds ?? 0, metric.value)
            case ClusterProblem.standstillMetric:
                guard metric.value > lags[group]?.standstill ?? 0 else { continue }
                lags[group, default: Lag()].standstill = metric.value
                lags[group]?.standstillTopic = metric.labels["topic"] ?? ""
            default: continue
            }
        }
        return lags
    }

    /// The lags in one topic by their groups.
    func lags(of topic: String) -> [String: Int] {
        var lags: [String: Int] = [:]
        for metric in metrics where metric.name == "martlet_group_lag_records" && metric.labels["topic"] == topic {
            lags[metric.labels["group"] ?? "", default: 0] += Int(exactly: metric.value) ?? 0
        }
        return lags
    }
}
