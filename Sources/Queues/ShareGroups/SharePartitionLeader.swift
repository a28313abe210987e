// Runs one share partition (KIP-932) on the partition's leader. `window` is the state machine of the in-flight records;
// this class does its I/O and timers.
//
// States: it loads the stored state from the share coordinator, which fences earlier leaders, and then is active until
// a leader change, an offset reset or idleness closes it. One state write is in flight at a time, and later changes
// share the next.
//
// Failures: state reads and writes are retried with backoff, but members' acknowledgements in a failed write are
// dropped and get an error; their records stay acquired. A fencing error closes the share partition. State that refers
// to records that the log has lost is truncated before anything is delivered.
//
// Owner: the group's loop.

import Basics
import Bytes
import ClusterImage
import Configuration
import CoordinatorKit
import DataPath
import Environment
import KafkaConnection
import KafkaProtocol
import Log
import MetadataService
import Monitoring
import Partitions
import ReplicaManagement
import Selectors
import Synchronization

final class SharePartitionLeader {
    enum State {
        /// The stored state is being read. Fetches wait.
        case loading
        case active
        /// Loading failed. The next fetch gets the error, and the one after it retries.
        case failed(ErrorCode)
        /// Leadership has moved, or the share partition is unused.
        case closed
    }

    let key: TopicIdPartition
    let replica: Partition
    let leaderEpoch: LeaderEpoch
    /// The group retains this object until it removes it. This reference keeps the group alive for callbacks that are
    /// still pending then.
    let group: LocalShareGroup
    private(set) var state = State.loading
    /// Set during `verify`. Delivery pauses, but acknowledgements continue.
    private(set) var verifyingSince: Instant?
    var window: SharePartition
    /// The log's recent leader epochs and the AMQP delivery bounds, for the next leader. Each write stores the latest
    /// checkpoint.
    private(set) var checkpoint = ShareCheckpoint()
    /// Nil if `checkpoint` has changed since the last write.
    private var encodedCheckpoint: ByteSlice?
    /// Used while loading: the offset from which the stored state is invalid. `hasTruncated` is set once the
    /// coordinator has accepted the truncation.
    private var truncationEnd = Int64.max
    private var hasTruncated = false
    /// When the oldest state read or write that has not yet succeeded began.
    private(set) var waitingSince: Instant?
    /// Completion handlers for the acknowledgements that the next write will store.
    private var pendingCompletions: [(ShareResult) -> Void] = []
    /// Completion handlers for the acknowledgements in the in-flight write; empty unless `window.isWriting`.
    private var inFlightCompletions: [(ShareResult) -> Void] = []
    /// Completion handlers of `store` calls that wait for the next pass of writes to begin, and for the current one to
    /// end. A pass is usually a single write.
    private var pendingStores: [(ShareResult) -> Void] = []
    private var inFlightStores: [(ShareResult) -> Void] = []
    private var continuesWritePass = false
    private(set) var refused = RefusedRanges()
    private lazy var timer = EarliestTimer(on: loop) { [unowned self] in expire() }
    private var writeBackoff = Backoff(from: .milliseconds(100), to: .seconds(10))
    /// Blocks writes during the backoff.
    private var isWaitingToRetry = false
    private var lastWrite = Instant(nanoseconds: .min)
    private var lastRead = Instant(nanoseconds: .min)
    /// Until this time, the last successful write proves that no other broker leads the partition.
    private var confirmedUntil = Instant(nanoseconds: .min)
    private lazy var appendWatch = HighWatermarkWatch(replica, on: loop) { [weak self] in self?.handleAppend() }
    lazy var deadLetters = DeadLetterWriter(self)
    /// Nil unless the topic names the group in `martlet.queue.groups`, or is its queue.
    private(set) var retention: QueueRetention?
    /// The topic's queue settings.
    private(set) var queue = QueueConfiguration([:])
    /// Nil unless this is a queue's own group, and AMQP is in use for the queue.
    private(set) var policy: QueuePolicy?
    /// The group's filter, unless the queue forbids it.
    private(set) var filter: Selector?
    /// The number of records that the filter has skipped since the share partition was loaded.
    var skippedCount = 0
    /// Set while Kafka consumers read a queue with a `policy`. Their records need its TTLs and priorities.
    var readsAmqpTraits = false
    /// Whether a record had a priority above the lowest level of the `policy`. Until then, members get whole batches.
    var hasSeenPriority = false
    var members = MemberSelector()
    /// Set while AMQP serves the queue.
    var onCursorChange: (() -> Void)?
    /// See `awaitUnackedMessages`.
    var isAwaitingUnacked = false
    /// See `QueueCursor.spareFromLimits`.
    var isSparedByCursor = false
    /// See `QueueCursor.refresh`.
    var earlyDeliveryEnd: Int64 = 0
    /// The client that fetched last. Nil if the share partition was only preloaded, to find out whether the group consumes
    /// the topic.
    var lastFetcher: ShareClient?
    var wasFetched: Bool { lastFetcher != nil }
    /// Whether the pool is reading record keys, priorities and TTLs.
    var isReadingTraits = false
    var hasReadTraits = false
    /// The error from the last `readTraits` call, kept for 10 seconds or until a fetch reports it.
    var traitsError: ErrorCode?
    var sparseBatches = SparseBatches()
    /// Created when a queue is first counted.
    var gaps: BacklogGaps?
    /// Nil unless this is a queue's own group.
    private(set) var transactions: WithheldTransactions?

