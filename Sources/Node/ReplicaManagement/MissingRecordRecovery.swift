// Recovers replicas whose logs have lost records that this node once stored. Startup detects them by comparing each log
// with its checkpoints and with its fingerprint: the offset range and digest saved at the last clean shutdown.
//
// As a follower, such a replica truncates its log at the first gap and refetches the rest from the leader. If elected,
// it leads at once if it is the only replica or the topic allows unclean leader election. Otherwise `IncompleteLeaders`
// queries the other replicas and transfers leadership to one that has the records. The local replica leads if all
// respond that they lack them, or after 300 seconds even if some have not responded and may still have them.
//
// States of `MissingRecords`:
// - `found`: The loss was detected, and the log is unchanged.
// - `suspected`: The log may be a stale copy. The range is a placeholder of one offset at the log end.
// - `refilling`: The log was truncated and is refetching.
// - `accepted`: The replica has become leader without the records. They remain a gap, which is reported in metrics.

package import Basics
import ClusterImage
import Environment
package import Log
import Partitions
import Synchronization

package struct MissingRecordRecovery: Sendable {
    /// Guarded by the lock of `LocalReplicas.state`, so that it changes atomically with the set of replicas.
    struct State {
        /// Replicas whose logs have lost records. An entry remains while its log is quarantined.
        fileprivate var incomplete: [TopicPartition: IncompleteReplica] = [:]
        /// Whether the node registered with a clean-shutdown epoch, which asserts that its logs are complete.
        fileprivate var claimsCleanShutdown = false
        /// Replicas that `prepareForRole` must not mark as a suspected stale copy after an unclean election: either it
        /// has already done so once, or only a forced election could have made them leader.
        fileprivate var exemptFromStaleCheck: Set<TopicPartition> = []

        func isIncomplete(_ id: TopicPartition) -> Bool { incomplete[id] != nil }

        /// Records that a damaged log, which ended at `end`, was replaced by an empty one.
        mutating func recordReplacement(of id: TopicPartition, topicId: Uuid, end: Offset) {
            incomplete[id] = MissingRecords([.zero..<end]).map { IncompleteReplica(topicId: topicId, missing: $0) }
        }

        mutating func forget(_ id: TopicPartition, topicId: Uuid) {
            if incomplete[id]?.topicId == topicId { incomplete[id] = nil }
        }

        mutating func forgetTopics(deletedIn image: ClusterImage) {
            for (id, entry) in incomplete where image.topics[entry.topicId] == nil { incomplete[id] = nil }
        }
    }

    fileprivate let local: LocalReplicas

    /// A replica that lacks records.
    fileprivate struct IncompleteReplica: Sendable {
        var topicId: Uuid
        var missing: MissingRecords
        /// The replica was elected leader and is waiting until the other replicas have been checked.
        var isWaitingToLead = false
        /// No replica that responded has the records, and either all responded or the 300-second wait has expired.
        var mayLead = false
    }

    // MARK: Detection

    /// Compares a log with its fingerprint and checkpoints from the previous run, and records any missing offsets.
    /// Throws if the log matches another partition's fingerprint instead.
    func checkForMissingRecords(
        _ log: PartitionLog, topicId: Uuid, checkpoints: LogDirectory.Checkpoints, configuration: LogConfiguration
    ) throws(StorageError) {
        let id = log.partition
        let fingerprint = log.fingerprint
        // Empty logs cannot be told apart.
        if let recorded = checkpoints.fingerprints?[id], recorded != fingerprint, recorded.end > recorded.start,
            fingerprint.end > fingerprint.start,
            let other = checkpoints.fingerprints?.filter({ $0.value == fingerprint && $0.key != id }).keys.min()
        {
            local.state.withLock { _ = $0.misplaced.insert(id) }
            throw .malformed(
                path: log.directory,
                reason: "it contains the log of \(other); stop the node and correct the directory names")
        }
        let expected = PreviousLogState(
            fingerprint: checkpoints.fingerprints?[id], recoveryPoint: checkpoints.previousEnd(of: id),
            isCompacted: configuration.isCompacted || checkpoints.cleanedOffsets[id] != nil,
            missing: try readMissing(log, topicId: topicId))
        guard let missing = try log.missing(since: expected) else {
            if expected.missing != nil { try MissingRecords.removeFile(in: log.directory, fileSystem: log.fileSystem) }
            return
        }
        if missing != expected.missing { try missing.write(to: log.directory, fileSystem: log.fileSystem) }
        recordMissing(id, topicId: topicId, missing: missing, in: log.directory)
    }

    /// Reads the missing offsets recorded by an earlier startup. If that file is malformed, marks the log as possibly
    /// incomplete, since other replicas may have records that it lacks.
    private func readMissing(_ log: PartitionLog, topicId: Uuid) throws(StorageError) -> MissingRecords? {
        do throws(StorageError) {
            return try MissingRecords(reading: log.directory, fileSystem: log.fileSystem)
        } catch {
            guard case .malformed(let path, let reason) = error else { throw error }
            let backupPath = try MissingRecords.backUpUnreadable(in: log.directory, fileSystem: log.fileSystem)
            local.logger.error(
                "log", message: "cannot read the missing-records file; checking with the other replicas",
                fields: [("partition", "\(log.partition)"), ("file", path), ("reason", reason), ("kept", backupPath)],
                bypassRateLimit: true)
            markPossiblyIncomplete(log, topicId: topicId)
            return nil
        }
    }

    private func recordMissing(_ id: TopicPartition, topicId: Uuid, missing: MissingRecords, in directory: String) {
        local.state.withLock { $0.recovery.incomplete[id] = IncompleteReplica(topicId: topicId, missing: missing) }
        local.logger.error(
            "log",
            message: missing.state == .accepted
                ? "records are missing and could not be recovered from another replica"
                : "previously stored records are missing",
            fields: [("partition", "\(id)"), ("offsets", "\(missing)"), ("folder", directory)], bypassRateLimit: true)
    }

    /// Finds partitions whose directory has disappeared since the last shutdown, or now holds the log of a deleted
    /// topic with the same name.
    func findMissingDirectories(
        _ recorded: [(directory: LogDirectory, checkpoints: LogDirectory.Checkpoints)], image: ClusterImage
    ) {
        for (directory, checkpoints) in recorded where !directory.health.isOffline {
            let ends = checkpoints.fingerprints?.mapValues(\.end) ?? checkpoints.previousEnds
            for (id, end) in ends.sorted(by: { $0.key < $1.key }) where end > .zero {
                let isKnown = local.state.withLock { $0.replicas[id] != nil || $0.quarantined[id] != nil }
                guard !isKnown, let topic = image.topic(named: id.topic),
                    topic.partitions[id.partition]?.replicas.contains(local.localId) == true,
                    directory.fileSystem.isMissing(directory.directory(of: id))
                        || ((try? directory.topicId(of: id)) ?? topic.id) != topic.id,
                    let missing = MissingRecords([.zero..<end])
                else { continue }
                recordMissing(id, topicId: topic.id, missing: missing, in: directory.directory(of: id))
            }
        }
    }

    /// Marks the log as a possibly stale copy that may be missing records at its end.
    private func markPossiblyIncomplete(_ log: PartitionLog, topicId: Uuid) {
        let end = log.endOffset
        guard let missing = MissingRecords([end..<end + 1], state: .suspected) else { return }
        local.state.withLock { state in
            if state.recovery.incomplete[log.partition] == nil {
                state.recovery.incomplete[log.partition] = IncompleteReplica(topicId: topicId, missing: missing)
            }
        }
    }

    /// Marks all logs in a directory as possibly incomplete if its clean-shutdown epoch is older than another
    /// directory's, which means that the directory is a stale copy.
    func detectStaleDirectories() {
        let newest = local.directories.compactMap(\.previousBrokerEpoch).max()
        for directory in local.directories {
            guard let epoch = directory.previousBrokerEpoch, let newest, epoch < newest else { continue }
            local.logger.error(
                "log", message: "the log directory predates the node's last shutdown; its logs may be missing records",
                fields: [("folder", directory.path), ("epoch", "\(epoch)"), ("last", "\(newest)")])
            for entry in local.allReplicas() where entry.directory === directory {
                markPossiblyIncomplete(entry.partition.log, topicId: entry.partition.topicId)
            }
        }
    }

    // MARK: Roles

    /// Returns whether `replica` may assume the role that `partition` assigns to it. An incomplete log is truncated at
    /// its first gap before it follows. A leader may also have to wait for a bucket check, which looks in tiered
    /// storage for records that its log does not know about.
    func prepareForRole(
        _ replica: Partition, partition: PartitionImage, allowsUnclean: Bool
    ) throws(StorageError) -> Bool {
        let id = replica.id
        // The controller would not elect this replica on its own. An operator who forces the election accepts that
        // records may be missing, so no check is needed.
        if partition.leader == .none,
            !(partition.inSync + partition.eligibleLeaders + partition.lastKnownEligible).contains(local.localId)
        {
            local.state.withLock { _ = $0.recovery.exemptFromStaleCheck.insert(id) }
        }
        // The node registered with a clean-shutdown epoch, yet its election was unclean (`isRecovering`). The
        // controller therefore knows a later broker epoch, and this log may be a stale copy. An empty log is suspect
        // too: the controller elects the last known leader even if its disk was replaced.
        let isEmpty = replica.log.endOffset == .zero
        if partition.leader == local.localId, partition.isRecovering, partition.replicas.count > 1,
            replica.leader == nil,
            local.state.withLock({
                ($0.recovery.claimsCleanShutdown || isEmpty) && $0.recovery.exemptFromStaleCheck.insert(id).inserted
            })
        {
            markPossiblyIncomplete(replica.log, topicId: replica.topicId)
        }
        local.requireBucketCheckIfUnclean(replica, partition: partition)
        guard let found = local.state.withLock({ $0.recovery.incomplete[id] }), found.topicId == replica.topicId,
            found.missing.state != .accepted, partition.leader != .none
        else { return partition.leader != local.localId || local.ensureBucketChecked(replica) }
        if partition.leader == local.localId {
            if found.missing.state == .refilling, replica.log.endOffset >= found.missing.end {
                try clearMissingRecords(replica, missing: found.missing)
                return local.ensureBucketChecked(replica)
            }
            guard partition.replicas.count == 1 || allowsUnclean || found.mayLead else {
                local.state.withLock { $0.recovery.incomplete[id]?.isWaitingToLead = true }
                return false
            }
            guard local.ensureBucketChecked(replica) else { return false }
            return try acceptDataLoss(replica)
        } else if found.missing.state != .refilling {
            return try startRefilling(replica, missing: found.missing)
        } else if partition.inSync.contains(local.localId) {
            try clearMissingRecords(replica, missing: found.missing)
        }
        return true
    }

    private func clearMissingRecords(_ replica: Partition, missing: MissingRecords) throws(StorageError) {
        local.state.withLock { $0.recovery.incomplete[replica.id] = nil }
        try MissingRecords.removeFile(in: replica.log.directory, fileSystem: replica.log.fileSystem)
        local.logger.info(
            "log", message: "recovered the log's missing records",
            fields: [("partition", "\(replica.id)"), ("offsets", "\(missing)")])
    }

    /// Runs `body`, which changes the log end offset. If appends from the previous role are still in flight, returns
    /// false instead and marks the topic for a retry.
    private func modifyLogIfIdle(
        of replica: Partition, body: (PartitionLog) throws(StorageError) -> Void
    ) throws(StorageError) -> Bool {
        replica.resign()
        if try replica.withLaneIfIdle(appendingOn: local.loop(of: replica), body: body) { return true }
        local.state.withLock { _ = $0.topicsToRetry.insert(replica.topicId) }
        return false
    }

    /// Truncates the log at the first missing record so that the rest is refetched. Returns false if the log is busy.
    private func startRefilling(_ replica: Partition, missing: MissingRecords) throws(StorageError) -> Bool {
        let log = replica.log
        if missing.start < log.endOffset {
            let isTruncated = try modifyLogIfIdle(of: replica) { log throws(StorageError) in
                guard log.view.hasRemoteRecords, missing.start < log.localStartOffset else {
                    _ = try log.truncate(to: missing.start)
                    return
                }
                try log.truncateReplicaFully(startingAt: log.startOffset)
            }
            guard isTruncated else { return false }
            try local.writeCheckpoints(ofLog: replica.id)
        }
        guard let remaining = MissingRecords([log.endOffset..<max(missing.end, log.endOffset + 1)], state: .refilling)
        else {
            return true
        }
        try remaining.write(to: log.directory, fileSystem: log.fileSystem)
        local.state.withLock { state in
            state.recovery.incomplete[replica.id]?.missing = remaining
            state.recovery.incomplete[replica.id]?.isWaitingToLead = false
        }
        local.logger.warning(
            "log", message: "the log is missing records; fetching them from the leader",
            fields: [("partition", "\(replica.id)"), ("from", "\(log.endOffset)")])
        return true
    }

    /// Accepts the loss and pads the log up to the end of the missing offsets, so that they are not reused. A loss that
    /// is only suspected, or lies wholly in the tiered part of the log, is forgotten instead. Returns false if the log
    /// is busy.
    private func acceptDataLoss(_ replica: Partition) throws(StorageError) -> Bool {
        let id = replica.id
        let log = replica.log
        let now = local.environment.clock.now
        guard var missing = local.state.withLock({ $0.recovery.incomplete[id]?.missing }) else { return true }
        let localRanges = missing.ranges.map {
            log.view.hasRemoteRecords ? $0.clamped(to: log.localStartOffset..<Offset(.max)) : $0
        }
        guard missing.state != .suspected, let locallyMissing = MissingRecords(localRanges) else {
            local.state.withLock { $0.recovery.incomplete[id] = nil }
            return true
        }
        missing = locallyMissing
        missing.state = .accepted
        let accepted = missing
        let isFilled = try modifyLogIfIdle(of: replica) { log throws(StorageError) in
            try accepted.write(to: log.directory, fileSystem: log.fileSystem)
            try log.fill(upTo: accepted.end, at: now)
        }
        guard isFilled else { return false }
        try log.sync()
        try local.writeCheckpoints(ofLog: id)
        local.state.withLock { state in
            state.recovery.incomplete[id]?.missing = accepted
            state.recovery.incomplete[id]?.isWaitingToLead = false
        }
        local.logger.error(
            "log",
            message:
                "the missing records were not recovered from another replica: the partition continues without them",
            fields: [("partition", "\(id)"), ("offsets", "\(missing)")], bypassRateLimit: true)
        return true
    }

    /// Allows an elected `replica` to lead without its missing records. `IncompleteLeaders` calls this when all other
    /// replicas lack them, or when it has waited 300 seconds for those that do not respond.
    func allowIncompleteLeader(_ replica: Partition) {
        local.state.withLock { state in
            state.recovery.incomplete[replica.id]?.mayLead = true
            state.topicsToRetry.insert(replica.topicId)
        }
    }

    /// Returns the previous broker epoch to send in the broker registration: the epoch of the last clean shutdown, or
    /// -1 if any log lacks records that another replica may have. With -1, the controller removes this node from all
    /// ISRs (KIP-966).
    package func previousEpochForRegistration() -> Int64 {
        let lacksRecords = local.state.withLock {
            $0.recovery.incomplete.values.contains { $0.missing.state != .accepted }
        }
        let epoch = lacksRecords ? -1 : local.previousBrokerEpoch
        local.state.withLock { $0.recovery.claimsCleanShutdown = epoch >= 0 }
        return epoch
    }

    /// The confirmed missing records, sorted by partition. An accepted gap is dropped once the log start offset passes
    /// it.
    package var missingRecords: [(id: TopicPartition, missing: MissingRecords)] {
        local.state.withLock { state in
            for (id, entry) in state.recovery.incomplete where entry.missing.state == .accepted {
                if let start = state.replicas[id]?.partition.log.startOffset, start >= entry.missing.end {
                    state.recovery.incomplete[id] = nil
                }
            }
            return state.recovery.incomplete.filter { $0.value.missing.state != .suspected }.sorted { $0.key < $1.key }
                .map { ($0.key, $0.value.missing) }
        }
    }

    /// Replicas that were elected leader and are waiting until the other replicas have been checked.
    var waitingToLead: [(partition: Partition, missing: MissingRecords)] {
        local.state.withLock { state in
            state.recovery.incomplete.filter(\.value.isWaitingToLead).sorted { $0.key < $1.key }.compactMap {
                id, entry in
                state.replicas[id].map { ($0.partition, entry.missing) }
            }
        }
    }
}

extension LocalReplicas {
    package var recovery: MissingRecordRecovery { MissingRecordRecovery(local: self) }
}
