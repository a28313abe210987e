// A change of one partition. The controller sets what it wants to change; the record also has the election, the
// eligible leader replicas (KIP-966) and the end of a reassignment (KIP-455) that follow from it.
//
// Rules: the leader is in the ISR or, if that is empty, an eligible leader replica. If there is none, the last known
// leader can lead. Any other replica leads only by an unclean election; then it is the only member of the ISR and
// recovers (KIP-704). No replica is both in the ISR and eligible, and there are eligible replicas only while the ISR is
// smaller than `min.insync.replicas`.

package import Basics
import ClusterImage
import KafkaProtocol

/// A change of one partition, from which `record` makes the record.
package struct PartitionChange: Sendable {
    package enum Election: Hashable, Sendable {
        /// Elects another leader only if the present one cannot lead.
        case online
        /// Elects the first replica, the preferred leader, if it can lead.
        case preferred
        /// Like `online`, but elects a replica out of sync if no other can lead.
        case unclean
    }

    private let before: PartitionImage
    private let cluster: PartitionChangeContext
    package var election = Election.online
    package var inSync: [NodeId]
    package var replicas: [NodeId]
    package var removing: [NodeId]
    package var adding: [NodeId]
    package var isRecovering: Bool
    /// New log directories of replicas.
    package var directories: [NodeId: Uuid] = [:]
    /// Replicas whose broker had an unclean shutdown: they are no eligible leaders any more.
    package var uncleanlyStopped: [NodeId] = []
    private var eligible: [NodeId]

    init(of partition: PartitionImage, in cluster: PartitionChangeContext) {
        before = partition
        self.cluster = cluster
        inSync = partition.inSync
        replicas = partition.replicas
        removing = partition.removing
        adding = partition.adding
        isRecovering = partition.isRecovering
        eligible = partition.eligibleLeaders
    }

    /// Returns the record for partition `index` of `topic`; nil if nothing changes.
    func record(_ topic: Uuid, index: Int32) -> PartitionChangeRecord? {
        var change = self
        return change.build(topic, index: index)
    }

    private mutating func build(_ topic: Uuid, index: Int32) -> PartitionChangeRecord? {
        var record = PartitionChangeRecord()
        record.topicId = topic
        record.partitionId = index
        completeReassignment()
        findEligible()
        let isUnclean = elect(&record)
        beginEpochWhereNeeded(&record)
        recordEligible(&record, isUnclean: isUnclean)
        if record.isr == nil, !inSync.isEmpty || cluster.hasEligibleLeaders, inSync != before.inSync {
            record.isr = inSync.map(\.rawValue)
        }
        bumpEpochOnIsrShrink(&record)
        recordLastKnownLeader(&record)
        recordAssignment(&record)
        if !isUnclean, isRecovering != before.isRecovering { record.leaderRecoveryState = isRecovering ? 1 : 0 }
        let none = PartitionChangeRecord {
            $0.topicId = topic
            $0.partitionId = index
        }
        return record == none ? nil : record
    }

    // MARK: Steps

    /// Completes the reassignment once all added replicas are in sync, without waiting for unaffected replicas, which
    /// may be down for a long time. If the replication factor shrinks, waits for all remaining replicas so that the ISR
    /// does not become too small.
    private mutating func completeReassignment() {
        guard !removing.isEmpty || !adding.isEmpty else { return }
        let staying = replicas.filter { !removing.contains($0) }
        let left = inSync.filter { !removing.contains($0) }
        let awaited = adding.count < removing.count ? staying : adding
        guard !left.isEmpty, !staying.isEmpty, awaited.allSatisfy(left.contains) else { return }
        inSync = left
        replicas = staying
        removing = []
        adding = []
    }

    /// Replicas that leave an ISR smaller than `min.insync.replicas` become eligible leaders: nothing is committed
    /// without them.
    private mutating func findEligible() {
        guard cluster.hasEligibleLeaders else { return }
        guard inSync.count < cluster.minimumInSync else {
            eligible = []
            return
        }
        eligible = Set(eligible).union(before.inSync)
            .filter { !inSync.contains($0) && !uncleanlyStopped.contains($0) && replicas.contains($0) }.sorted()
    }

    /// Elects a leader. Returns whether the election was unclean: the leader may lack committed records.
    private mutating func elect(_ record: inout PartitionChangeRecord) -> Bool {
        let (leader, isUnclean) = elected
        guard leader != before.leader else { return false }
        record.leader = leader.rawValue
        if eligible.contains(leader) {
            inSync = [leader]
            // With `min.insync.replicas` = 1 this leader commits alone, and no other replica stays eligible.
            eligible = inSync.count < cluster.minimumInSync ? eligible.filter { $0 != leader } : []
        }
        guard isUnclean else { return false }
        record.isr = [leader.rawValue]
        if !before.isRecovering { record.leaderRecoveryState = 1 }
        return true
    }

    private var elected: (leader: NodeId, isUnclean: Bool) {
        if election == .preferred, let first = replicas.first, canLead(first) { return (first, false) }
        if canLead(before.leader) { return (before.leader, false) }
        if let next = replicas.first(where: canLead) { return (next, false) }
        if let last = lastKnownLeader { return (last, true) }
        if election == .unclean, let any = replicas.first(where: cluster.isAcceptable) { return (any, true) }
        return (.none, false)
    }

    private func canLead(_ id: NodeId) -> Bool {
        (inSync.contains(id) || (inSync.isEmpty && eligible.contains(id))) && cluster.isAcceptable(id)
    }

    private var lastKnownLeader: NodeId? {
        guard cluster.hasEligibleLeaders, inSync.isEmpty, eligible.isEmpty, before.lastKnownEligible.count == 1,
            replicas.contains(before.lastKnownEligible[0]), cluster.isAcceptable(before.lastKnownEligible[0])
        else { return nil }
        return before.lastKnownEligible[0]
    }

    /// A record with a leader, even the same one, begins a new leader epoch. This fences replicas that were removed.
    private func beginEpochWhereNeeded(_ record: inout PartitionChangeRecord) {
        guard record.leader == PartitionImage.unchangedLeader else { return }
        if !before.replicas.allSatisfy(replicas.contains) { record.leader = before.leader.rawValue }
    }

    /// Before 3.6 a broker ignores a smaller ISR without a new leader epoch (KAFKA-15021).
    private func bumpEpochOnIsrShrink(_ record: inout PartitionChangeRecord) {
        guard cluster.epochRisesWithShrink, record.leader == PartitionImage.unchangedLeader, let ids = record.isr else {
            return
        }
        if !before.inSync.allSatisfy({ ids.contains($0.rawValue) }) { record.leader = before.leader.rawValue }
    }

    private mutating func recordEligible(_ record: inout PartitionChangeRecord, isUnclean: Bool) {
        if isUnclean || !cluster.hasEligibleLeaders { eligible = [] }
        if eligible != before.eligibleLeaders { record.eligibleLeaderReplicas = eligible.map(\.rawValue) }
    }

    /// The last known leader is recorded when the ISR becomes empty, until there is a leader again.
    private func recordLastKnownLeader(_ record: inout PartitionChangeRecord) {
        guard cluster.hasEligibleLeaders else { return }
        if let ids = record.isr, ids.isEmpty {
            // A partition that has no leader already keeps its last known leader, or else gets the last member of the
            // ISR.
            let isKnown = !before.lastKnownEligible.isEmpty || before.inSync.count != 1
            let last = before.leader != .none ? before.leader : isKnown ? .none : before.inSync[0]
            if last != .none, before.lastKnownEligible != [last] { record.lastKnownElr = [last.rawValue] }
            return
        }
        let leads = record.leader >= 0 || (record.leader == PartitionImage.unchangedLeader && before.leader != .none)
        if leads, !before.lastKnownEligible.isEmpty { record.lastKnownElr = [] }
    }

    private func recordAssignment(_ record: inout PartitionChangeRecord) {
        if cluster.hasDirectories {
            let replicaDirectories = replicas.map { id in
                directories[id] ?? before.recordedDirectory(of: id) ?? cluster.defaultDirectory(id)
            }
            if replicaDirectories != before.directories { record.directories = replicaDirectories }
        }
        if replicas != before.replicas { record.replicas = replicas.map(\.rawValue) }
        if removing != before.removing { record.removingReplicas = removing.map(\.rawValue) }
        if adding != before.adding { record.addingReplicas = adding.map(\.rawValue) }
    }
}

/// The state and settings of the cluster on which a change depends.
struct PartitionChangeContext: Sendable {
    /// Replicas that can lead: their broker is active and their log directory is online.
    var acceptable: Set<NodeId>
    /// `min.insync.replicas`, but at most the number of replicas.
    var minimumInSync: Int
    /// Whether `eligible.leader.replicas.version` is above 0.
    var hasEligibleLeaders: Bool
    var hasDirectories: Bool
    var epochRisesWithShrink: Bool
    var defaultDirectories: [NodeId: Uuid]

    func isAcceptable(_ id: NodeId) -> Bool { acceptable.contains(id) }
    func defaultDirectory(_ id: NodeId) -> Uuid { defaultDirectories[id] ?? .zero }
}

extension PartitionImage {
    /// The recorded log directory of the replica; nil if the partition has no such replica.
    func recordedDirectory(of id: NodeId) -> Uuid? {
        guard let position = replicas.firstIndex(of: id), position < directories.count else { return nil }
        return directories[position]
    }
}