    private static let loadBackoff = Backoff(fixed: .milliseconds(100))
    private static let confirmationTime = Duration.seconds(1)

    init(_ group: LocalShareGroup, key: TopicIdPartition, replica: Partition, leaderEpoch: LeaderEpoch) {
        self.group = group
        self.key = key
        self.replica = replica
        self.leaderEpoch = leaderEpoch
        window = SharePartition(startOffset: 0, stateEpoch: 0, settings: group.settings.window)
        if let topic = group.context.view.topic(key.topicId) { apply(topic) }
    }

    var context: LoopContext { group.context }
    var stateClient: ShareStateClient { group.localGroups.stateClient }
    var loop: any EventLoop { group.loop }
    var moment: Moment { Moment(now: loop.now, wallClock: context.node.wallClock) }
    var stateKey: SharePartitionKey {
        SharePartitionKey(groupId: group.id, topicId: key.topicId, partition: key.partition)
    }
    /// Queues and streams contain the aborted sends of AMQP and JMS commits, so their groups default to read_committed.
    var isReadCommitted: Bool { group.settings.isReadCommitted ?? (queue.isQueue || queue.isDeclared) }
    var isClosed: Bool { if case .closed = state { true } else { false } }
    var isActive: Bool { if case .active = state { true } else { false } }
    var isVerifying: Bool { verifyingSince != nil }
    /// Whether the stored state is being read, for loading or for `verify`.
    var isReadingState: Bool { if case .loading = state { true } else { isVerifying } }

    // MARK: Stored state

    /// Reads the stored state. From then on, the coordinator rejects writes from earlier leaders.
    func load() {
        state = .loading
        waitingSince = waitingSince ?? loop.now
        stateClient.read(stateKey, leaderEpoch: leaderEpoch.rawValue) { [self] result in
            guard !isClosed else { return }
            switch result {
            case .success(let stored): restore(with: stored)
            case .failure(let error) where error.code == .invalidRequest && retention != nil: initializeState()
            case .failure(let error) where error.code.invalidatesState: fail(error.code)
            case .failure(let error):
                // Keep fetches parked, because some clients treat a coordinator error as fatal.
                logLoadFailure(error.code)
                scheduleLoadRetry()
            }
        }
    }

    private func scheduleLoadRetry() { scheduleRetry { $0.load() } }

    private func scheduleRetry(_ action: @escaping (SharePartitionLeader) -> Void) {
        _ = loop.schedule(at: loop.now + SharePartitionLeader.loadBackoff.delay) { [weak self] in
            if let self, !isClosed { action(self) }
        }
    }

    /// Initializes the state of a queue's required group before any member has joined.
    private func initializeState() {
        stateClient.initialize(stateKey, stateEpoch: ShareState.firstEpoch, startOffset: nil) { [self] code in
            guard !isClosed else { return }
            if code.isError { scheduleLoadRetry() } else { load() }
        }
    }

    private func fail(_ code: ErrorCode) {
        state = .failed(code)
        waitingSince = nil
        onCursorChange?()
        group.localGroups.preloader.finishLoading(stateKey)
        guard wasFetched, !group.sessions.isEmpty else { return group.remove(self) }
        logLoadFailure(code)
        group.serveParked()
    }

