// Makes replicas leaders and followers as the metadata say. None may lead or follow before the controller knows this
// process, or after another process has registered as this node.

import Basics
import ClusterImage
import Configuration
import Environment
import Log
import Partitions
import Synchronization

extension LocalReplicas {
    /// Compares the registration in `image` with this process (KIP-631). Returns whether this image is the first that
    /// has it. The former process may have been elected for a log that was longer, so no replica leads or follows
    /// before that.
    func updateRegistration(_ image: ClusterImage) -> Bool {
        guard let known = image.brokers[localId]?.incarnation, known == incarnation else {
            // Another process has replaced this one, and leads the same partitions in the same epochs.
            let isReplaced = state.withLock { state in
                defer { if image.brokers[localId] != nil { state.isRegistered = false } }
                return state.isRegistered && image.brokers[localId] != nil
            }
            if isReplaced { resignAll() }
            return false
        }
        return state.withLock { state in
            defer { state.isRegistered = true }
            return !state.isRegistered
        }
    }

    private func resignAll() {
        logger.error(
            "broker",
            message:
                "another process has registered with this node.id: this one leads no partition any more; stop one of them",
            fields: [("node", "\(localId)")])
        for replica in all() { replica.partition.resign() }
    }

    /// The loop that continues the appends of `replica` after a change of its role.
    func loop(of replica: Partition) -> any EventLoop {
        environment.loops[Int(replica.id.partition) % environment.loops.count]
    }

    /// Makes `replica` the leader or a follower, as the metadata say.
    func applyRole(
        _ partition: PartitionImage, replica: Partition, configuration: TopicConfiguration
    ) {
        precondition(partition.replicas.contains(localId), "only an assigned replica gets a role")
        replica.log.configuration = LogConfiguration(configuration, of: replica.id, topicId: replica.topicId)
        let window = configuration.dedupMilliseconds
        replica.setIdRules(
            window > 0 ? DeduplicationRules(window: window, environment: environment, time: maintenance.time) : nil)
        replica.setSyncPolicy(SyncPolicy(configuration))
        replica.setBacklogRules(BacklogRules(configuration.queue, ofTopic: replica.id.topic))
        if configuration.queue.isQueue { hasQueues.store(true, ordering: .relaxed) }
        guard state.withLock({ $0.isRegistered }) else { return }
        leaveBucketIfDisabled(replica, configuration: configuration)
        do throws(StorageError) {
            guard
                try recovery.prepare(replica, partition: partition, allowsUnclean: configuration.allowsUncleanElection)
            else {
                return replica.resign()
            }
        } catch {
            logger.error(
                "log", message: "cannot prepare a log for its role; the replica neither leads nor follows",
                fields: [("partition", "\(replica.id)"), ("reason", "\(error)")])
            return replica.resign()
        }
        let loop = loop(of: replica)
        if partition.leader == localId {
            // `min.insync.replicas` can be higher than the number of replicas.
            replica.lead(
                as: localId, epoch: partition.leaderEpoch,
                image: LeaderState(
                    partitionEpoch: partition.partitionEpoch, replicas: partition.replicas, inSync: partition.inSync,
                    isRecovering: partition.isRecovering),
                minimumInSync: min(configuration.minimumInSync, partition.replicas.count), at: environment.clock.now,
                on: loop, late: { self.onDelayedLeadership.withLock { $0 }?() })
        } else if partition.leader != .none {
            replica.follow(partition.leader, epoch: partition.leaderEpoch, on: loop)
        } else {
            replica.resign()
        }
    }
}
