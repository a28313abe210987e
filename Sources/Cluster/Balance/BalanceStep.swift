// One decision of the balance: what it plans, which moves of the plan begin now, and which copies it gives up.
//
// While a broker is down that is not lost yet, nothing begins. While replicas are missing, only those of lost brokers
// are replaced.

import Basics

package struct BalanceStep: Sendable {
    package private(set) var report: BalanceReport
    package private(set) var starts: [PlannedMove] = []
    /// Copies that cannot end, or should not. Their partitions go back to the replicas that they had.
    package private(set) var cancellations: [PlannedMove] = []
    /// The ledger with all of this.
    package private(set) var ledger: BalanceLedger

    package init(_ given: BalanceCluster) {
        var cluster = given
        cluster.ledger = given.updatedLedger
        ledger = cluster.ledger
        report = BalanceReport(cluster.settings)
        var planner = Planner(cluster)
        let running = cluster.runningCopies
        report.copies = running.map(\.move)
        let pause = cluster.reasonToWait ?? BalanceStep.plan(&planner, cluster: cluster)
        report.complete(planner, cluster: cluster, pause: pause)
        guard cluster.settings.mode == .on else { return }
        cancellations = running.compactMap { BalanceStep.cancellation(of: $0, planner: planner) }
        for planned in cancellations {
            // The replica stays, and may go elsewhere.
            ledger.histories[planned.id]?.copy = nil
            ledger.histories[planned.id]?.brokers.removeAll { $0 == planned.move.from }
        }
        starts = BalanceStep.due(of: planner.moves, beside: running, cluster: cluster)
        for planned in starts { ledger.record(planned, at: cluster.now) }
        ledger.dropOldest()
    }

    /// Returns why the brokers are not evened out now; nil if they are.
    private static func plan(_ planner: inout Planner, cluster: BalanceCluster) -> String? {
        planner.replaceLostBrokers()
        if let healthProblem = cluster.healthProblem { return healthProblem }
        planner.restoreLeaders()
        planner.balanceLeaders()
        planner.hasPlannedCopies = true
        planner.emptyDrainedBrokers()
        planner.spreadOverRacks()
        planner.balanceDisks()
        planner.balanceLeaders()
        return nil
    }

    /// Returns the moves that begin now: leaders, and only without them replicas. A leader sends copies to one broker
    /// at a time, so that the throttle of that broker holds for both.
    private static func due(of moves: [PlannedMove], beside running: [PlannedMove], cluster: BalanceCluster)
        -> [PlannedMove]
    {
        let due = moves.filter(\.isDue)
        let leaderMoves = due.filter { $0.move.kind == .leader }
        guard leaderMoves.isEmpty else { return Array(leaderMoves.prefix(cluster.settings.maxMoves)) }
        let wanted = Set((due + running).map(\.id))
        let leaders = Dictionary(
            uniqueKeysWithValues: cluster.partitions.filter { wanted.contains($0.id) }.map { ($0.id, $0.leader) })
        // A copy without a leader stands still.
        let active = running.filter { leaders[$0.id] != NodeId.none }
        var copies = active
        for planned in due where copies.count < cluster.settings.maxMoves {
            guard !copies.contains(where: { leaders[$0.id] == leaders[planned.id] && $0.move.to != planned.move.to })
            else {
                continue
            }
            copies.append(planned)
        }
        return Array(copies.dropFirst(active.count))
    }

    private static func cancellation(of copy: PlannedMove, planner: Planner) -> PlannedMove? {
        guard let target = planner.brokers.first(where: { $0.id == copy.move.to }) else { return nil }
        var cancelled = copy
        if target.isLost {
            cancelled.move.explanation = "broker \(target.id) is lost"
        } else if planner.partitions.contains(where: { $0.given.hasFailedCopy && $0.given.id == copy.id }) {
            cancelled.move.explanation = "its log directory on broker \(target.id) is offline"
        } else if target.given.drain == .replicas || target.given.isCordoned {
            cancelled.move.explanation = "broker \(target.id) takes no more replicas"
        } else if target.given.capacity > 0, target.bytes > target.given.usable - target.given.capacity / 20 {
            cancelled.move.explanation = "broker \(target.id) has no more room"
        } else {
            return nil
        }
        return cancelled
    }
}

extension BalanceCluster {
    /// The ledger without what has ended. With other brokers, all that was moved may move again.
    fileprivate var updatedLedger: BalanceLedger {
        var updated = BalanceLedger()
        updated.lost = brokers.filter(isLost).map(\.id)
        let members = brokers.filter { $0.state == .serving && $0.drain != .replicas }.map(\.id)
        updated.brokers = reasonToWait == nil ? members : ledger.brokers
        for partition in partitions {
            guard var history = ledger.histories[partition.id] else { continue }
            history.copy = runningCopy(of: partition)
            let isRecent = Duration.milliseconds(now.milliseconds - history.time.milliseconds) < settings.stay
            if history.copy != nil || isRecent && updated.brokers == ledger.brokers {
                updated.histories[partition.id] = history
            }
        }
        return updated
    }

    /// The copies in progress, each with the replicas that its partition had before.
    fileprivate var runningCopies: [PlannedMove] {
        partitions.compactMap { partition in
            guard let copy = runningCopy(of: partition) else { return nil }
            let move = BalanceMove(
                partition: partition.name, kind: .replica, from: copy.from, to: copy.to, reason: copy.reason,
                bytes: partition.bytes,
                explanation: "is being copied")
            let former = partition.replicas.filter { $0 != copy.from }.map { $0 == copy.to ? copy.from : $0 }
            return PlannedMove(move: move, id: partition.id, replicas: former, isDue: false, changesLeader: false)
        }
    }

    /// Why no plan can be made; nil if one can.
    fileprivate var reasonToWait: String? {
        if let awaitedNodes { return "not all nodes know the balance until \(awaitedNodes)" }
        for broker in brokers {
            switch broker.state {
            case .stopping: return "broker \(broker.id) stops"
            case .down where !isLost(broker) && partitions.contains { $0.replicas.contains(broker.id) }:
                let limit = settings.replaceAfter.map {
                    "; others get its replicas when it has been down for \(TimeExpression.text($0))"
                }
                return "broker \(broker.id) is down" + (limit ?? "")
            case .down, .serving: continue
            }
        }
        let silent = brokers.first { $0.state == .serving && $0.capacity == 0 }
        return silent.map { "broker \($0.id) has not reported its load yet" }
    }

    /// What is not well with the partitions; nil if all is.
    fileprivate var healthProblem: String? {
        if let offline = partitions.first(where: { $0.leader == .none }) { return "\(offline.name) has no leader" }
        for partition in partitions {
            if let missing = partition.replicas.first(where: {
                !partition.inSync.contains($0) && !partition.adding.contains($0)
            }) {
                return "\(partition.name) lacks the replica on broker \(missing)"
            }
        }
        let foreign = partitions.first { $0.isReassigned && runningCopy(of: $0) == nil }
        return foreign.map { "somebody else reassigns \($0.name)" }
    }
}
