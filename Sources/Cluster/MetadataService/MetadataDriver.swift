// Runs a replica of the metadata quorum and the controller on top of its log: appends records of the controller or of
// the leader, syncs and replays them, and publishes images and completes decisions when the records are committed.
//
// Invariant: `controller.image` is the result of the whole log, committed or not. If the quorum truncates the log, the
// image is loaded again, since a replay cannot be undone. Loops see only committed images.
//
// Owner: loop 0, which also writes the log. The pool does the syncs, truncations and writes of votes, one at a time.
// `MetadataDriver+Quorum` carries out the effects of the quorum, `MetadataDriver+Leading` has the duties of the active
// controller.

package import Authorization
package import Basics
import Bytes
package import ClusterImage
package import Configuration
import Controller
package import Environment
import KafkaProtocol
package import Log
package import Peers
import Quotas
package import Raft
import Records

/// Why a decision was not committed.
package enum MetadataFailure: Error, Sendable {
    case storage(StorageError)
    case stopped
    /// Another node has the active controller, or none has.
    case notController
    /// The records were not committed in time. They still may be.
    case timedOut
}

/// The metadata log of a node, with its controller.
package final class MetadataDriver {
    /// What a batch of records changes, so that the loops rebuild only those topics.
    package struct ChangedTopics: Sendable {
        package var topics: Set<Uuid> = []
        /// The configuration of every topic may have changed.
        package var everything = false

        package init(topics: Set<Uuid> = [], everything: Bool = false) {
            self.topics = topics
            self.everything = everything
        }

        package mutating func formUnion(_ other: ChangedTopics) {
            topics.formUnion(other.topics)
            everything = everything || other.everything
        }
    }

    /// An image to publish when the log is committed up to `committedAt`, and the completion of its decision.
    struct PendingCommit {
        var committedAt: Offset
        /// When the leader of the quorum appended the records; nil elsewhere, and without records.
        var appendedAt: Instant?
        var image: ClusterImage
        var changedTopics: ChangedTopics
        var completion: ((MetadataFailure?) -> Void)?
    }

    /// Calls to the other parts of the node.
    package struct Callbacks {
        /// Makes the image visible on all loops, then calls back inside this loop.
        var publish: (ClusterImage, ChangedTopics, @escaping () -> Void) -> Void
        /// The quorum has a new leader, or this node's controller became active or inactive.
        var controllerChanged: (_ leader: NodeId, _ isActive: Bool) -> Void
        /// The metadata log has failed and takes no more records.
        var failed: (MetadataFailure) -> Void
        /// Writes the checkpoints of the log directories. Runs on the pool.
        var checkpoint: @Sendable () throws(StorageError) -> Void
        /// Returns this node's replica capacity under its open-file limit, or nil if unknown.
        var replicaLimit: () -> Int?

        package init(
            publish: @escaping (ClusterImage, ChangedTopics, @escaping () -> Void) -> Void,
            controllerChanged: @escaping (_ leader: NodeId, _ isActive: Bool) -> Void,
            failed: @escaping (MetadataFailure) -> Void,
            checkpoint: @escaping @Sendable () throws(StorageError) -> Void,
            replicaLimit: @escaping () -> Int?
        ) {
            self.publish = publish
            self.controllerChanged = controllerChanged
            self.failed = failed
            self.checkpoint = checkpoint
            self.replicaLimit = replicaLimit
        }
    }

    let loop: any EventLoop
    let environment: Environment
    let node: NodeConfiguration
    let log: PartitionLog
    let store: MetadataStore
    let loader: MetadataLoader
    let snapshots: SnapshotWriter
    package let peers: NodePeers
    let senderInfo: QuorumSenderInfo
    /// Random id of this process.
    let incarnation: Uuid
    let logger: Logger
    /// The authorizer; nil for a node without one.
    let access: NodeAccess?
    /// The requests of clients that an envelope may carry.
    let forwarded: [any ControllerRequest.Type]
    package let callbacks: Callbacks
    /// The feature levels chosen when storage was formatted. The first leader appends them.
    let bootstrap: [VersionedRecord]
    var controller: Controller
    package var quorum: Quorum
    var sessions: BrokerSessions
    var balancer: Balancer?
    /// The controller mutation quota, charged for partitions that clients create and delete.
    var partitionQuota: ClientQuota<TokenBucket>
    var pendingCommits: [PendingCommit] = []
    /// Whether this node has the active controller.
    package var isActive = false
    var failure: StorageError?
    var isClosed = false
    /// Timestamp of the last record.
    var lastAppend = Timestamp.none
    /// How long records of this leader waited until they were committed.
    private(set) var commitTimes = Histogram()
    /// Elections of replicas that were not in sync, by this controller.
    private(set) var uncleanElections = 0
    /// The newest image that was given to `publish`.
    private(set) var publishedImage: ClusterImage
    /// End of the metadata that all loops have applied.
    private(set) var visibleEnd = Offset.zero
    /// Completions that wait until all loops have applied the metadata below `end`.
    private var awaitingView: [(end: Offset, completion: TimedCompletion<Void>)] = []

    // State used by `MetadataDriver+Quorum`
    var jobs: [QuorumJob] = []
    /// Nesting depth of `execute`.
    var depth = 0
    var isBusy = false
    /// Whether the disk is full and the warning has been logged.
    var lacksSpace = false
    var unwritten: [RecordBatch] = []
    var replies: [UInt64: (QuorumResponse, RecordsField) -> Void] = [:]
    var changeReplies: [UInt64: (VoterChangeError?) -> Void] = [:]
    var nextToken: UInt64 = 1
    /// The leader at the last call of `controllerChanged`.
    var reportedLeader = NodeId.none
    var reportedActive = false
    var timer: TimerToken?
    var timerAt = Instant.distantFuture
    var sessionTimer: TimerToken?
    /// Runs when the other voters know that this replica has resigned.
    var onResigned: (() -> Void)?
    /// Addresses of nodes from responses.
    var discoveredAddresses: [NodeId: SocketAddress] = [:]
    /// Address of the last leader that announced itself.
    var announced: (leader: NodeId, address: SocketAddress)?
    /// Controllers that refuse all requests of this node.
    var rejections: [SocketAddress: ControllerRejection] = [:]
    /// Controllers that did not respond to the last request.
    var unresponsiveControllers: Set<SocketAddress> = []

    package init(
        loop: any EventLoop, environment: Environment, node: NodeConfiguration, loaded: LoadedMetadata,
        snapshots: SnapshotWriter, peers: NodePeers, senderInfo: QuorumSenderInfo, incarnation: Uuid, logger: Logger,
        access: NodeAccess? = nil, forwarded: [any ControllerRequest.Type], callbacks: Callbacks
    ) {
        self.loop = loop
        self.environment = environment
        self.node = node
        log = loaded.log
        store = loaded.store
        loader = loaded.loader
        controller = loaded.controller
        quorum = loaded.quorum
        bootstrap = loaded.bootstrap
        publishedImage = ClusterImage(clusterId: loaded.controller.image.clusterId)
        self.snapshots = snapshots
        self.peers = peers
        self.senderInfo = senderInfo
        self.incarnation = incarnation
        self.logger = logger
        self.access = access
        // DescribeConfigs is forwarded only to fetch the balancer's report.
        self.forwarded = forwarded + [DescribeConfigsRequest.self]
        self.callbacks = callbacks
        sessions = BrokerSessions(
            timeout: .milliseconds(node[BrokerKeys.brokerSessionTimeoutMs]), local: quorum.local.id)
        partitionQuota = ClientQuota(
            .mutation,
            window: QuotaWindow(
                count: node[BrokerKeys.controllerQuotaWindowNum],
                length: .seconds(node[BrokerKeys.controllerQuotaWindowSizeSeconds])))
    }

    package var epoch: LeaderEpoch { quorum.epoch }
    /// Level of the feature kraft.version: 1 if the log names the voters, 0 if the configuration does.
    package var kraftVersion: Int16 { quorum.voters.isDynamic ? 1 : 0 }
    /// Offset of the next record.
    var nextOffset: Offset { log.endOffset }

    // MARK: Decisions

    /// Appends the records of a decision; `completion` runs when they are committed, or cannot be. It does not wait
    /// until this node's broker has applied them: slow log directories here would delay the whole cluster.
    func submit<Reply: Sendable>(
        _ decide: (inout Controller) -> Decision<Reply>, completion: @escaping (Result<Reply, MetadataFailure>) -> Void
    ) {
        loop.assertInside()
        guard isActive else { return completion(.failure(.notController)) }
        let decision = decide(&controller)
        append(decision.records) { failure in
            completion(failure.map { .failure($0) } ?? .success(decision.reply))
        }
    }

    /// Appends records as one batch. Without records, `completion` still waits for all earlier records, on which the
    /// reply may rely.
    func append(_ records: [VersionedRecord], completion: @escaping (MetadataFailure?) -> Void) {
        guard isActive else { return completion(.notController) }
        let records = records + controller.guestPolicyRecords(for: records)
        let changed = changedTopics(by: records.map(\.record))
        append(records.map(\.plain), isControl: false, changed: changed, completion: completion)
    }

    func append(
        _ records: [PlainRecord], isControl: Bool, changed: ChangedTopics, voters: VoterSet? = nil,
        completion: @escaping (MetadataFailure?) -> Void
    ) {
        if let failure { return completion(.storage(failure)) }
        // The quorum may have ended the leadership in the same turn of the loop.
        guard quorum.isLeader else { return completion(.notController) }
        var batch: RecordBatch?
        if !records.isEmpty {
            do {
                batch = try write(records, isControl: isControl)
            } catch {
                // Resign so that a voter with a working disk can lead.
                if quorum.voters.voters.count > 1 { loop.runNext { self.resign() } }
                return completion(.storage(error))
            }
        }
        pendingCommits.append(
            PendingCommit(
                committedAt: log.endOffset, appendedAt: batch == nil ? nil : loop.now, image: controller.image,
                changedTopics: changed, completion: completion))
        if let batch {
            execute(quorum.appended(EntryBatch(batch.header), voters: voters, now: loop.now))
        }
        publishCommitted(upTo: quorum.highWatermark)
    }

    private func write(_ records: [PlainRecord], isControl: Bool) throws(StorageError) -> RecordBatch {
        let batch = RecordBatch(
            plain: records, at: log.endOffset, epoch: quorum.epoch, timestamp: environment.clock.wallClock,
            isControl: isControl)
        try store(batch)
        do {
            let replayed = try replay(batch)
            uncleanElections += replayed.count { record in
                if case .partitionChange(let change) = record { change.leaderRecoveryState == 1 } else { false }
            }
        } catch {
            preconditionFailure("a record that was just encoded decodes")
        }
        return batch
    }

    /// Writes a batch at the end of the log.
    func store(_ batch: RecordBatch) throws(StorageError) {
        var plan = log.planReplicated([batch], at: loop.now)
        do {
            // The former segment is synced first, so that a power failure cannot leave a gap between two segments.
            if plan.rolls { try log.sync() }
            try log.write(&plan)
        } catch {
            log.rollBack(plan)
            throw error
        }
        log.publish(plan)
        lastAppend = batch.header.maxTimestamp
        snapshots.appended(batch.bytes.count)
    }

    /// Applies a written batch and returns its records.
    @discardableResult
    func replay(_ batch: RecordBatch) throws -> [MetadataRecord] {
        let plain = try batch.plainRecords()
        if batch.header.isControl {
            controller.skip(to: batch.header.nextOffset)
            return []
        }
        var records: [MetadataRecord] = []
        for (offset, record) in plain {
            guard let value = record.value else { continue }
            let decoded = try MetadataRecord(decoding: ByteSlice(value))
            controller.replay(decoded, at: offset)
            records.append(decoded)
        }
        return records
    }

    /// Stops the controller after a failure of the log, and fails all waiting decisions.
    func fail(_ error: StorageError) {
        guard failure == nil else { return }
        failure = error
        callbacks.failed(.storage(error))
        let dropped = pendingCommits
        pendingCommits = []
        for entry in dropped { entry.completion?(.storage(error)) }
    }

    func changedTopics(by records: [MetadataRecord]) -> ChangedTopics {
        var changed = ChangedTopics()
        for record in records {
            switch record {
            case .topic(let topic): changed.topics.insert(topic.topicId)
            case .partition(let partition): changed.topics.insert(partition.topicId)
            case .partitionChange(let change): changed.topics.insert(change.topicId)
            case .removeTopic(let topic): changed.topics.insert(topic.topicId)
            case .config(let config) where config.resourceType == ConfigurationResource.Kind.topic.rawValue:
                if let id = controller.image.topicIds[config.resourceName] { changed.topics.insert(id) }
            case .config(let config) where config.resourceType == ConfigurationResource.Kind.group.rawValue: break
            case .config(let config)
            where config.resourceName.isEmpty && TieringConfiguration.isInternalState(config.name): break
            case .clearElr(let clear) where !clear.topicName.isEmpty:
                if let id = controller.image.topicIds[clear.topicName] { changed.topics.insert(id) }
            case .clearElr, .config, .endTransaction, .featureLevel: changed.everything = true
            default: break
            }
        }
        return changed
    }

    // MARK: Commit

    /// Publishes the newest committed image and completes the committed decisions.
    func publishCommitted(upTo committed: Offset) {
        let count = pendingCommits.prefix { $0.committedAt <= committed }.count
        guard count > 0 else { return }
        let ready = Array(pendingCommits.prefix(count))
        pendingCommits.removeFirst(count)
        var changed = ChangedTopics()
        for entry in ready {
            changed.formUnion(entry.changedTopics)
            if let appendedAt = entry.appendedAt { commitTimes.add(loop.now - appendedAt) }
        }
        let image = ready[count - 1].image
        let isNew = image.endOffset > publishedImage.endOffset || changed.everything
        let done = ready.compactMap(\.completion)
        if !done.isEmpty { loop.runNext { for completion in done { completion(nil) } } }
        guard isNew else { return }
        publishedImage = image
        callbacks.publish(image, changed) { self.becameVisible(image.endOffset) }
        let voters = quorum.voterHistory.voters(below: image.endOffset)
        snapshots.committed(
            image, epoch: quorum.log.epoch(before: image.endOffset), voters: voters.isDynamic ? voters.record : nil,
            timestamp: lastAppend == .none ? environment.clock.wallClock : lastAppend)
    }

    // MARK: Visibility

    private func becameVisible(_ end: Offset) {
        visibleEnd = max(visibleEnd, end)
        let due = awaitingView.filter { $0.end <= visibleEnd }
        awaitingView.removeAll { $0.end <= visibleEnd }
        for entry in due { entry.completion.finish(()) }
    }

    /// Time that a committed change waits until all loops of this node have applied it. Other nodes wait longer for the
    /// response.
    private static let viewTimeout: Duration = .seconds(4)

    /// Runs `completion` when all loops have applied the committed metadata, or after `viewTimeout`. So a client that
    /// has created a topic finds it on this node at once.
    func whenVisible(_ completion: @escaping () -> Void) {
        guard visibleEnd < publishedImage.endOffset else { return completion() }
        awaitingView.removeAll { $0.completion.isFinished }
        let timed = TimedCompletion(
            on: loop, by: loop.now + MetadataDriver.viewTimeout, timeoutValue: (), completion: completion)
        awaitingView.append((publishedImage.endOffset, timed))
    }

    // MARK: Shutdown

    /// Stops the timers for no-op records, sessions and snapshots.
    package func stopBackground() {
        isClosed = true
        updateBalance()
        snapshots.close()
        if let timer { loop.cancel(timer) }
        if let sessionTimer { loop.cancel(sessionTimer) }
        timer = nil
        sessionTimer = nil
    }

    /// Closes the log.
    package func close() throws(StorageError) { try log.close() }
}
