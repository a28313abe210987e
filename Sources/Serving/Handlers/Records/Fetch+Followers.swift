// What a leader does only for fetches of followers: it records their progress, and slows down throttled ones.

import Basics
import Environment
import Log
import Metadata
import Replicas
import Replication
import WireProtocol

extension FetchOperation {
    /// Records that `follower` has all records below the offsets that it fetches. Called once for each request, since a parked
    /// request says nothing new.
    func recordFollowerProgress(_ follower: NodeId) {
        let replicas = shard.replicas
        let view = shard.view
        let brokerEpoch = call.version >= 15 ? request.replicaState.replicaEpoch : -1
        let eligibleEpoch = view.eligibleEpoch(of: follower)
        for (key, state) in partitions {
            guard let replica = topic(of: state)?.replicas[state.partition], let epoch = replica.leaderEpoch,
                state.currentLeaderEpoch < 0 || state.currentLeaderEpoch == epoch.rawValue
            else { continue }
            // The offset proves nothing if it lies outside this log, or if the follower's log differs from it.
            let offset = Offset(state.fetchOffset)
            guard offset >= replica.log.startOffset, offset <= replica.log.endOffset, replica.divergence(state) == nil else {
                continue
            }
            let fetch = ReplicaFetch(
                replica: follower, brokerEpoch: brokerEpoch, offset: offset, startOffset: Offset(state.logStartOffset),
                isEligible: eligibleEpoch != nil && (brokerEpoch < 0 || brokerEpoch == eligibleEpoch))
            switch replica.recordFetch(fetch, in: epoch, at: call.loop.now, lagMax: replicas.replicaLagMax) {
            case .success(let mayJoin): if mayJoin { replicas.proposeInSyncChange(replica, view.eligibleEpochs) }
            case .failure(.unknownReplica):
                // The follower may already know an assignment that this node does not know yet.
                followerErrors[key] = state.currentLeaderEpoch >= 0 ? .unknownLeaderEpoch : .notLeaderOrFollower
            case .failure(.stale), .failure(.notLeader): followerErrors[key] = .notLeaderOrFollower
            }
        }
    }

    /// Whether `follower` gets no records now: it is throttled and not in sync, and the quota is exceeded (KIP-73).
    func isThrottled(_ follower: NodeId, _ replica: Partition, _ topic: TopicView) -> Bool {
        let replicas = shard.replicas
        guard topic.isThrottledLeader(replica.id.partition, on: replicas.node.nodeId), let leader = replica.leader else {
            return false
        }
        return !leader.inSync.contains(follower) && replicas.quotas.leader.isExceeded(replicas, at: call.loop.now)
    }

    /// Returns the result for a throttled follower. Nothing wakes its request: it gets records when it fetches again.
    func throttledResult(_ state: FetchSessionPartition, _ replica: Partition) -> PartitionFetchResult {
        var result = PartitionFetchResult(state, withoutRecordsOf: replica)
        if let diverging = replica.divergence(state) { result.data.divergingEpoch = diverging }
        return result
    }

    /// Counts the bytes that throttled replicas get, in sync or not.
    func countThrottled(_ results: [PartitionFetchResult]) {
        let replicas = shard.replicas
        let bytes = zip(partitions, results).reduce(0) { bytes, entry in
            let ((_, state), result) = entry
            guard result.count > 0, topic(of: state)?.isThrottledLeader(state.partition, on: replicas.node.nodeId) ?? false else {
                return bytes
            }
            return bytes + result.count
        }
        replicas.quotas.leader.record(bytes, at: call.loop.now)
    }
}
