// Makes a plan, by moving leaders and replicas in a model of the cluster. The same cluster always gives the same plan.
//
// Rules: A move keeps the number of replicas. A reassignment in progress counts as complete, and its partition stays as
// it is. A broker gets a replica only if a tenth of its capacity stays free, also before it has given any away.
// Replicas come to share a rack only if they must leave a lost or drained broker and no other rack has room. Only such
// a broker gives up what the balance has brought there.

import Basics

struct Planner {
    /// A plan ends here. The next one goes on.
    static let maxMoves = 1000

    struct Broker {
        let given: BalanceBroker
        let isLost: Bool
        /// Indexes of the partitions that have a replica here, or had one before a move.
        var partitions: [Int] = []
        var bytes = 0
        var replicaCount = 0
        /// The bytes and replicas that it has if all copies arrive before any replica leaves.
        var peakBytes = 0
        var peakCount = 0
        var leaderCount = 0
        var traffic = 0

        var id: NodeId { given.id }
        var mayLead: Bool { given.state == .serving && given.drain == .none }
        var mayKeepReplicas: Bool { given.state == .serving && given.drain != .replicas }
    }

    struct Partition {
        let given: BalancePartition
        /// Indexes of brokers, the preferred leader first.
        var replicas: [Int]
        /// Brokers that have given or got a replica of it.
        var visited: [Int]
        var hasMovedLeader: Bool
        var hasMoveInPlan = false
        let isExcluded: Bool

        /// Whether it may move just to even out the brokers.
        var isFree: Bool { !isExcluded && !given.isReassigned }
    }

    let tolerance: Double
    private(set) var brokers: [Broker]
    private(set) var partitions: [Partition] = []
    private(set) var moves: [PlannedMove] = []
    /// Replicas and leaders that must move and cannot.
    var obstacles: [BalanceReport.Obstacle] = []
    /// Whether leaders that move from now on wait for the copies.
    var hasPlannedCopies = false

    var isFull: Bool { moves.count >= Planner.maxMoves }

    init(_ cluster: BalanceCluster) {
        tolerance = cluster.settings.tolerance
        brokers = cluster.brokers.map { Broker(given: $0, isLost: cluster.isLost($0)) }
        let indexes = Dictionary(uniqueKeysWithValues: zip(cluster.brokers.map(\.id), 0...))
        for given in cluster.partitions {
            let history = cluster.ledger.histories[given.id]
            let replicas = given.replicas.filter { !given.removing.contains($0) }.compactMap { indexes[$0] }
            guard !replicas.isEmpty else { continue }
            partitions.append(
                Partition(
                    given: given, replicas: replicas, visited: history?.brokers.compactMap { indexes[$0] } ?? [],
                    hasMovedLeader: history?.hasMovedLeader ?? false,
                    isExcluded: cluster.settings.excludedTopics.contains(given.topic)))
            for broker in given.replicas.compactMap({ indexes[$0] }) { reserve(partitions.count - 1, on: broker) }
            count(partitions.count - 1, sign: 1)
        }
    }

    private mutating func reserve(_ index: Int, on broker: Int) {
        brokers[broker].partitions.append(index)
        brokers[broker].peakBytes += partitions[index].given.bytes
        brokers[broker].peakCount += 1
    }

    /// Adds a partition to the sums of its brokers, or with `sign` -1 subtracts it.
    private mutating func count(_ index: Int, sign: Int) {
        let partition = partitions[index]
        for broker in partition.replicas {
            brokers[broker].bytes += sign * partition.given.bytes
            brokers[broker].replicaCount += sign
        }
        brokers[partition.replicas[0]].leaderCount += sign
        brokers[partition.replicas[0]].traffic += sign * partition.given.traffic
    }

    // MARK: What is possible

    /// The other replicas of the partition in the rack of `broker`, if that has the one of `source`.
    func rackMates(_ index: Int, of broker: Int, replacing source: Int) -> Int {
        partitions[index].replicas.count { $0 != source && brokers[$0].given.rack == brokers[broker].given.rack }
    }

    func canTake(_ index: Int, broker: Int) -> Bool {
        let target = brokers[broker]
        guard target.mayKeepReplicas, !target.given.isCordoned, !partitions[index].replicas.contains(broker) else {
            return false
        }
        // The only replica leads.
        guard target.mayLead || partitions[index].replicas.count > 1 else { return false }
        return target.peakCount < target.given.replicaLimit
            && target.peakBytes + partitions[index].given.bytes <= target.given.usable - target.given.capacity / 10
    }

    /// Whether the replica may move although it need not.
    func mayMove(_ index: Int, from source: Int, to target: Int) -> Bool {
        let partition = partitions[index]
        guard partition.isFree, !partition.visited.contains(source), !partition.visited.contains(target) else {
            return false
        }
        guard partition.replicas[0] != source || !partition.hasMovedLeader else { return false }
        return canTake(index, broker: target)
            && rackMates(index, of: target, replacing: source) <= rackMates(index, of: source, replacing: source)
    }

    // MARK: Moves

    /// `former` is the broker that leads now.
    mutating func moveLeader(
        _ index: Int, from former: NodeId, to target: Int, reason: BalanceMove.Reason, explanation: String
    ) {
        let others = partitions[index].replicas.filter { $0 != target }
        let move = BalanceMove(
            partition: partitions[index].given.name, kind: .leader, from: former, to: brokers[target].id,
            reason: reason, bytes: 0,
            explanation: explanation)
        // After a failure the first replica that can lead is elected.
        add(
            move, index: index,
            replicas: [target] + others.filter { brokers[$0].mayLead } + others.filter { !brokers[$0].mayLead })
    }

    mutating func moveReplica(
        _ index: Int, from source: Int, to target: Int, reason: BalanceMove.Reason, explanation: String
    ) {
        let partition = partitions[index]
        var replicas = partition.replicas.map { $0 == source ? target : $0 }
        if partition.replicas[0] == source, brokers[source].isLost || !brokers[target].mayLead {
            // The replica that leads in its place goes on with that.
            let others = replicas.dropFirst()
            let leader = others.filter { brokers[$0].id == partition.given.leader }
            replicas = leader + others.filter { !leader.contains($0) } + [target]
        }
        partitions[index].visited += [source, target]
        reserve(index, on: target)
        let move = BalanceMove(
            partition: partition.given.name, kind: .replica, from: brokers[source].id, to: brokers[target].id,
            reason: reason,
            bytes: partition.given.bytes, explanation: explanation)
        add(move, index: index, replicas: replicas)
    }

    private mutating func add(_ move: BalanceMove, index: Int, replicas: [Int]) {
        let before = partitions[index]
        let changesLeader = before.replicas[0] != replicas[0] && !brokers[before.replicas[0]].isLost
        moves.append(
            PlannedMove(
                move: move, id: before.given.id, replicas: replicas.map { brokers[$0].id },
                isDue: !before.hasMoveInPlan && (move.kind == .replica || !hasPlannedCopies),
                changesLeader: changesLeader))
        count(index, sign: -1)
        partitions[index].replicas = replicas
        partitions[index].hasMoveInPlan = true
        partitions[index].hasMovedLeader = before.hasMovedLeader || changesLeader
        count(index, sign: 1)
    }
}