    private func logLoadFailure(_ code: ErrorCode) {
        context.logger.warning(
            "share", message: "cannot load the share partition state; retrying",
            fields: [("group", group.id), ("partition", "\(replica.id)"), ("code", "\(code)")],
            atMostEvery: .seconds(10))
    }

    private func restore(with stored: ShareState) {
        let epochs = replica.log.epochs
        let offsets = replica.log.startOffset..<replica.log.endOffset
        // After a change of role, the log may already have been truncated for another leader.
        guard replica.leaderEpoch == leaderEpoch else { return fail(.notLeaderOrFollower) }
        checkpoint = ShareCheckpoint(stored.checkpoint) ?? ShareCheckpoint()
        let hasEpochs = !checkpoint.epochs.isEmpty
        let validEnd = min(truncationEnd, checkpoint.validEnd(in: epochs, offsets: offsets).rawValue)
        updateCheckpoint {
            $0.recordEpochs(of: epochs)
            // A delayed write from before this load must not outrank the writes that follow it.
            $0.revision &+= ShareCheckpoint.revisionsPerLoad
            $0.deliveries?.truncate(to: validEnd)
            $0.preparedCommits = PreparedCommits($0.preparedCommits.all.map { $0.truncated(to: validEnd) })
            if stored.startOffset == nil { $0.deliveries = DeliveryBounds(end: 0) }
        }
        guard let start = stored.startOffset else {
            guard retention != nil || wasFetched else { return fail(.invalidRequest) }
            return chooseStartOffset(stored.stateEpoch)
        }
        guard stored.endOffset <= validEnd else { return truncate(stored, to: validEnd) }
        let makeWindow = { @Sendable [settings = windowSettings, moment] in
            var window = SharePartition(stored, startOffset: start, settings: settings, moment: moment)
            // A start offset that was reset, or stored by an older release, has no leader epochs. Store them now, so
            // that a later log truncation can be detected.
            if !hasEpochs, stored.endOffset > 0 { window.requestWrite() }
            return window
        }
        // Millions of ranges would stall the loop.
        if stored.packed == nil {
            activate(makeWindow())
        } else {
            runOnPool(for: .loading, makeWindow, completion: activate)
        }
    }

    /// Discards the state of records that the log has lost. Nothing is delivered or deleted until the coordinator has
    /// stored the truncation.
    private func truncate(_ stored: ShareState, to end: Int64) {
        let start = min(stored.startOffset ?? end, end)
        // Apache Kafka and older Martlet coordinators ignore a truncation, so fall back to a reset. It also discards
        // valid acknowledgements, but skips no records.
        guard !hasTruncated else {
            return stateClient.initialize(stateKey, stateEpoch: stored.stateEpoch &+ 1, startOffset: start) {
                [self] _ in
                scheduleLoadRetry()
            }
        }
        // Remember the offset, because the log may grow before the state is read again.
        truncationEnd = end
        stateClient.write(
            stateKey, change: ShareWrite(startOffset: start, completeCount: 0, batches: []),
            stateEpoch: stored.stateEpoch,
            leaderEpoch: leaderEpoch.rawValue, checkpoint: encodeCheckpoint(), truncatingAt: end
        ) { [self] code in
            guard !isClosed else { return }
            guard code == .none else { return scheduleLoadRetry() }
            hasTruncated = true
            context.logger.warning(
                "share",
                message:
                    """
                    a share group was ahead of the partition log, which has probably lost records; new records at \
                    these offsets will be delivered
                    """,
                fields: [
                    ("group", group.id), ("partition", "\(replica.id)"), ("offsets", "\(end)-\(stored.endOffset - 1)"),
                ], bypassRateLimit: true)
            load()
        }
    }

    func updateCheckpoint(_ change: (inout ShareCheckpoint) -> Void) {
        change(&checkpoint)
        checkpoint.revision &+= 1
        encodedCheckpoint = nil
    }

    private func encodeCheckpoint() -> ByteSlice {
        if let encodedCheckpoint { return encodedCheckpoint }
        var encoded = checkpoint.encoded
        // After a rollback, an older coordinator would refuse every write.
        if encoded.count > ShareCheckpoint.maxBasicBytes, context.node.blockedFeatures[.atomicCommits] != nil {
            var basic = checkpoint
            basic.preparedCommits = PreparedCommits()
            encoded = basic.encoded
        }
        encodedCheckpoint = encoded
        return encoded
    }

