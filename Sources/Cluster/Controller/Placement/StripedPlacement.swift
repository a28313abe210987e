// The placement of new replicas: round robin over the racks, and over the brokers of each rack.
//
// Goals, in this order: the replicas of each partition are spread evenly over racks; they are spread evenly over
// brokers, and so are the next leaders if a broker fails; active brokers come before fenced ones. A broker that has no
// files for more replicas gets none as long as there are enough others. Two rules always hold: no broker gets two
// replicas of a partition, and the first replica, which leads, is on an active broker.
//
// Each partition begins one rack after the one before. After as many partitions as there are active brokers the order
// is shuffled, so that the same sets of brokers do not repeat.

import Basics

/// The placement of the partitions of one request.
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
        /// Whether each round begins after the last broker of the round before, and not one broker further than that
        /// round. With several racks a ring may have a different number of turns in each round.
        var continues = false
        private var index = 0
        private var offset = 0
        private var round = 0

        mutating func begin(at offset: Int) { self.offset = brokers.isEmpty ? 0 : offset % brokers.count }

        /// Changes the order. The rounds begin anew: a broker that was used in the last round of some number is free in
        /// the next one.
        mutating func shuffle(using random: inout some RandomNumberGenerator) {
            brokers.shuffle(using: &random)
            round = -1
        }

        mutating func next(in round: Int) -> NodeId? {
            guard !brokers.isEmpty else { return nil }
            if self.round != round {
                self.round = round
                offset = (offset + (continues ? max(index, 1) : 1)) % brokers.count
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
    private var first = 0
    private var round = 0
    private(set) var count: Int
    private(set) var activeCount: Int
    private var capacity: ReplicaCapacity
    private let active: Set<NodeId>
    /// How many partitions of the topic each broker leads.
    private var ledCounts: [NodeId: Int] = [:]

    /// `existing` has the replicas of the topic's present partitions; the placement continues after them.
    init(
        _ candidates: [Candidate], existing: [[NodeId]], capacity: ReplicaCapacity,
        using random: inout some RandomNumberGenerator
    ) {
        self.capacity = capacity
        count = candidates.count
        active = Set(candidates.filter { !$0.isFenced }.map(\.id))
        activeCount = active.count
        for leader in existing.compactMap(\.first) { ledCounts[leader, default: 0] += 1 }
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
            racks[index].active.continues = true
            racks[index].fenced.continues = true
        }
        let lastLeader = existing.last?.first
        let lastRack = sorted.first { $0.id == lastLeader }.flatMap { found in
            racks.firstIndex { $0.name == found.rack }
        }
        first = lastRack.map { ($0 + 1) % racks.count } ?? Int.random(in: 0..<max(1, racks.count), using: &random)
    }

    /// Returns the replicas of the next partition. The caller has checked that there are enough brokers, and an active
    /// one.
    mutating func next(factor: Int, using random: inout some RandomNumberGenerator) -> [NodeId] {
        precondition(factor <= count && activeCount > 0, "enough brokers, and an active one")
        removeFullBrokers(factor: factor)
        if round >= activeCount, activeCount > 1 { shuffle(using: &random) }
        if first == racks.count { first = 0 }
        var leader = nil as NodeId?
        var leaderRack = first
        while leader == nil {
            leader = racks[leaderRack].active.next(in: round)
            if leader == nil { leaderRack = (leaderRack + 1) % racks.count }
        }
        var replicas = leader.map { [$0] } ?? []
        var rack = first
        var passesLeader = true
        while replicas.count < factor {
            // The leader's rack has its replica already in the first round.
            if passesLeader, rack == leaderRack {
                passesLeader = false
            } else if let id = racks[rack].next(in: round) {
                replicas.append(id)
            }
            rack = (rack + 1) % racks.count
        }
        // Rack and broker rotation can fall into lockstep (three racks of three brokers), so the same broker in each
        // rack would always lead. Rotate the list to put the broker with the fewest leaderships first.
        let leads = replicas.indices.filter { active.contains(replicas[$0]) }
            .min { ledCounts[replicas[$0], default: 0] < ledCounts[replicas[$1], default: 0] }
        if let leads, leads > 0 { replicas = Array(replicas[leads...] + replicas[..<leads]) }
        ledCounts[replicas[0], default: 0] += 1
        round += 1
        first += 1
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
