// Rack-aware placement: assigns as many partitions as possible to members in a rack that has a replica ("rack-local").
// Requires that all members subscribe to all partitions and that each member's quota is known.
//
// This is a maximum flow from partitions through racks to the members' free slots. If all racks of a partition are
// full, a breadth-first search looks for an augmenting path: a chain of partitions that can each move to another rack.
// Racks that lead to no free slot are not searched again. Quota slots are filled first, then the extra slots, of which
// there are fewer than members. A filled slot is never freed, so the total is also maximal.

struct RackAwarePlacement {
    struct Partition {
        /// The racks that have a replica of the partition and a member.
        var racks: [Int]
        /// `PartitionOwners.unassigned` if the partition is unassigned.
        var currentOwner: Int
    }

    /// Each partition's new rack-local owner, or `PartitionOwners.unassigned`.
    private(set) var owners: [Int]
    /// The number of partitions assigned to each member.
    private(set) var loads: [Int]

    private let partitions: [Partition]
    private let memberRacks: [Int]
    /// The distinct sets of racks, and the position of each partition's set.
    private var rackSets: [[Int]] = []
    private var rackSetIndexes: [Int] = []
    /// The placed partitions that can still move, by current rack and rack set.
    private var movable: [[[Int]]] = []
    /// For each rack, its members with free slots, least loaded first.
    private var availableMembers: [MemberHeap] = []
    /// The number of free slots of each member.
    private var freeSlots: [Int] = []
    /// How many more members may own one partition above their quota.
    private var extras: Int
    private var usesExtras = false

    /// - Parameter quotas: How many partitions each member may own.
    /// - Parameter extras: How many members may own one more.
    /// - Parameter isSticky: Whether a rack-local partition stays with its current owner, unless the owner has too
    ///   many.
    init(_ partitions: [Partition], racks: PartitionRacks, quotas: [Int], extras: Int, isSticky: Bool) {
        self.partitions = partitions
        memberRacks = racks.members
        self.extras = extras
        owners = [Int](repeating: PartitionOwners.unassigned, count: partitions.count)
        loads = [Int](repeating: 0, count: racks.members.count)
        var known: [[Int]: Int] = [:]
        for partition in partitions {
            if known[partition.racks] == nil {
                known[partition.racks] = rackSets.count
                rackSets.append(partition.racks)
            }
            rackSetIndexes.append(known[partition.racks] ?? 0)
        }
        movable = [[[Int]]](repeating: [[Int]](repeating: [], count: rackSets.count), count: racks.count)
        let limits = retainLocalPartitions(quotas, isSticky: isSticky)
        let currentCounts = partitions.reduce(into: [Int](repeating: 0, count: racks.members.count)) {
            currentCounts, partition in
            if partition.currentOwner != PartitionOwners.unassigned { currentCounts[partition.currentOwner] += 1 }
        }
        openSlots(racks.count, currentCounts: currentCounts) { loads, member in limits[member] - loads[member] }
        fill()
        if self.extras > 0 {
            openSlots(racks.count, currentCounts: currentCounts) { loads, member in
                loads[member] == quotas[member] ? 1 : 0
            }
            usesExtras = true
            fill()
        }
    }

    /// Leaves rack-local partitions with their current owners, up to each member's limit. Returns the limits.
    private mutating func retainLocalPartitions(_ quotas: [Int], isSticky: Bool) -> [Int] {
        var localCounts = [Int](repeating: 0, count: quotas.count)
        let isRackLocal = partitions.map {
            $0.currentOwner != PartitionOwners.unassigned && $0.racks.contains(memberRacks[$0.currentOwner])
        }
        for (index, partition) in partitions.enumerated() where isRackLocal[index] {
            localCounts[partition.currentOwner] += 1
        }
        var limits = quotas
        for member in limits.indices where localCounts[member] > quotas[member] && extras > 0 {
            limits[member] += 1
            extras -= 1
        }
        for (index, partition) in partitions.enumerated() where isRackLocal[index] {
            let member = partition.currentOwner
            guard loads[member] < limits[member] else { continue }
            owners[index] = member
            loads[member] += 1
            if !isSticky || localCounts[member] > limits[member] {
                movable[memberRacks[member]][rackSetIndexes[index]].append(index)
            }
        }
        return limits
    }

    private mutating func openSlots(_ rackCount: Int, currentCounts: [Int], capacity: ([Int], Int) -> Int) {
        freeSlots = loads.indices.map { capacity(loads, $0) }
        var members = [[(Int, Int)]](repeating: [], count: rackCount)
        for (member, rack) in memberRacks.enumerated() where rack != PartitionRacks.noRack && freeSlots[member] > 0 {
            members[rack].append((max(currentCounts[member], loads[member]), member))
        }
        availableMembers = members.map { MemberHeap($0) }
    }

    /// Tries to place every unassigned partition.
    private mutating func fill() {
        var isVisited = [Bool](repeating: false, count: availableMembers.count)
        for index in partitions.indices where owners[index] == PartitionOwners.unassigned {
            if usesExtras && extras == 0 { return }
            place(index, isVisited: &isVisited)
        }
    }

    private mutating func place(_ index: Int, isVisited: inout [Bool]) {
        var queue = rackSets[rackSetIndexes[index]].filter { !isVisited[$0] }
        // Each rack's predecessor on the augmenting path; nil if the new partition can go there directly.
        // `rackSetIndex` is the index in `rackSets` of the partition that would move.
        var origins = [(rack: Int, rackSetIndex: Int)?](repeating: nil, count: availableMembers.count)
        for rack in queue { isVisited[rack] = true }
        var next = 0
        while next < queue.count {
            let rack = queue[next]
            next += 1
            if let member = takeSlot(in: rack) {
                shift(index, into: rack, member: member, origins: origins)
                for rack in queue { isVisited[rack] = false }
                return
            }
            for (rackSetIndex, partitions) in movable[rack].enumerated() where !partitions.isEmpty {
                for other in rackSets[rackSetIndex] where !isVisited[other] {
                    isVisited[other] = true
                    origins[other] = (rack, rackSetIndex)
                    queue.append(other)
                }
            }
        }
    }

    private mutating func takeSlot(in rack: Int) -> Int? {
        guard let (load, member) = availableMembers[rack].pop() else { return nil }
        loads[member] += 1
        freeSlots[member] -= 1
        if usesExtras { extras -= 1 }
        if freeSlots[member] > 0 { availableMembers[rack].push(load + 1, member: member) }
        return member
    }

    /// Moves partitions along the augmenting path. The new partition takes the last slot that is vacated.
    private mutating func shift(_ index: Int, into rack: Int, member: Int, origins: [(rack: Int, rackSetIndex: Int)?]) {
        var rack = rack
        var member = member
        while let origin = origins[rack], let moved = movable[origin.rack][origin.rackSetIndex].popLast() {
            movable[rack][origin.rackSetIndex].append(moved)
            (owners[moved], member) = (member, owners[moved])
            rack = origin.rack
        }
        owners[index] = member
        movable[rack][rackSetIndexes[index]].append(index)
    }
}