    private func activate(_ window: SharePartition) {
        self.window = window
        applyGroupSettings()
        withholdPreparedMessages()
        awaitUnackedMessages()
        self.window.invalidateExpiries()
        state = .active
        lastRead = loop.now
        waitingSince = nil
        group.localGroups.preloader.finishLoading(stateKey)
        advanceEnd()
        update()
        group.serveParked()
    }

    /// Chooses the start offset. Delivery waits until it is stored, because another leader could choose differently.
    private func chooseStartOffset(_ stateEpoch: Int32) {
        let finish = { (offset: Offset) in
            self.activate(
                SharePartition(
                    startOffset: offset.rawValue, stateEpoch: stateEpoch, settings: self.windowSettings))
        }
        // A queue's required group must not skip records.
        switch retention == nil ? group.settings.start : .earliest {
        case .earliest: finish(replica.log.startOffset)
        case .latest: finish(replica.highWatermark)
        case .age(let age):
            let time = Timestamp(milliseconds: context.node.wallClock.milliseconds - age.wholeMilliseconds)
            let limit = replica.highWatermark
            context.findOffset(at: time, in: replica, limit: limit, while: { !self.isClosed }) { found in
                switch found {
                case .success(let offset): finish(offset ?? limit)
                case .failure: self.fail(.kafkaStorageError)
                }
            }
        }
    }

    /// Whether the last contact with the coordinator is so old that the members may have timed out since. Their
    /// sessions outlive that, and a reset in between.
    var needsVerifying: Bool {
        isActive && waitingSince == nil && max(lastRead, lastWrite) + group.localGroups.maxVerificationAge < loop.now
    }

    /// Checks whether the group's offsets were reset. If so, unloads the share partition, and the next fetch loads the
    /// new state.
    func verify() {
        guard case .active = state, !isVerifying else { return }
        verifyingSince = loop.now
        continueVerifying()
    }

    private func continueVerifying() {
        compareWithStoredState { [self] comparison in
            switch comparison {
            case .current, .outdated:
                verifyingSince = nil
                lastRead = loop.now
                if comparison == .outdated { group.remove(self) }
                group.serveParked()
            case .unknown(let code):
                // The reset may have been stored before the coordinator became unavailable.
                logLoadFailure(code)
                scheduleRetry { $0.continueVerifying() }
            }
        }
    }

    enum StateComparison: Equatable {
        case current
        /// The group was reset, deleted or recreated, or another leader has loaded the state.
        case outdated
        case unknown(ErrorCode)
    }

    /// Drops the result if the share partition has closed meanwhile.
    func compareWithStoredState(completion: @escaping (StateComparison) -> Void) {
        let hadStoredStart = window.hasStoredStart
        stateClient.read(stateKey, leaderEpoch: leaderEpoch.rawValue, needsRanges: false) { [self] result in
            guard !isClosed else { return }
            switch result {
            case .success(let stored):
                let isCurrent =
                    stored.stateEpoch == window.stateEpoch && (stored.startOffset != nil || !hadStoredStart)
                    && ShareCheckpoint.revision(of: stored.checkpoint) <= checkpoint.revision
                    && !ShareCheckpoint.isTooFarAhead(checkpoint.revision, of: stored.checkpoint)
                completion(isCurrent ? .current : .outdated)
            case .failure(let error): completion(error.code.invalidatesState ? .outdated : .unknown(error.code))
            }
        }
    }

    /// Whether this broker can be sure of its leadership. Without a controller session, only a recent state write
    /// proves it: the coordinator rejects writes once a newer leader has read the state.
    var isLeadershipConfirmed: Bool { loop.now < max(context.node.sessionEnd, confirmedUntil) }

    /// Confirms leadership with a state write, and then wakes the parked fetches.
    func confirmLeadership() {
        guard !window.isWriting else { return }
        window.requestWrite()
        if !isWaitingToRetry { update() }
    }

    /// Runs `work` on the pool. Drops the result if the share partition has closed meanwhile.
    func runOnPool<Value: Sendable>(
        for workload: LogWorkload, _ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
    ) {
        context.runOnPool(for: workload, of: replica, work) { if !self.isClosed { completion($0) } }
    }

    // MARK: Changes

