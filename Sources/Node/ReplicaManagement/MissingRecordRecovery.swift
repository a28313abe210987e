// Handles replicas whose logs lack records that this node had. The start finds them by comparing each log with the
// inventory from the last stop.
//
// Such a replica follows the leader: its log is truncated before the first gap and filled from there. It leads only if
// no other replica has the records (`IncompleteLeaders` checks that), if it is the only replica, or if the topic allows
// unclean elections. Then the missing offsets stay empty, and metrics name them.

package import Basics
import ClusterImage
import Environment
package import Log
import Partitions
import Synchronization

package struct MissingRecordRecovery: Sendable {
    /// Guarded by the lock of `LocalReplicas.state`, so that it changes atomically with the set of replicas.
    struct State {
        /// Replicas whose logs lack records that they had. An entry stays while its log is quarantined.
        fileprivate var incomplete: [TopicPartition: Incomplete] = [:]
        /// The node has registered with the epoch of a clean shutdown.
        fileprivate var claimsAll = false
        /// Replicas that need no check for missing records, as when the controller knows a later shutdown, or have had
        /// it.
        fileprivate var examined: Set<TopicPartition> = []

        func isIncomplete(_ id: TopicPartition) -> Bool { incomplete[id] != nil }

        /// Records that a damaged log, which ended at `end`, was replaced by an empty one.
        mutating func recordReplacement(of id: TopicPartition, topicId: Uuid, end: Offset) {
            incomplete[id] = MissingRecords([.zero..<end]).map { Incomplete(topicId: topicId, missing: $0) }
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
    fileprivate struct Incomplete: Sendable {
        var topicId: Uuid
        var missing: MissingRecords
        /// It was elected leader, and the other replicas are checked first.
        var isWaiting = false
        /// No other replica has the records.
        var mayLead = false
    }

    // MARK: Finding

    /// Compares a log with the inventory from the last stop.
    func compare(
        _ log: PartitionLog, topicId: Uuid, checkpoints: LogDirectory.Checkpoints, configuration: LogConfiguration
    ) throws(StorageError) {
        let id = log.partition
        let shape = log.shape
        // Empty logs cannot be told apart.
        if let recorded = checkpoints.shapes?[id], recorded != shape, recorded.end > recorded.start,
            shape.end > shape.start,
            let other = checkpoints.shapes?.filter({ $0.value == shape && $0.key != id }).keys.min()
        {
            local.state.withLock { _ = $0.misplaced.insert(id) }
            throw .malformed(
                path: log.directory,
                reason: "it has the log of \(other): stop the node and give the directories their right names")
        }
        let known = RememberedLog(
            shape: checkpoints.shapes?[id], recoveryPoint: checkpoints.formerEnd(of: id),
            isCompacted: configuration.isCompacted || checkpoints.cleanedOffsets[id] != nil,
            missing: try readMissing(log, topicId: topicId))
        guard let missing = try log.missing(since: known) else {
            if known.missing != nil { try MissingRecords.forget(in: log.directory, fileSystem: log.fileSystem) }
            return
        }
        if missing != known.missing { try missing.write(to: log.directory, fileSystem: log.fileSystem) }
        recordMissing(id, topicId: topicId, missing: missing, in: log.directory)
    }

    /// Reads which records an earlier start has found missing. If the file cannot be read, the log may lack records
    /// that other replicas have.
    private func readMissing(_ log: PartitionLog, topicId: Uuid) throws(StorageError) -> MissingRecords? {
        do throws(StorageError) {
            return try MissingRecords(reading: log.directory, fileSystem: log.fileSystem)
        } catch {
            guard case .malformed(let path, let reason) = error else { throw error }
            let kept = try MissingRecords.keepUnreadable(in: log.directory, fileSystem: log.fileSystem)
            local.logger.error(
                "log", message: "cannot read which records are missing; checking with the other replicas",
                fields: [("partition", "\(log.partition)"), ("file", path), ("reason", reason), ("kept", kept)],
                bypassRateLimit: true)
            suspect(log, topicId: topicId)
            return nil
        }
    }

    private func recordMissing(_ id: TopicPartition, topicId: Uuid, missing: MissingRecords, in directory: String) {
        local.state.withLock { $0.recovery.incomplete[id] = Incomplete(topicId: topicId, missing: missing) }
        local.logger.error(
            "log",
            message: missing.state == .accepted
                ? "records are missing, and no replica has them" : "records that were here are missing",
            fields: [("partition", "\(id)"), ("offsets", "\(missing)"), ("folder", directory)], bypassRateLimit: true)
    }

    /// Finds partitions whose directory has disappeared since the last stop, or has the log of a deleted topic of the
    /// same name now.
    func findMissingDirectories(
        _ recorded: [(folder: LogDirectory, checkpoints: LogDirectory.Checkpoints)], image: ClusterImage
    ) {
        for (directory, checkpoints) in recorded where !directory.health.isOffline {
            let ends = checkpoints.shapes?.mapValues(\.end) ?? checkpoints.formerEnds
            for (id, end) in ends.sorted(by: { $0.key < $1.key }) where end > .zero {
                let isKnown = local.state.withLock { $0.replicas[id] != nil || $0.failed[id] != nil }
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

    /// Records that the log may be an old copy and lack records.
    private func suspect(_ log: PartitionLog, topicId: Uuid) {
        let end = log.endOffset
        guard let missing = MissingRecords([end..<end + 1], state: .suspected) else { return }
        local.state.withLock { state in
            if state.recovery.incomplete[log.partition] == nil {
                state.recovery.incomplete[log.partition] = Incomplete(topicId: topicId, missing: missing)
            }
        }
    }

    /// Suspects the logs of each directory that was closed before the others: it is an old copy, and they may lack
    /// records.
    func suspectOldDirectories() {
        let newest = local.directories.compactMap(\.previousBrokerEpoch).max()
        for directory in local.directories {
            guard let epoch = directory.previousBrokerEpoch, let newest, epoch < newest else { continue }
            local.logger.error(
                "log", message: "the log directory is older than the last stop of the node: its logs may lack records",
                fields: [("folder", directory.path), ("epoch", "\(epoch)"), ("last", "\(newest)")])
            for entry in local.all() where entry.folder === directory {
                suspect(entry.partition.log, topicId: entry.partition.topicId)
            }
        }
    }

    // MARK: Roles

    /// Returns whether `replica` may take the role that `partition` gives it. Before it follows, its log is truncated
    /// to the part without gaps.
    func prepare(
        _ replica: Partition, partition: PartitionImage, allowsUnclean: Bool
    ) throws(StorageError) -> Bool {
        let id = replica.id
        // The controller would not elect this replica by itself. Whoever has it elected knows that it may lack records.
        if partition.leader == .none,
            !(partition.inSync + partition.eligibleLeaders + partition.lastKnownEligible).contains(local.localId)
        {
            local.state.withLock { _ = $0.recovery.examined.insert(id) }
        }
        // The node registered with the epoch of a clean shutdown, but the controller knows a later one.
        if partition.leader == local.localId, partition.isRecovering, partition.replicas.count > 1,
            replica.leader == nil,
            local.state.withLock({ $0.recovery.claimsAll && $0.recovery.examined.insert(id).inserted })
        {
            suspect(replica.log, topicId: replica.topicId)
        }
        local.compareWithBucketIfUnclean(replica, partition: partition)
        guard let found = local.state.withLock({ $0.recovery.incomplete[id] }), found.topicId == replica.topicId,
            found.missing.state != .accepted, partition.leader != .none
        else { return partition.leader != local.localId || local.hasSeenBucket(replica) }
        if partition.leader == local.localId {
            if found.missing.state == .refilling, replica.log.endOffset >= found.missing.end {
                try forgetMissing(replica, missing: found.missing)
                return true
            }
            guard partition.replicas.count == 1 || allowsUnclean || found.mayLead else {
                local.state.withLock { $0.recovery.incomplete[id]?.isWaiting = true }
                return false
            }
            guard local.hasSeenBucket(replica) else { return false }
            return try accept(replica)
        } else if found.missing.state != .refilling {
            return try startRefilling(replica, missing: found.missing)
        } else if partition.inSync.contains(local.localId) {
            try forgetMissing(replica, missing: found.missing)
        }
        return true
    }

    private func forgetMissing(_ replica: Partition, missing: MissingRecords) throws(StorageError) {
        local.state.withLock { $0.recovery.incomplete[replica.id] = nil }
        try MissingRecords.forget(in: replica.log.directory, fileSystem: replica.log.fileSystem)
        local.logger.info(
            "log", message: "the log has its missing records again",
            fields: [("partition", "\(replica.id)"), ("offsets", "\(missing)")])
    }

    /// Runs `body`, which changes the end of the log. Returns false if the former role still appends: then the topic is
    /// applied again.
    private func changeLog(
        of replica: Partition, body: (PartitionLog) throws(StorageError) -> Void
    ) throws(StorageError) -> Bool {
        replica.resign()
        if try replica.changeIfIdle(appendingOn: local.loop(of: replica), body: body) { return true }
        local.state.withLock { _ = $0.topicsToRetry.insert(replica.topicId) }
        return false
    }

    /// Truncates the log before the first missing record. Returns whether it could.
    private func startRefilling(_ replica: Partition, missing: MissingRecords) throws(StorageError) -> Bool {
        let log = replica.log
        if missing.start < log.endOffset {
            let isTruncated = try changeLog(of: replica) { log throws(StorageError) in
                guard log.view.reachesBucket, missing.start < log.localStartOffset else {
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
            state.recovery.incomplete[replica.id]?.isWaiting = false
        }
        local.logger.warning(
            "log", message: "the log lacks records: fetching them from the leader",
            fields: [("partition", "\(replica.id)"), ("from", "\(log.endOffset)")])
        return true
    }

    /// Lets the log continue without the missing records. Returns whether it could.
    private func accept(_ replica: Partition) throws(StorageError) -> Bool {
        let id = replica.id
        let log = replica.log
        let now = local.environment.clock.now
        guard var missing = local.state.withLock({ $0.recovery.incomplete[id]?.missing }) else { return true }
        let rest = missing.ranges.map {
            log.view.reachesBucket ? $0.clamped(to: log.localStartOffset..<Offset(.max)) : $0
        }
        guard missing.state != .suspected, let lacking = MissingRecords(rest) else {
            local.state.withLock { $0.recovery.incomplete[id] = nil }
            return true
        }
        missing = lacking
        missing.state = .accepted
        let accepted = missing
        let isFilled = try changeLog(of: replica) { log throws(StorageError) in
            try accepted.write(to: log.directory, fileSystem: log.fileSystem)
            try log.fill(upTo: accepted.end, at: now)
        }
        guard isFilled else { return false }
        try log.sync()
        try local.writeCheckpoints(ofLog: id)
        local.state.withLock { state in
            state.recovery.incomplete[id]?.missing = accepted
            state.recovery.incomplete[id]?.isWaiting = false
        }
        local.logger.error(
            "log", message: "no replica has the missing records: the partition continues without them",
            fields: [("partition", "\(id)"), ("offsets", "\(missing)")], bypassRateLimit: true)
        return true
    }

    /// Lets `replica`, which waits to lead, become leader: no other replica has the records.
    func leadWithout(_ replica: Partition) {
        local.state.withLock { state in
            state.recovery.incomplete[replica.id]?.mayLead = true
            state.topicsToRetry.insert(replica.topicId)
        }
    }

    /// Returns the broker epoch of the last clean shutdown for the registration. Returns -1 if logs lack records that
    /// another replica may have: then the controller removes this node from the in-sync sets (KIP-966).
    package func claimedEpoch() -> Int64 {
        let lacksRecords = local.state.withLock {
            $0.recovery.incomplete.values.contains { $0.missing.state != .accepted }
        }
        let epoch = lacksRecords ? -1 : local.previousBrokerEpoch
        local.state.withLock { $0.recovery.claimsAll = epoch >= 0 }
        return epoch
    }

    /// The missing records, sorted. An accepted gap is forgotten when the log start offset is above it.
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

    /// Replicas that were elected leader and wait for the check of the others.
    var waitingToLead: [(partition: Partition, missing: MissingRecords)] {
        local.state.withLock { state in
            state.recovery.incomplete.filter(\.value.isWaiting).sorted { $0.key < $1.key }.compactMap { id, entry in
                state.replicas[id].map { ($0.partition, entry.missing) }
            }
        }
    }
}

extension LocalReplicas {
    package var recovery: MissingRecordRecovery { MissingRecordRecovery(local: self) }
}
