// Tracks the replicas whose logs have lost, or may have lost, records that this node once stored.
//
// Such a replica is *unverified*. It stays so, also across restarts, until a leader has added it to the ISR, or it was
// elected and no other replica turned out to be more complete. `MissingRecordRecovery+Roles` has these transitions. A
// replica becomes unverified when:
//
// - Its log is opened and records are known to be missing (`MissingRecords`), or it is corrupt.
// - Its log is opened and the end may be lost, for example after a power failure.
// - Its log is created, although the partition is older than this process's registration, as on a replaced disk.
// - Its log directory turns out to be an old copy.

package import Basics
import ClusterImage
import Environment
package import Log
package import Partitions
import Synchronization

package struct MissingRecordRecovery: Sendable {
    /// Guarded by the lock of `LocalReplicas.state`, so that it changes atomically with the set of replicas. Entries
    /// remain while a log is quarantined.
    struct State {
        /// Invariant: a replica with missing records is unverified, unless the loss has been accepted.
        var missing: [TopicIdPartition: (id: TopicPartition, records: MissingRecords)] = [:]
        var unverified: [TopicIdPartition: UnverifiedReplica] = [:]
        /// Replicas that were elected leader, and must be compared with the other replicas first.
        var elections: [TopicIdPartition: Election] = [:]
        /// Counts the changes to the keys of `unverified`.
        fileprivate var listVersion = 0
        /// The `listVersion` after the last addition.
        fileprivate var additionVersion = 0
        /// The version in each log directory's `unverified-logs` file.
        fileprivate var savedVersions: [ObjectIdentifier: Int] = [:]
        /// Whether the node registers with its clean-shutdown epoch, which asserts that its logs are complete.
        var claimsCleanShutdown = false
    }

    struct UnverifiedReplica: Sendable {
        /// The exact log end offset before the loss, or nil if it is unknown.
        var formerEnd: Offset?
        /// The controller has listed the replica as neither in sync nor electable since the loss. A later ISR
        /// membership therefore comes from a leader that has checked the log.
        var wasOutOfSync = false
        /// An unclean election has given up the records of the replicas that are down.
        var isForced = false
        /// Nothing indicates a loss: the replica is unverified only because it was elected while out of sync.
        var isLogIntact = false
    }

    struct Election: Sendable {
        var id: TopicPartition
        var epoch: LeaderEpoch
        /// The topic has `unclean.leader.election.enable`.
        var allowsUnclean: Bool
        /// The replicas that the last comparison still had to wait for.
        var awaited: [NodeId] = []
        var mayLead = false
    }

    let local: LocalReplicas

    // MARK: Unverified replicas

    /// Marks replicas as unverified. `saveUnverified` must follow before the evidence is overwritten. `formerEnd` is
    /// not believed for a replica that is unverified already, because its log was incomplete before.
    func markUnverified(_ keys: [TopicIdPartition], formerEnd: Offset? = nil) {
        local.state.withLock { state in
            for key in keys { state.recovery.unverified[key]?.isLogIntact = false }
            for key in keys where state.recovery.unverified[key] == nil {
                state.recovery.unverified[key] = UnverifiedReplica(formerEnd: formerEnd)
                state.recovery.listVersion += 1
                state.recovery.additionVersion = state.recovery.listVersion
            }
        }
    }

    func markVerified(_ key: TopicIdPartition) {
        local.state.withLock { state in
            if state.recovery.unverified.removeValue(forKey: key) != nil { state.recovery.listVersion += 1 }
        }
    }

    /// Brings the `unverified-logs` file of `directory` up to date. Does nothing if it is.
    func saveUnverified(in directory: LogDirectory) throws(StorageError) {
        let id = ObjectIdentifier(directory)
        guard local.state.withLock({ $0.recovery.savedVersions[id] ?? 0 < $0.recovery.listVersion }) else { return }
        var version = 0
        try directory.writeUnverifiedLogs {
            local.state.withLock { state in
                version = state.recovery.listVersion
                return state.recovery.unverified.keys.sorted()
            }
        }
        local.state.withLock { $0.recovery.savedVersions[id] = max($0.recovery.savedVersions[id] ?? 0, version) }
    }

    /// Like `saveUnverified`, but does nothing if replicas have only been removed from the list.
    func saveNewlyUnverified(in directory: LogDirectory) throws(StorageError) {
        let id = ObjectIdentifier(directory)
        let isSaved = local.state.withLock { $0.recovery.savedVersions[id] ?? 0 >= $0.recovery.additionVersion }
        if !isSaved { try saveUnverified(in: directory) }
    }

    /// Discards the state of a deleted replica.
    func forget(_ key: TopicIdPartition) {
        local.state.withLock { state in
            state.recovery.missing[key] = nil
            state.recovery.elections[key] = nil
        }
        markVerified(key)
    }

    /// Discards the state of the replicas that `image` does not assign to this node.
    func forgetReplicas(absentFrom image: ClusterImage) {
        let known = local.state.withLock { Array($0.recovery.missing.keys) + $0.recovery.unverified.keys }
        for key in known
        where image.topics[key.topicId]?.partitions[key.partition]?.replicas.contains(local.localId) != true {
            forget(key)
        }
    }

    // MARK: Missing records

    /// Records a known loss, and logs it.
    func recordMissing(
        _ missing: MissingRecords, of id: TopicPartition, topicId: Uuid, formerEnd: Offset?, in directory: String
    ) {
        let key = TopicIdPartition(topicId, partition: id.partition)
        if missing.state != .accepted { markUnverified([key], formerEnd: formerEnd) }
        let previous = local.state.withLock { $0.recovery.missing.updateValue((id, missing), forKey: key) }
        guard previous?.records != missing else { return }
        local.logger.error(
            "log",
            message: missing.state == .accepted
                ? "records are missing and could not be recovered from another replica"
                : "previously stored records are missing",
            fields: [("partition", "\(id)"), ("offsets", "\(missing)"), ("folder", directory)], bypassRateLimit: true)
    }

    func missingRecords(of key: TopicIdPartition) -> MissingRecords? {
        local.state.withLock { $0.recovery.missing[key]?.records }
    }

    /// The known missing records, sorted by partition. An accepted gap is dropped once the log start offset passes it.
    package var missingRecords: [(id: TopicPartition, missing: MissingRecords)] {
        local.state.withLock { state in
            for (key, entry) in state.recovery.missing where entry.records.state == .accepted {
                if let start = state.replicas[entry.id]?.partition.log.startOffset, start >= entry.records.end {
                    state.recovery.missing[key] = nil
                }
            }
            return state.recovery.missing.values.sorted { $0.id < $1.id }.map { ($0.id, $0.records) }
        }
    }

    /// Describes the log of `replica` for a comparison with the other replicas.
    package func report(on replica: Partition) -> ReplicaReport {
        let key = replica.key
        let (missing, isUnverified) = local.state.withLock {
            ($0.recovery.missing[key]?.records, $0.recovery.unverified[key] != nil)
        }
        let end = replica.log.endOffset
        let hasGaps = missing.map { $0.needsRefill && $0.start < end } ?? false
        let condition: ReplicaReport.Condition = hasGaps ? .hasGaps : isUnverified ? .unverified : .intact
        return ReplicaReport(position: replica.position(at: end), condition: condition)
    }

    // MARK: Startup

    /// Restores the list of unverified replicas. If the file is malformed, every local replica is unverified.
    func loadUnverified(of directory: LogDirectory, image: ClusterImage) throws(StorageError) {
        do throws(StorageError) {
            markUnverified(try directory.readUnverifiedLogs())
        } catch .malformed(let path, let reason) {
            local.logger.error(
                "log", message: "cannot read the list of unverified logs; checking all logs with the other replicas",
                fields: [("file", path), ("reason", reason)], bypassRateLimit: true)
            markUnverified(image.topics.values.flatMap { replicatedPartitions(of: $0).map(\.key) })
            local.state.withLock { $0.recovery.listVersion += 1 }
        }
    }

    /// Finds partitions whose directory has disappeared since the last shutdown, or now holds the log of a deleted
    /// topic with the same name.
    func findMissingDirectories(
        _ recorded: [(directory: LogDirectory, checkpoints: LogDirectory.Checkpoints)], image: ClusterImage
    ) {
        for (directory, checkpoints) in recorded where !directory.health.isOffline {
            let ends =
                checkpoints.fingerprints?.mapValues(\.end)
                ?? checkpoints.recoveryPoints.merging(checkpoints.highWatermarks, uniquingKeysWith: max)
            for (id, end) in ends.sorted(by: { $0.key < $1.key }) where end > .zero {
                let isKnown = local.state.withLock { $0.replicas[id] != nil || $0.quarantined[id] != nil }
                guard !isKnown, let topic = image.topic(named: id.topic),
                    topic.partitions[id.partition]?.replicas.contains(local.localId) == true,
                    directory.fileSystem.isMissing(directory.directory(of: id))
                        || ((try? directory.topicId(of: id)) ?? topic.id) != topic.id,
                    let missing = MissingRecords([.zero..<end])
                else { continue }
                Coverage.mark("startup: a partition directory is missing")
                recordMissing(
                    missing, of: id, topicId: topic.id, formerEnd: checkpoints.fingerprints?[id]?.end,
                    in: directory.directory(of: id))
            }
        }
    }

    /// Marks all logs in a directory as unverified if its clean-shutdown epoch is older than another directory's, which
    /// means that the directory is a stale copy.
    func detectStaleDirectories() {
        let newest = local.directories.compactMap(\.previousBrokerEpoch).max()
        for directory in local.directories {
            guard let epoch = directory.previousBrokerEpoch, let newest, epoch < newest else { continue }
            local.logger.error(
                "log", message: "the log directory predates the node's last shutdown; its logs may be missing records",
                fields: [("folder", directory.path), ("epoch", "\(epoch)"), ("last", "\(newest)")])
            Coverage.mark("startup: a log directory is an old copy")
            markUnverified(local.allReplicas().filter { $0.directory === directory }.map(\.partition.key))
        }
    }

    /// Decides how the node registers. Called once the logs on disk have been opened.
    func finishStartup() {
        let isClean = local.previousBrokerEpoch >= 0
        local.state.withLock { $0.recovery.claimsCleanShutdown = isClean && $0.recovery.unverified.isEmpty }
    }

    /// The previous broker epoch to send in the broker registration: the epoch of the last clean shutdown, or -1 if any
    /// log may lack records. With -1, the controller removes this node from all eligible leader replicas (KIP-966).
    package func previousEpochForRegistration() -> Int64 {
        local.state.withLock { $0.recovery.claimsCleanShutdown } ? local.previousBrokerEpoch : -1
    }

    /// Marks the replicas of `topics` whose logs are about to be created. The partitions are older than this process's
    /// registration, so this node may have stored records for them.
    func markLogsToCreate(of topics: [TopicImage]) {
        let areAllOnline = local.unopenedDirectories.isEmpty && !local.directories.contains(where: \.health.isOffline)
        let keys = local.state.withLock { state in
            topics.flatMap(replicatedPartitions).filter { id, key, partition in
                let hasLog =
                    state.replicas[id]?.partition.topicId == key.topicId
                    || state.quarantined[id]?.topicId == key.topicId
                    || state.ignored[id]?.contains { $0.topicId == key.topicId } == true
                // A log that may be in an offline directory is not created.
                let isCreated =
                    areAllOnline || local.assignedDirectory(partition) != nil || partition.partitionEpoch == 0
                // A registration removes the broker from every ISR, so this partition was created afterward.
                let isNew =
                    state.isRegistered && partition.inSync.contains(local.localId)
                    && partition.leaderEpoch.rawValue == 0
                return !hasLog && isCreated && !isNew
            }
        }
        markUnverified(keys.map(\.key))
    }

    /// The partitions of `topic` that have a replica on this node and on another.
    private func replicatedPartitions(
        of topic: TopicImage
    ) -> [(id: TopicPartition, key: TopicIdPartition, partition: PartitionImage)] {
        topic.partitions.filter { $0.value.replicas.count > 1 && $0.value.replicas.contains(local.localId) }.map {
            (TopicPartition(topic.name, $0.key), TopicIdPartition(topic.id, partition: $0.key), $0.value)
        }
    }
}

extension LocalReplicas {
    package var recovery: MissingRecordRecovery { MissingRecordRecovery(local: self) }
}

extension Partition {
    var key: TopicIdPartition { TopicIdPartition(topicId, partition: id.partition) }

    /// `end` with the epoch of the record before it.
    func position(at end: Offset) -> ReplicaLogEnd {
        ReplicaLogEnd(epoch: log.epochs.epoch(at: end + -1) ?? .none, end: end)
    }
}