    /// Applies a member's acknowledgements. Completes when their write succeeds or fails.
    func acknowledge(
        _ acknowledgements: [ShareAcknowledgement], by holders: [Int32], completion: @escaping (ShareResult) -> Void
    ) {
        guard case .active = state else { return completion(ShareResult(.unknownTopicOrPartition)) }
        window.updateLogStart(replica.log.startOffset.rawValue)
        for holder in holders { members.recordAcknowledgement(holder, at: loop.now) }
        do throws(ShareAcknowledgeError) {
            let needed = try window.acknowledge(
                acknowledgements, by: holders, mayWrite: !isWaitingToRetry, moment: moment)
            if case .none = needed { return completion(ShareResult(.none)) }
            for acknowledgement in acknowledgements { group.localGroups.counters.count(acknowledgement) }
            pendingCompletions.append(completion)
            if case .begun(let write) = needed { send(write) }
            update()
        } catch {
            completion(ShareResult(error))
        }
    }

    /// Writes the pending changes, and reports the result.
    func store(_ completion: @escaping (ShareResult) -> Void) {
        guard case .active = state else { return completion(ShareResult(.notLeaderOrFollower)) }
        pendingStores.append(completion)
        window.requestWrite()
        update()
    }

    /// Requeues the acquired records of `holder`, a member on one connection, because its session has ended.
    func release(_ holder: Int32) {
        guard !isClosed else { return }
        members.remove(holder)
        var effects = window.release(holder, moment: moment)
        // Records may have been reserved for this member.
        effects.isDeliverable = true
        handle(effects)
    }

    func handle(_ effects: SharePartition.Effects) {
        for records in effects.discarded { group.localGroups.discardedRecords.record(records, of: self) }
        update()
        if effects.isDeliverable || hasSingleActiveConsumer { group.serveParked() }
    }

    /// Starts whatever the current state needs: a write, a timer, dead letters or an expiry scan.
    func update() {
        guard case .active = state else { return }
        if hasBackgroundWork {
            // Watch before reading the log, so that no append is missed.
            watchAppends()
            window.updateLogStart(replica.log.startOffset.rawValue)
            if replica.hasEmptyBatches.load(ordering: .relaxed) { _ = skipUndeliverableBatches() }
            retention?.update()
            readExpiries()
        }
        if !isWaitingToRetry, let write = window.beginWrite(moment) { send(write) }
        if !isWaitingToRetry, !window.isWriting { waitingSince = nil }
        scheduleTimer()
        deadLetters.writeNext()
        onCursorChange?()
    }

    private func send(_ write: ShareWrite) {
        precondition(inFlightCompletions.isEmpty, "only one state write may be in flight per share partition")
        inFlightCompletions = pendingCompletions
        pendingCompletions = []
        if !continuesWritePass { inFlightStores = exchange(&pendingStores, with: []) }
        lastWrite = loop.now
        waitingSince = waitingSince ?? lastWrite
        var write = write
        if mayResendRefused { refused.include(in: &write) }
        // The write may have to wait, and a later checkpoint would list commits whose acknowledgements it lacks.
        submit(write, checkpoint: encodeCheckpoint(), onceCommitted: Offset(min(window.endOffset, earlyDeliveryEnd)))
    }

    /// State must not be stored before its records. After a power loss, it would apply to new records at their offsets.
    private func submit(_ write: ShareWrite, checkpoint: ByteSlice, onceCommitted end: Offset) {
        let committed = replica.highWatermark
        guard committed < end else { return submit(write, checkpoint: checkpoint) }
        guard replica.leaderEpoch == leaderEpoch else { return loop.runNext { self.finishWrite(.fencedLeaderEpoch) } }
        replica.requestSync()
        let retry = Confined(
            { if !self.isClosed { self.submit(write, checkpoint: checkpoint, onceCommitted: end) } }, to: loop)
        let notify: @Sendable () -> Void = { retry.confinement.post { retry.value() } }
        if replica.watch(above: committed, notify: notify) == nil { notify() }
    }

    /// Whether there are refused changes for which the coordinator probably has space by now.
    private var mayResendRefused: Bool {
        refused.since != nil && (window.allowsPackedState || window.counts.unfinished <= window.settings.maxUnfinished)
    }

