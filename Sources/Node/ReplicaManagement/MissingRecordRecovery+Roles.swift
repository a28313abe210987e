// Decides when a replica that may have lost records can follow or lead.
//
// As a follower, it truncates its log at the first gap and refetches the rest. It is verified once the leader has added
// it to the ISR. If it is elected, it takes no role until `IncompleteLeaders` has compared it with the other replicas,
// and either transfers leadership or lets it lead. Records that are still missing then are accepted as lost.
//
// The controller marks a leader as recovering if it elects the last known leader or an out-of-sync replica (KIP-704).
// Such a leader is always compared, but waits for replicas that are down only if it is unverified.

package import Basics
import ClusterImage
import Environment
import Log
package import Partitions
import Synchronization

extension MissingRecordRecovery {
    /// Returns whether `replica` may assume the role that `partition` assigns to it. `previous` is the partition's last
    /// applied state, or nil if this is its first since the registration.
    func prepareForRole(
        _ replica: Partition, partition: PartitionImage, previous: PartitionImage?, allowsUnclean: Bool
    ) throws(StorageError) -> Bool {
        if previous == nil, isStaleCopy(partition) { markUnverified([replica.key]) }
        guard partition.leader == local.localId else {
            return try prepareToFollow(replica, partition: partition, previous: previous)
        }
        local.requireBucketCheckIfUnclean(replica, partition: partition)
        guard mayLead(replica, partition: partition, previous: previous, allowsUnclean: allowsUnclean),
            local.ensureBucketChecked(replica), try acceptDataLoss(replica)
        else { return false }
        markVerified(replica.key)
        return true
    }

    /// Whether the controller has rejected this node's clean-shutdown epoch, because it knows a later one. It would
    /// otherwise have kept the last leader eligible.
    private func isStaleCopy(_ partition: PartitionImage) -> Bool {
        let id = local.localId
        let isLastResort =
            partition.leader == id
            ? partition.isRecovering : partition.lastKnownEligible.contains(id) && !partition.isElectable(id)
        return isLastResort && partition.replicas.count > 1 && local.state.withLock { $0.recovery.claimsCleanShutdown }
    }

    // MARK: Following

    private func prepareToFollow(
        _ replica: Partition, partition: PartitionImage, previous: PartitionImage?
    ) throws(StorageError) -> Bool {
        let key = replica.key
        let unverified = local.state.withLock { state in
            state.recovery.elections[key] = nil
            if partition.isOutOfSync(local.localId) { state.recovery.unverified[key]?.wasOutOfSync = true }
            return state.recovery.unverified[key]
        }
        guard let unverified else { return true }
        guard partition.leader != .none else {
            if previous?.leader != NodeId.none { logWaitForLeader(replica, partition: partition) }
            return true
        }
        let missing = missingRecords(of: key)
        guard partition.inSync.contains(local.localId) else {
            guard let missing, missing.needsRefill else { return true }
            // A recovering leader may yet need the records after the gap.
            return partition.isRecovering ? false : try startRefilling(replica, missing: missing)
        }
        guard unverified.wasOutOfSync else {
            // The ISR membership predates the loss, or remains from a leadership transfer.
            Coverage.mark("repair: an unverified replica is still in the ISR")
            local.reportAsLost(key)
            return false
        }
        // Without a refill, only a leadership transfer adds the replica to the ISR, so it is about to lead.
        if missing?.needsRefill == true { return false }
        if let missing, missing.state == .refilling { try clearMissingRecords(replica, missing: missing) }
        markVerified(key)
        return true
    }

    private func logWaitForLeader(_ replica: Partition, partition: PartitionImage) {
        let electable = partition.inSync + partition.eligibleLeaders
        let awaited = (electable.isEmpty ? partition.lastKnownEligible : electable).filter { $0 != local.localId }
        if !awaited.isEmpty { logWait(of: replica.id, for: awaited, bypassRateLimit: false) }
    }

    /// Logs which brokers an offline partition needs, and how to continue without them.
    func logWait(of id: TopicPartition, for brokers: [NodeId], bypassRateLimit: Bool) {
        let names = (brokers.count == 1 ? "broker " : "brokers ") + brokers.map(\.description).joined(separator: ", ")
        local.logger.warning(
            "log", message: "the partition is offline: this replica may lack records that another replica has",
            fields: [
                ("partition", "\(id)"), ("awaiting", names),
                (
                    "help",
                    """
                    bring back the awaited replicas, or give up their records with martlet cluster elect unclean \
                    \(id.topic):\(id.partition)
                    """
                ),
            ], bypassRateLimit: bypassRateLimit)
    }

