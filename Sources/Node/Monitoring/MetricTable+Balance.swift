// Balancer metrics. The active controller reports them unless `martlet.balance` is off; each broker reports the bytes
// it has copied.

import Balance
import Basics
import MetadataService
import ReplicaManagement

extension MetricTable {
    static let balance: [Metric] = [
        .gauge("martlet_balance_state", by: "state", help: "1 for the state of the balance, else 0.") { sample in
            guard let report = sample.balanceReport else { return [LabeledValue<Bool>]() }
            return BalanceReport.State.allCases.dropFirst().map { LabeledValue($0.rawValue, value: $0 == report.state) }
        },
        .gauge("martlet_balance_planned_moves", help: "Moves in the plan of the balance that have not begun.") {
            $0.balanceReport?.moves.count
        },
        .gauge("martlet_balance_copies", help: "Replicas that the balance copies now.") {
            $0.balanceReport?.copies.count
        },
        .gauge("martlet_balance_planned_bytes", help: "Bytes of the copies in progress and in the plan of the balance.")
        {
            $0.balanceReport?.bytesToCopy
        },
        .gauge(
            "martlet_balance_impossible_moves",
            help: "Replicas and leaders that must leave a lost or drained broker, and cannot."
        ) {
            $0.balanceReport?.obstacleCount
        },
        .gauge(
            "martlet_balance_disk_use_ratio", by: "broker",
            help: "The part of its capacity that the replicas of a broker take."
        ) {
            let known = ($0.balanceReport?.brokers ?? []).filter { $0.capacity > 0 }
            return known.map { LabeledValue("\($0.id)", value: Double($0.current.bytes) / Double($0.capacity)) }
        },
        .counter(
            "martlet_balance_moves_total", by: "reason",
            help: "Moves that the balance has begun since this node runs it."
        ) {
            guard let counts = $0.quorum?.balance?.moveCounts else { return [LabeledValue<Int>]() }
            return BalanceMove.Reason.allCases.map { LabeledValue($0.rawValue, value: counts[$0] ?? 0) }
        },
        .counter(
            "martlet_balance_copied_bytes_total",
            help: "Bytes that this broker has copied under the throttle of the balance."
        ) {
            $0.replicas.quotas.balancer.copiedBytes > 0 ? $0.replicas.quotas.balancer.copiedBytes : nil
        },
    ]
}

extension NodeSample {
    fileprivate var balanceReport: BalanceReport? { quorum?.balance?.report }
}