    private func submit(_ write: ShareWrite, checkpoint: ByteSlice) {
        stateClient.write(
            stateKey, change: write, stateEpoch: window.stateEpoch, leaderEpoch: leaderEpoch.rawValue,
            checkpoint: checkpoint
        ) { [self] code in
            guard code == .recordListTooLarge, onCursorChange != nil, !window.allowsPackedState, !write.batches.isEmpty,
                !isClosed
            else {
                refused.finish(write, isStored: code == .none)
                if !write.batches.isEmpty, mayResendRefused { window.requestWrite() }
                return finishWrite(code)
            }
            // The window grew large before the coordinator was downgraded. Retrying would stop the queue for good, so
            // store only the start offset and the checkpoint for now. Members get an error. AMQP has none for an
            // acknowledgement, so `store` succeeds, and health reports the refused changes until they are stored.
            refused.add(write, at: loop.now)
            inFlightCompletions = inFlightCompletions.map { completion in
                { completion($0.code.isError ? $0 : ShareResult(code.forShareAcknowledge)) }
            }
            context.logger.warning(
                "share",
                message: """
                    the share coordinator cannot store this many out-of-order acknowledgements until all brokers are \
                    upgraded; their messages may be redelivered after a leader change
                    """,
                fields: [("group", group.id), ("partition", "\(replica.id)")], atMostEvery: .seconds(10))
            submit(
                ShareWrite(startOffset: write.startOffset, completeCount: write.completeCount, batches: []),
                checkpoint: checkpoint)
        }
    }

    private func finishWrite(_ code: ErrorCode) {
        guard !isClosed else { return }
        precondition(window.isWriting, "a state write must complete only once")
        continuesWritePass = code == .none && window.isWritePassIncomplete
        let finished = inFlightCompletions + (continuesWritePass ? [] : exchange(&inFlightStores, with: []))
        inFlightCompletions = []
        let result = ShareResult(code.forShareAcknowledge)
        if code.invalidatesState {
            group.remove(self)
            for completion in finished { completion(result) }
            return group.serveParked()
        }
        if code == .none { waitingSince = nil }
        let wasConfirmed = isLeadershipConfirmed
        let effects = window.finishWrite(isStored: code == .none, moment: moment)
        removeFinishedCommits()
        for completion in finished { completion(result) }
        if code == .none {
            writeBackoff.reset()
            confirmedUntil = min(
                loop.now + SharePartitionLeader.confirmationTime, lastWrite + group.localGroups.maxConfirmationAge)
            if !wasConfirmed { group.serveParked() }
        } else {
            context.logger.warning(
                "share", message: "cannot store the share partition state; retrying",
                fields: [("group", group.id), ("partition", "\(replica.id)"), ("code", "\(code)")],
                atMostEvery: .seconds(10))
            isWaitingToRetry = true
            _ = loop.schedule(at: loop.now + writeBackoff.next()) { [weak self] in
                self?.isWaitingToRetry = false
                self?.update()
            }
        }
        handle(effects)
        group.removeIfUnused(self)
    }

    // MARK: Timers

    /// Does nothing if the timer is already early enough.
    private func scheduleTimer() {
        if let deadline = window.nextDeadline { timer.set(deadline) }
    }

    private func expire() {
        guard case .active = state else { return }
        handle(handleDeadlines())
        group.removeIfUnused(self)
    }

    /// Processes lock timeouts, retry delays and record expiry.
    func handleDeadlines() -> SharePartition.Effects {
        guard let deadline = window.nextDeadline, deadline <= loop.now else { return SharePartition.Effects() }
        let effects = window.expire(moment)
        group.localGroups.counters.expired += effects.revokedCount
        return effects
    }

    /// Wakes the group's fetches when the high watermark advances.
    func watchAppends() { appendWatch.start(above: replica.highWatermark) }

    /// Makes a queue's new records deliverable. Must not run while the cursor dispatches.
    func advanceEnd() {
        guard isActive, let transactions else { return }
        // Watch before reading the high watermark, so that no append is missed.
        watchAppends()
        transactions.advance()
    }

    private func handleAppend() {
        advanceEnd()
        group.serveParked()
        guard hasBackgroundWork else { return }
        update()
        group.removeIfUnused(self)
    }

    // MARK: Metadata changes and unloading

    func updateView(_ view: ClusterView) {
        guard replica.leaderEpoch == leaderEpoch, let topic = view.topic(key.topicId),
            topic.replicas[key.partition] === replica
        else {
            return group.remove(self)
        }
        apply(topic)
        applyGroupSettings()
        advanceEnd()
        update()
        group.removeIfUnused(self)
    }

    private func applyGroupSettings() {
        window.settings = windowSettings
        window.allowsPackedState = group.localGroups.supportsLargeQueues
        if mayResendRefused { window.requestWrite() }
    }