    // MARK: Leading

    /// Returns whether the elected `replica` needs no comparison with the other replicas, or has passed it. Otherwise
    /// registers it for one.
    private func mayLead(
        _ replica: Partition, partition: PartitionImage, previous: PartitionImage?, allowsUnclean: Bool
    ) -> Bool {
        let key = replica.key
        let isUnclean = partition.isRecovering && replica.leader == nil
        // Only an operator or `unclean.leader.election.enable` elects a replica that is out of sync.
        let wasOutOfSync = previous?.isOutOfSync(local.localId) == true
        if isUnclean, wasOutOfSync, local.state.withLock({ $0.recovery.unverified[key] == nil }) {
            markUnverified([key])
            Coverage.mark("election: an out-of-sync replica wins")
            local.state.withLock { $0.recovery.unverified[key]?.isLogIntact = true }
        }
        // Without eligible leader replicas, the controller keeps the last leader in the ISR whatever it has lost.
        let wasLastInSync = previous?.leader == NodeId.none && previous?.inSync == [local.localId]
        return local.state.withLock { state in
            let unverified = state.recovery.unverified[key]
            let election = state.recovery.elections[key]
            let isPending = election?.epoch == partition.leaderEpoch && election?.mayLead == false
            let needsComparison = isUnclean || wasLastInSync || isPending || unverified != nil
            let hasJoinedIsr = !partition.isRecovering && unverified?.wasOutOfSync == true
            guard partition.replicas.count > 1, needsComparison, !hasJoinedIsr else {
                state.recovery.elections[key] = nil
                return true
            }
            if wasOutOfSync || unverified?.wasOutOfSync == true { state.recovery.unverified[key]?.isForced = true }
            state.recovery.unverified[key]?.wasOutOfSync = false
            if election?.epoch != partition.leaderEpoch {
                state.recovery.elections[key] = Election(
                    id: replica.id, epoch: partition.leaderEpoch, allowsUnclean: allowsUnclean)
            }
            state.recovery.elections[key]?.allowsUnclean = allowsUnclean
            return state.recovery.elections[key]?.mayLead == true
        }
    }

    /// An elected replica that has not been allowed to lead yet.
    struct PendingLeader {
        var replica: Partition
        var election: Election
        /// Nil if nothing indicates a loss.
        var unverified: UnverifiedReplica?
    }

    /// Sorted by partition.
    var pendingLeaders: [PendingLeader] {
        local.state.withLock { state in
            state.recovery.elections.filter { !$0.value.mayLead }.compactMap { key, election in
                guard let replica = state.replicas[election.id]?.partition, replica.key == key else { return nil }
                return PendingLeader(replica: replica, election: election, unverified: state.recovery.unverified[key])
            }
        }.sorted { $0.replica.id < $1.replica.id }
    }

    /// The offline partitions that this node was elected to lead, each with the brokers that it waits for.
    package var awaitedReplicas: [(id: TopicPartition, brokers: [NodeId])] {
        pendingLeaders.filter { !$0.election.awaited.isEmpty }.map { ($0.replica.id, $0.election.awaited) }
    }

    func recordAwaited(_ brokers: [NodeId], by replica: Partition) {
        local.state.withLock { $0.recovery.elections[replica.key]?.awaited = brokers }
    }

    /// Lets `replica` lead in `epoch`. The caller must then reapply the metadata image.
    func allowLeadership(of replica: Partition, in epoch: LeaderEpoch) {
        local.state.withLock { state in
            guard state.recovery.elections[replica.key]?.epoch == epoch else { return }
            state.recovery.elections[replica.key]?.mayLead = true
            state.topicsToRetry.insert(replica.topicId)
        }
    }

    /// Applies an operator's unclean election: `replica` no longer waits for replicas that are down. Returns whether it
    /// was waiting to lead.
    package func forceElection(of replica: Partition) -> Bool {
        local.state.withLock { state in
            state.recovery.unverified[replica.key]?.isForced = true
            return state.recovery.elections[replica.key]?.mayLead == false
        }
    }
}

extension PartitionImage {
    /// Whether the replica on `broker` is in the ISR or is an eligible leader replica (KIP-966).
    func isElectable(_ broker: NodeId) -> Bool { inSync.contains(broker) || eligibleLeaders.contains(broker) }

    /// Whether only an unclean election could make the replica on `broker` the leader.
    fileprivate func isOutOfSync(_ broker: NodeId) -> Bool {
        !isElectable(broker) && !lastKnownEligible.contains(broker)
    }
}
