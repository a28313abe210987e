// Rack-aware replica placement, like Kafka's StripedReplicaPlacer: round-robin over racks, and over the brokers in each
// rack.
//
// Goals, in priority order:
// - Spread each partition's replicas evenly over racks.
// - Spread replicas evenly over brokers, including the replicas that take over leadership when a broker fails.
// - Prefer active brokers to fenced ones.
//
// A broker at its replica capacity is skipped as long as enough others remain.
//
// Invariant: no broker gets two replicas of a partition, and the first replica (the leader) is on an active broker.
//
// Each partition starts one rack after the previous one. The order is shuffled after as many partitions as there are
// active brokers, so that the same replica sets do not repeat.

import Basics

/// The placement state for one topic's new partitions. A round places one partition.
struct StripedPlacement {
    /// A broker that can get replicas.
    struct Candidate: Hashable, Sendable {
        var id: NodeId
        var rack: String?
        var isFenced: Bool
    }

    /// Yields brokers round-robin, each at most once per partition.
    private struct Ring {
        var brokers: [NodeId] = []
        /// Whether a round starts after the last broker that the previous round used, rather than one position after
        /// that round's start. With several racks, a ring may supply a different number of brokers in each round.
        var resumesAfterLastUsed = false
        private var index = 0
        private var offset = 0
        private var round = 0

        mutating func begin(at offset: Int) { self.offset = brokers.isEmpty ? 0 : offset % brokers.count }

        /// Shuffles the brokers and resets the round. Round numbers restart after a shuffle, and a repeated number must
        /// not leave brokers marked as used.
        mutating func shuffle(using random: inout some RandomNumberGenerator) {
            brokers.shuffle(using: &random)
            round = -1
        }

        mutating func next(in round: Int) -> NodeId? {
            guard !brokers.isEmpty else { return nil }
            if self.round != round {
                self.round = round
                offset = (offset + (resumesAfterLastUsed ? max(index, 1) : 1)) % brokers.count
                index = 0
            }
            guard index < brokers.count else { return nil }
            defer { index += 1 }
            return brokers[(index + offset) % brokers.count]
        }
    }

    private struct Rack {
        var name: String?
        var active = Ring()
        var fenced = Ring()

        mutating func next(in round: Int) -> NodeId? { active.next(in: round) ?? fenced.next(in: round) }
    }

    private var racks: [Rack] = []
    private var firstRackIndex = 0
    private var round = 0
    private(set) var count: Int
    private(set) var activeCount: Int
    private var capacity: ReplicaCapacity
    private let active: Set<NodeId>
    /// How many partitions of the topic each broker leads.
    private var leaderCounts: [NodeId: Int] = [:]

    /// `existing` lists the replicas of the topic's current partitions; placement continues where they left off.
    init(
        _ candidates: [Candidate], existing: [[NodeId]], capacity: ReplicaCapacity,
        using random: inout some RandomNumberGenerator
    ) {
        self.capacity = capacity
        count = candidates.count
        active = Set(candidates.filter { !$0.isFenced }.map(\.id))
        activeCount = active.count
        for leader in existing.compactMap(\.first) { leaderCounts[leader, default: 0] += 1 }
        let sorted = candidates.sorted { $0.id < $1.id }
        let names = Set(sorted.map(\.rack)).sorted { (left: String?, right: String?) in
            guard let left, let right else { return right != nil }
            return left < right
        }
        for name in names {
            var rack = Rack(name: name)
            rack.active.brokers = sorted.filter { $0.rack == name && !$0.isFenced }.map(\.id)
            rack.fenced.brokers = sorted.filter { $0.rack == name && $0.isFenced }.map(\.id)
            let last = existing.reversed().lazy.flatMap { $0 }.first { id in
                sorted.contains { $0.id == id && $0.rack == name }
            }
            let position = last.flatMap { rack.active.brokers.firstIndex(of: $0) }
            rack.active.begin(
                at: position.map { $0 + 1 } ?? Int.random(in: 0..<max(1, rack.active.brokers.count), using: &random))
            rack.fenced.begin(at: Int.random(in: 0..<max(1, rack.fenced.brokers.count), using: &random))
            racks.append(rack)
        }
        for index in racks.indices where racks.count > 1 {
            racks[index].active.resumesAfterLastUsed = true
            racks[index].fenced.resumesAfterLastUsed = true
        }
        let lastLeader = existing.last?.first
        let lastRack = sorted.first { $0.id == lastLeader }.flatMap { found in
            racks.firstIndex { $0.name == found.rack }
        }
        firstRackIndex =
            lastRack.map { ($0 + 1) % racks.count } ?? Int.random(in: 0..<max(1, racks.count), using: &random)
    }

    /// Returns the replicas of the next partition. The caller has checked that there are enough brokers, and an active
    /// one.
    mutating func next(factor: Int, using random: inout some RandomNumberGenerator) -> [NodeId] {
        precondition(
            factor <= count && activeCount > 0, "placement requires enough brokers, at least one of them active")
        removeFullBrokers(factor: factor)
        if round >= activeCount, activeCount > 1 { shuffle(using: &random) }
        if firstRackIndex == racks.count { firstRackIndex = 0 }
        var leader = nil as NodeId?
        var leaderRack = firstRackIndex
        while leader == nil {
            leader = racks[leaderRack].active.next(in: round)
            if leader == nil { leaderRack = (leaderRack + 1) % racks.count }
        }
        var replicas = leader.map { [$0] } ?? []
        var rack = firstRackIndex
        var skipsLeaderRack = true
        while replicas.count < factor {
            // Skip the leader's rack on the first pass, because it already has a replica.
            if skipsLeaderRack, rack == leaderRack {
                skipsLeaderRack = false
            } else if let id = racks[rack].next(in: round) {
                replicas.append(id)
            }
            rack = (rack + 1) % racks.count
        }
        // Rack and broker rotation can fall into lockstep (three racks of three brokers), so the same broker in each
        // rack would always lead. Rotate the list to put the broker with the fewest leaderships first.
        let leaderIndex = replicas.indices.filter { active.contains(replicas[$0]) }
            .min { leaderCounts[replicas[$0], default: 0] < leaderCounts[replicas[$1], default: 0] }
        if let leaderIndex, leaderIndex > 0 { replicas = Array(replicas[leaderIndex...] + replicas[..<leaderIndex]) }
        leaderCounts[replicas[0], default: 0] += 1
        round += 1
        firstRackIndex += 1
        for id in replicas { capacity.reserve(id) }
        return replicas
    }

    private mutating func removeFullBrokers(factor: Int) {
        for index in racks.indices {
            for id in racks[index].fenced.brokers where count > factor && capacity.isFull(id) {
                racks[index].fenced.brokers.removeAll { $0 == id }
                count -= 1
            }
            for id in racks[index].active.brokers where count > factor && activeCount > 1 && capacity.isFull(id) {
                racks[index].active.brokers.removeAll { $0 == id }
                count -= 1
                activeCount -= 1
            }
        }
    }

    private mutating func shuffle(using random: inout some RandomNumberGenerator) {
        racks.shuffle(using: &random)
        for index in racks.indices {
            racks[index].active.shuffle(using: &random)
            racks[index].fenced.shuffle(using: &random)
        }
        round = 0
    }
}