    private func apply(_ topic: TopicView) {
        let previous = exchange(&policy, with: topic.name == group.id ? group.localGroups.queuePolicies[topic.id] : nil)
        if topic.configuration.queue.ttl != queue.ttl || previous?.queueTtl != policy?.queueTtl {
            window.invalidateExpiries()
        }
        queue = topic.configuration.queue
        // The controller checks each resource of a request separately, so one request can still set both.
        let newFilter = queue.forbidsFilter(of: group.id, topic: topic.name) ? nil : group.settings.filter
        if exchange(&filter, with: newFilter)?.text != newFilter?.text { window.invalidateExpiries() }
        guard queue.groups(ofTopic: topic.name).contains(group.id) else {
            retention?.close()
            retention = nil
            return
        }
        if transactions == nil, queue.isQueue, topic.name == group.id { transactions = WithheldTransactions(self) }
        retention = retention ?? QueueRetention(self)
        retention?.applySettings()
    }

    /// Whether the share partition has work without members: expiry or queue retention.
    var hasBackgroundWork: Bool { retention != nil || queue.ttl != nil || replica.hasSeenTtl.load(ordering: .relaxed) }

    /// Whether the share partition can be unloaded without losing state or pending work. May first start a write that
    /// skips undeliverable batches, and then returns false.
    func mayUnload() -> Bool {
        guard onCursorChange == nil, isIdle, !(hasBackgroundWork && isReadingState) else { return false }
        if skipUndeliverableBatches() { update() }
        return isIdle && !(hasBackgroundWork && isActive && replica.hasRecords)
    }

    /// If no record is in flight, advances past the next batches without deliverable records, such as transaction
    /// markers, which would otherwise count as lag forever. Returns whether it advanced.
    private func skipUndeliverableBatches() -> Bool {
        guard case .active = state, window.startOffset == window.endOffset, window.endOffset < readableEnd.rawValue,
            let batches = try? read(
                from: Offset(window.endOffset), limit: readableEnd, maxRecords: 500, maxBytes: 64 << 10),
            let descriptions = try? describe(batches)
        else { return false }
        return window.skipUndeliverableBatches(descriptions)
    }

    /// Whether the stored state fully describes the share partition.
    private var isIdle: Bool {
        guard case .active = state else { return true }
        let counts = window.counts
        return !window.isWriting && !window.needsWrite && counts.acquired + counts.delayed + counts.archiving == 0
    }

    func close() {
        guard !isClosed else { return }
        state = .closed
        gaps = nil
        onCursorChange?()
        retention?.close()
        group.localGroups.preloader.finishLoading(stateKey)
        timer.cancel()
        appendWatch.close()
        let pending = inFlightCompletions + inFlightStores + pendingCompletions + pendingStores
        inFlightStores = []
        pendingStores = []
        inFlightCompletions = []
        pendingCompletions = []
        for completion in pending { completion(ShareResult(.notLeaderOrFollower)) }
    }
}

extension ErrorCode {
    /// Whether this coordinator error means that the loaded state is outdated. A deleted state gives INVALID_REQUEST.
    fileprivate var invalidatesState: Bool {
        [.fencedLeaderEpoch, .fencedStateEpoch, .unknownTopicOrPartition, .groupIdNotFound, .invalidRequest].contains(
            self)
    }

    /// Maps a coordinator error to the acknowledgement error for members.
    fileprivate var forShareAcknowledge: ErrorCode {
        switch self {
        case .none, .groupIdNotFound, .unknownTopicOrPartition, .kafkaStorageError: self
        case .coordinatorLoadInProgress, .coordinatorNotAvailable, .notCoordinator: .coordinatorNotAvailable
        case .fencedLeaderEpoch, .fencedStateEpoch: .notLeaderOrFollower
        default: .unknownServerError
        }
    }
}

extension ShareResult {
    fileprivate init(_ error: ShareAcknowledgeError) {
        switch error {
        case .notDelivered(let offset):
            self.init(.invalidRequest, message: "The record at offset \(offset) was not delivered to any member.")
        case .notHeld(let offset):
            self.init(
                .invalidRecordState,
                message:
                    "The record at offset \(offset) is not acquired by this member, or has already been acknowledged.")
        case .renewalDisabled:
            self.init(
                .invalidRecordState,
                message: "Lock renewal is disabled for this group: share.renew.acknowledge.enable is false.")
        }
    }
}
