// The replicas of this node in its log directories. Creates, opens and deletes them as the metadata change, writes
// their checkpoints and closes them at the end.
//
// One caller at a time: the starting thread, then the pool job that applies the metadata. Checkpoints only read the
// state.

package import Basics
import ClusterImage
package import Configuration
import Controller
package import Environment
package import Log
import MetadataService
package import Partitions
package import Synchronization

/// All replicas of a node.
package final class LocalReplicas: Sendable {
    /// A log is in at most one of `replicas`, `failed` and `ignored`. A partition can be in several: with logs in two
    /// log directories, or with those of two topics that have the same name. The other collections exclude none of
    /// these.
    struct State {
        /// Replicas in service.
        var replicas: [TopicPartition: (partition: Partition, folder: LogDirectory)] = [:]
        /// Quarantined logs.
        var failed: [TopicPartition: Failed] = [:]
        /// Logs that the metadata of the start did not name, by their topics' ids, until the metadata have this
        /// process.
        var ignored: [Uuid: [(id: TopicPartition, folder: LogDirectory)]] = [:]
        /// Topics with a replica that could not be opened for now, such as for lack of space.
        var topicsToRetry: Set<Uuid> = []
        /// Empty replicas that are to lead, and look into the bucket first.
        var unseenLeaders: Set<TopicPartition> = []
        /// The unclean election after which each replica was last compared with the bucket.
        var comparedElections: [TopicIdPartition: LeaderEpoch] = [:]
        /// Log directories with an unreadable checkpoint that has not been written again.
        var lacksCheckpoints: Set<ObjectIdentifier> = []
        /// Partitions whose directories have the log of another partition.
        var misplaced: Set<TopicPartition> = []
        /// Partitions whose damaged log was replaced by this process.
        var replaced: Set<TopicPartition> = []
        /// Replicas that are in another log directory than the metadata say.
        var unassigned: [ReplicaDirectory] = []
        /// What has left `unassigned` and is being sent to the controller. If it is there again meanwhile, it is not
        /// sent twice.
        var reported: Set<ReplicaDirectory> = []
        /// Log directories for replicas that this node does not have yet.
        var preferred: [TopicPartition: LogDirectory] = [:]
        /// Log directories that get no new replicas while others are online (KIP-1066).
        var cordoned: Set<Uuid> = []
        /// Compactions in progress, at most one for each partition.
        var compactions: [CompactionRun] = [] {
            didSet {
                precondition(
                    Set(compactions.map(\.log.partition)).count == compactions.count,
                    "a log has one compaction at a time")
            }
        }
        var futures = FutureReplicas.State()
        var recovery = MissingRecordRecovery.State()
        var isClosed = false
        /// The metadata have the registration of this process.
        var isRegistered = false
    }

    /// A quarantined log: why, and its entries in the checkpoints.
    struct Failed {
        var reason: StorageError
        var topicId: Uuid
        var logDirectory: LogDirectory
        var checkpoints: LogDirectory.Checkpoints
        /// The log, if its replica was in service.
        var log: PartitionLog?
        /// The directory has the log of another partition.
        var isMisplaced = false
    }

    package let directories: [LogDirectory]
    package let directoryIds: [Uuid]
    /// Log directories that could not be opened at the start.
    package let unopened: [String]
    /// Broker epoch of the last clean shutdown, if all log directories are online and have recorded it; else -1.
    package var previousBrokerEpoch: Int64 {
        unopened.isEmpty ? LogDirectory.cleanShutdownEpoch(of: directories) ?? -1 : -1
    }
    /// The metadata log. The checkpoints of its log directory have its recovery point.
    let metadata: PartitionLog
    let node: NodeConfiguration
    let environment: Environment
    /// Random id of this process, for the registration.
    package let incarnation: Uuid
    let state = Mutex(State())
    /// Held while a folder move begins and while logs are swapped.
    let moveLock = Mutex(())
    let logger: Logger
    package let handles: SegmentHandles
    let progress: RecoveryProgress
    package let traffic = TrafficTable()
    package let maintenance: LogMaintenance
    /// Called on any thread when a replica becomes leader only after the metadata were applied.
    package let onDelayedLeadership = Mutex<(@Sendable () -> Void)?>(nil)
    /// One for each folder.
    package let syncs: [SyncQueue]
    /// A write of the checkpoints is scheduled.
    let isCheckpointDue = Atomic(false)
    /// Whether a replica of a queue was opened.
    let hasQueues = Atomic(false)
    /// For each queue its active segment, and since when that has had deleted records.
    let staleSegments = Mutex<[Uuid: (base: Offset, since: Instant)]>([:])
    let recentConfigurations = Mutex(RecentConfigurations())

    package init(
        directories: [LogDirectory], directoryIds: [Uuid], unopened: [String], metadata: PartitionLog,
        node: NodeConfiguration, environment: Environment, logger: Logger,
        progress: RecoveryProgress = RecoveryProgress()
    ) {
        self.progress = progress
        self.directories = directories
        self.directoryIds = directoryIds
        self.unopened = unopened
        self.metadata = metadata
        self.node = node
        self.environment = environment
        self.logger = logger
        var random = RandomSourceGenerator(environment.random)
        incarnation = Uuid.random(using: &random)
        handles = SegmentHandles(limit: node[BrokerKeys.openSegmentsMax])
        maintenance = LogMaintenance(
            environment: environment, logger: logger, directories: directories.map(\.health),
            lastAlive: directories.compactMap(\.lastAlive).max())
        syncs = directories.map { logDirectory in
            SyncQueue(pool: environment.pool, disk: logDirectory.disk, clock: environment.clock) { partition, error in
                logger.error(
                    "log", message: "cannot sync a log",
                    fields: [("partition", "\(partition.id)"), ("reason", "\(error)")])
            }
        }
    }

    var localId: NodeId { NodeId(node.nodeId) }

    // MARK: Metadata

    /// Returns the view of `image`. Creates, opens and deletes logs; topics that have not changed are taken from
    /// `before`.
    func apply(_ image: ClusterImage, touched: MetadataDriver.ChangedTopics, before: ClusterView) -> ClusterView {
        var byId = before.byId
        let isFirstWithRegistration = updateRegistration(image)
        var ids =
            touched.everything || isFirstWithRegistration
            ? Set(image.topics.keys).union(before.byId.keys) : touched.topics
        ids.formUnion(detachOfflineReplicas())
        ids.formUnion(
            state.withLock { state in
                defer { state.topicsToRetry = [] }
                return state.topicsToRetry
            })
        // The first queue changes the default durability of these topics.
        let unsynced = TopicName.queueState.compactMap(before.topic).filter { !$0.configuration.syncsByDefault }
        if !unsynced.isEmpty, ids.contains(where: { image.topics[$0].map { image.isQueue(topic: $0.name) } ?? false }) {
            ids.formUnion(unsynced.map(\.id))
        }
        // Deleted topics come first, since a new topic may have the name of a deleted one.
        retire(ids.sorted().filter { image.topics[$0] == nil }.compactMap { byId.removeValue(forKey: $0) })
        if isFirstWithRegistration { renameStrayReplicas(image) }
        retireQuarantined(image)
        // A broker that comes or goes changes many partitions, and no settings.
        let keepsSettings =
            ids.count > 100 && image.configurations.changedKeys(since: before.image.configurations).isEmpty
        for id in ids.sorted() {
            guard let topic = image.topics[id] else { continue }
            let previous = before.byId[id]
            let configuration =
                (keepsSettings ? previous?.configuration : nil) ?? configuration(of: topic, image: image)
            byId[id] = updateTopic(topic, configuration: configuration, before: previous, image: image)
        }
        if isFirstWithRegistration { state.withLock { $0.ignored = [:] } }
        return ClusterView(
            image: image, after: before, byId: byId, changed: ids, own: image.brokers[localId] ?? before.localBroker)
    }

    private func updateTopic(
        _ topic: TopicImage, configuration: TopicConfiguration, before: TopicView?, image: ClusterImage
    )
        -> TopicView
    {
        loadIgnored(of: topic, image: image, configuration: configuration)
        retireReassigned(topic, before: before)
        create(topic, before: before)
        var replicas: [Int32: Partition] = [:]
        for (index, partition) in topic.sortedPartitions where partition.replicas.contains(localId) {
            let id = TopicPartition(topic.name, index)
            do throws(StorageError) {
                let known = before?.replicas[index].flatMap { $0.directory.isOffline || hasFailed(id) ? nil : $0 }
                let replica =
                    if let known { known } else {
                        try open(id, topicId: topic.id, partition: partition, configuration: configuration)
                    }
                precondition(replica.topicId == topic.id, "a topic never gets the log of another one with its name")
                recordDirectory(of: id, topicId: topic.id, partition: partition)
                applyRole(partition, replica: replica, configuration: configuration)
                replicas[index] = replica
            } catch {
                if error.isTransient { state.withLock { _ = $0.topicsToRetry.insert(topic.id) } }
                logger.error(
                    "log", message: "cannot open the log of a replica",
                    fields: [("partition", "\(id)"), ("reason", "\(error)")])
            }
        }
        return TopicView(image: topic, configuration: configuration, replicas: replicas)
    }

    private func hasFailed(_ id: TopicPartition) -> Bool { state.withLock { $0.failed[id] != nil } }

    /// Creates the directories of new partitions, all of a log directory together.
    private func create(_ topic: TopicImage, before: TopicView?) {
        var missing: [[TopicPartition]] = directories.map { _ in [] }
        for (id, logDirectory) in newReplicas(topic, before: before) where !directories[logDirectory].health.isOffline {
            guard directories[logDirectory].fileSystem.isMissing(directories[logDirectory].directory(of: id)) else {
                continue
            }
            missing[logDirectory].append(id)
        }
        for (index, partitions) in missing.enumerated() where !partitions.isEmpty {
            do {
                try directories[index].createPartitions(partitions, topicId: topic.id)
                for other in directories where other !== directories[index] {
                    for id in partitions { removeBeginning(of: id, in: other) }
                }
            } catch {
                logger.error(
                    "log", message: "cannot create the logs of a topic",
                    fields: [("topic", topic.name), ("reason", "\(error)")])
            }
        }
    }

    private func open(
        _ id: TopicPartition, topicId: Uuid, partition: PartitionImage, configuration: TopicConfiguration
    ) throws(StorageError) -> Partition {
        let (found, failed) = state.withLock { ($0.replicas[id]?.partition, $0.failed[id]) }
        if let found, found.topicId == topicId { return found }
        if let failed, failed.topicId == topicId, try !replaceDamaged(id, failed: failed, partition: partition) {
            guard failed.reason.isTransient else { throw failed.reason }
            let replica = try load(
                id, topicId: topicId, logDirectory: failed.logDirectory,
                configuration: LogConfiguration(configuration, of: id, topicId: topicId),
                isClean: failed.logDirectory.isClean, checkpoints: failed.checkpoints)
            state.withLock { state in
                state.failed[id] = nil
                state.replicas[id] = (replica, failed.logDirectory)
            }
            return replica
        }
        let logDirectory = try logDirectory(for: partition, id: id)
        let directory = logDirectory.directory(of: id)
        if try logDirectory.fileSystem.storage.attributes(directory) != nil, try logDirectory.topicId(of: id) != topicId
        {
            try scheduleDeletion(
                id, directory: logDirectory, delay: .milliseconds(configuration.fileDeleteDelayMilliseconds))
        }
        let isNew = try logDirectory.fileSystem.storage.attributes(directory) == nil
        if isNew {
            try logDirectory.createPartitions([id], topicId: topicId)
            for other in directories where other !== logDirectory { removeBeginning(of: id, in: other) }
        }
        // An image without this process may be old: since then the topic may have got objects.
        let isCurrent = state.withLock { $0.isRegistered }
        let isTiered = configuration.tiering != nil
        let replica = try load(
            id, topicId: topicId, logDirectory: logDirectory,
            configuration: LogConfiguration(configuration, of: id, topicId: topicId),
            isClean: isNew, checkpoints: LogDirectory.Checkpoints(),
            mayBeInBucket: isCurrent ? isTiered && partition.leaderEpoch.rawValue > 0 : isTiered || node.hasBucket)
        state.withLock { $0.replicas[id] = (replica, logDirectory) }
        return replica
    }

    /// Returns the log directory that the metadata name, else the one that a client has requested, else the one with
    /// the fewest replicas.
    private func logDirectory(for partition: PartitionImage, id: TopicPartition) throws(StorageError) -> LogDirectory {
        if let index = assignedDirectory(partition) { return directories[index] }
        let preferred = state.withLock { $0.preferred.removeValue(forKey: id) }
        if let preferred, !preferred.health.isOffline { return preferred }
        let usable = directories.filter { !$0.health.isOffline }
        // An existing replica may be in a log directory that is offline.
        let isNew = partition.partitionEpoch == 0
        guard isNew || (usable.count == directories.count && unopened.isEmpty), !usable.isEmpty else {
            let path = unopened.first ?? directories.first { $0.health.isOffline }?.path ?? ""
            throw .file(FileError(.offline, operation: "open", path: path))
        }
        return state.withLock { state in
            var choice = DirectoryChoice(directories, directoryIds: directoryIds, state: state)
            return directories[choice.next()]
        }
    }

    func assignedDirectory(_ partition: PartitionImage) -> Int? {
        if directories.count == 1, unopened.isEmpty { return 0 }
        guard let position = partition.replicas.firstIndex(of: localId), position < partition.directories.count else {
            return nil
        }
        return directoryIds.firstIndex(of: partition.directories[position])
    }

    func load(
        _ id: TopicPartition, topicId: Uuid, logDirectory: LogDirectory, configuration: LogConfiguration, isClean: Bool,
        checkpoints: LogDirectory.Checkpoints, mayBeInBucket: Bool? = nil
    ) throws(StorageError) -> Partition {
        try requireFiles(for: logDirectory.directory(of: id))
        var loader = LogLoader(
            partition: id, directory: logDirectory.directory(of: id), fileSystem: logDirectory.fileSystem,
            configuration: configuration, isClean: isClean, recoveryPoint: checkpoints.recoveryPoints[id] ?? .zero,
            unsynced: checkpoints.unsynced, handles: handles, progress: progress)
        let log = try loader.load(
            startOffset: checkpoints.startOffsets[id] ?? .zero, highWatermark: checkpoints.highWatermarks[id],
            mayBeInBucket: mayBeInBucket ?? (configuration.remoteId != nil))
        log.recordCompacted(below: checkpoints.cleanedOffsets[id])
        logRecovery(loader.recovery, of: log)
        return Partition(
            id: id, topicId: topicId, log: log, directory: logDirectory.health,
            highWatermark: checkpoints.highWatermarks[id] ?? log.startOffset, traffic: traffic.traffic(of: id.topic),
            spacePriority: SpacePriority(topic: id.topic),
            onRoll: { [weak self] log in self?.syncSealed([log]) },
            onSyncDue: { [syncs, directories] partition in
                // The replica may have moved to another log directory.
                let health = partition.directory
                guard let index = directories.firstIndex(where: { $0.health === health }) else { return }
                syncs[index].add(partition)
            })
    }

    /// Logs what the loader had to change.
    private func logRecovery(_ recovery: LogRecovery, of log: PartitionLog) {
        if let start = recovery.impossibleStart {
            logger.error(
                "log",
                message:
                    "ignored an impossible log start offset: the log has no such record; deleted records can be read again",
                fields: [("partition", "\(log.partition)"), ("start", "\(start)"), ("end", "\(log.endOffset)")],
                bypassRateLimit: true)
        }
        guard recovery.cause != nil || !recovery.kept.isEmpty else { return }
        var fields = [
            ("partition", "\(log.partition)"), ("end", "\(log.endOffset)"), ("bytes", "\(recovery.truncatedBytes)"),
        ]
        if let cause = recovery.cause { fields.append(("cause", "\(cause)")) }
        fields.append(("kept", recovery.kept.sorted().joined(separator: ",")))
        logger.warning(
            "log",
            message: recovery.cause == nil
                ? "truncated a log at a gap between its segments" : "truncated the torn end of a log",
            fields: fields, bypassRateLimit: true)
    }

    /// All replicas with their log directories, sorted.
    package func all() -> [(id: TopicPartition, partition: Partition, folder: LogDirectory)] {
        state.withLock { state in
            state.replicas.sorted { $0.key < $1.key }.map { ($0.key, $0.value.partition, $0.value.folder) }
        }
    }
}
