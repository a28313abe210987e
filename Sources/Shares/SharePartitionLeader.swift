// The driver of one window: reads its stored state, writes the changes, and calls it when a lock or a delay ends. `SharePartitionLeader+Delivery`
// reads the records that members get, `DeadLetters` writes those that are given up, and the folder `Queues` has expiry and length.
//
// Owner: the loop of the group.

import Basics
import Bytes
import Channel
import ClusterImage
import Configuration
import Coordination
import Environment
import Log
import Metadata
import Monitoring
import Operations
import Replicas
import Replication
import Synchronization
import WireProtocol

final class SharePartitionLeader {
    enum State {
        /// The stored state is being read. Fetches wait.
        case loading
        case active
        /// There is no state for this leader. The next fetch gets the error, and another one tries again.
        case failed(ErrorCode)
        /// Others lead the partition, or nobody needs the window.
        case closed
    }

    let key: TopicIdPartition
    let replica: Partition
    let leaderEpoch: LeaderEpoch
    /// The group also has a reference to this object until it removes the partition. This reference keeps the group for calls
    /// that are still in flight then.
    let group: LocalShareGroup
    private(set) var state = State.loading
    /// The window is compared with the stored state. Members get no records meanwhile, but may acknowledge those that they have.
    private(set) var isVerifying = false
    var window: SharePartition
    /// Each write stores the latest checkpoint.
    private(set) var checkpoint = ShareCheckpoint()
    private var encodedCheckpoint = ByteSlice.empty
    /// While the state loads: the offset from which it was found invalid, and whether the coordinator has accepted its truncation.
    private var truncationEnd = Int64.max
    private var hasTruncated = false
    /// When the oldest read or write of the state began that has not succeeded yet.
    private(set) var waitingSince: Instant?
    /// Completions of the acknowledgements that the next write stores.
    private var waiting: [(ShareResult) -> Void] = []
    /// Completions of the acknowledgements in the write in flight; empty unless `window.isWriting`.
    private var inFlight: [(ShareResult) -> Void] = []
    private var timer: (token: TimerToken, deadline: Instant)?
    private var writeBackoff = Backoff(from: .milliseconds(100), to: .seconds(10))
    /// No write begins meanwhile.
    private var isWaitingToRetry = false
    private var lastWrite = Instant(nanoseconds: .min)
    /// Until then the last stored write counts as proof that no other broker leads the partition.
    private var confirmedUntil = Instant(nanoseconds: .min)
    private var growth: Partition.WatchToken?
    lazy var deadLetters = DeadLetters(self)
    /// Nil unless the topic names the group in `martlet.queue.groups`, or is its queue.
    private(set) var duties: QueueDuties?
    /// What the topic asks of share groups.
    private(set) var queue = QueueConfiguration([:])
    var takers = ShareTakers()
    /// Another protocol that hands out records of the window.
    weak var cursor: QueueCursor?
    /// Whether a member has asked for the partition. Else the leader may only look whether the group reads it.
    var wasAsked = false
    /// Whether the pool reads what records say of themselves.
    var isReadingTraits = false
    var hasReadTraits = false
    /// Why the pool could not read the next ones, until a member has got the error.
    var traitsError: ErrorCode?
    var sparseBatches = SparseBatches()

    private static let loadBackoff = Backoff(fixed: .milliseconds(100))
    private static let confirmationTime = Duration.seconds(1)

    init(_ group: LocalShareGroup, _ key: TopicIdPartition, _ replica: Partition, _ leaderEpoch: LeaderEpoch) {
        (self.group, self.key, self.replica, self.leaderEpoch) = (group, key, replica, leaderEpoch)
        window = SharePartition(startOffset: 0, stateEpoch: 0, group.settings.window)
        if let topic = group.context.view.topic(key.topicId) { apply(topic) }
    }

    var context: LoopContext { group.context }
    var states: ShareStateClient { group.localGroups.states }
    var loop: any EventLoop { group.loop }
    var moment: Moment { Moment(now: loop.now, wallClock: context.node.wallClock) }
    var stateKey: SharePartitionKey { SharePartitionKey(groupId: group.id, topicId: key.topicId, partition: key.partition) }
    var isClosed: Bool { if case .closed = state { true } else { false } }
    var isActive: Bool { if case .active = state { true } else { false } }
    /// Whether the stored state is being read.
    var isReading: Bool { if case .loading = state { true } else { isVerifying } }

    // MARK: Stored state

    /// Reads the state. From then on its coordinator rejects writes of earlier leaders.
    func load() {
        state = .loading
        waitingSince = waitingSince ?? loop.now
        states.read(stateKey, leaderEpoch: leaderEpoch.rawValue) { [self] result in
            guard !isClosed else { return }
            switch result {
            case .success(let stored): begin(with: stored)
            case .failure(let error) where error.code == .invalidRequest && duties != nil: beginState()
            case .failure(let error) where error.code.endsWindow: fail(error.code)
            case .failure(let error):
                // Members wait as for new records. Some clients end at an error of the coordinator.
                logProblem(error.code)
                loadLater()
            }
        }
    }

    private func loadLater() {
        _ = loop.schedule(at: loop.now + SharePartitionLeader.loadBackoff.delay) { [weak self] in
            if let self, !isClosed { load() }
        }
    }

    /// Begins the state of a group that must do the records, and that no member has joined yet.
    private func beginState() {
        states.initialize(stateKey, stateEpoch: ShareState.firstEpoch, startOffset: nil) { [self] code in
            guard !isClosed else { return }
            if code.isError { loadLater() } else { load() }
        }
    }

    private func fail(_ code: ErrorCode) {
        state = .failed(code)
        waitingSince = nil
        cursor?.onChange()
        group.localGroups.kept.finishLoading(stateKey)
        guard wasAsked, !group.sessions.isEmpty else { return group.remove(self) }
        logProblem(code)
        group.serveParked()
    }

    private func logProblem(_ code: ErrorCode) {
        context.logger.warning(
            "share", "cannot find where a share group is in a partition; trying again",
            [("group", group.id), ("partition", "\(replica.id)"), ("code", "\(code)")], atMostEvery: .seconds(10))
    }

    private func begin(with stored: ShareState) {
        let epochs = replica.log.epochs
        let offsets = replica.log.startOffset..<replica.log.endOffset
        // After a change of role, the log may already have been truncated for another leader.
        guard replica.leaderEpoch == leaderEpoch else { return fail(.notLeaderOrFollower) }
        checkpoint = ShareCheckpoint(stored.checkpoint) ?? ShareCheckpoint()
        let hasEpochs = !checkpoint.epochs.isEmpty
        let validEnd = min(truncationEnd, checkpoint.validEnd(in: epochs, offsets: offsets).rawValue)
        changeCheckpoint {
            $0.recordEpochs(of: epochs)
            $0.deliveries?.truncate(to: validEnd)
            if stored.startOffset == nil { $0.deliveries = DeliveryBounds(end: 0) }
        }
        guard let start = stored.startOffset else {
            return duties == nil && !wasAsked ? fail(.invalidRequest) : findStart(stored.stateEpoch)
        }
        guard stored.endOffset <= validEnd else { return truncate(stored, to: validEnd) }
        var window = SharePartition(stored, startOffset: start, group.settings.window, moment)
        // An offset that was reset, or stored by an older release, is protected only once the epochs are stored with it.
        if !hasEpochs, stored.endOffset > 0 { window.requestWrite() }
        activate(window)
    }

    /// Discards the state of records that the log has lost. Nothing is delivered or deleted until the coordinator has stored that.
    private func truncate(_ stored: ShareState, to end: Int64) {
        let start = min(stored.startOffset ?? end, end)
        // Apache Kafka and older releases ignore a truncation. A reset also discards valid acknowledgements, but skips nothing.
        guard !hasTruncated else {
            return states.initialize(stateKey, stateEpoch: stored.stateEpoch &+ 1, startOffset: start) { [self] _ in loadLater() }
        }
        // The log may grow until the state is read again.
        truncationEnd = end
        states.write(
            stateKey, ShareWrite(startOffset: start, completeCount: 0, batches: []), stateEpoch: stored.stateEpoch,
            leaderEpoch: leaderEpoch.rawValue, checkpoint: encodedCheckpoint, truncatingAt: end
        ) { [self] code in
            guard !isClosed else { return }
            guard code == .none else { return loadLater() }
            hasTruncated = true
            context.logger.warning(
                "share",
                "a share group was ahead of its log, which has probably lost records; new records at these offsets are delivered",
                [("group", group.id), ("partition", "\(replica.id)"), ("offsets", "\(end)-\(stored.endOffset - 1)")], isEvery: true)
            load()
        }
    }

    func changeCheckpoint(_ change: (inout ShareCheckpoint) -> Void) {
        change(&checkpoint)
        checkpoint.revision &+= 1
        encodedCheckpoint = checkpoint.encoded
    }

    private func activate(_ window: SharePartition) {
        self.window = window
        self.window.forgetExpiries()
        state = .active
        waitingSince = nil
        group.localGroups.kept.finishLoading(stateKey)
        update()
        group.serveParked()
    }

    /// Decides where the group begins. Members get records when that is stored: another leader would decide anew.
    private func findStart(_ stateEpoch: Int32) {
        let finish = { (offset: Offset) in
            self.activate(SharePartition(startOffset: offset.rawValue, stateEpoch: stateEpoch, self.group.settings.window))
        }
        // A group that must do the records passes over none.
        switch duties == nil ? group.settings.start : .earliest {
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

    /// Compares the window with the stored state, which may have been set from outside while the group had no members. The window is given
    /// up if it belongs to another state; the next fetch reads that.
    func verify() {
        guard case .active = state, !isVerifying else { return }
        isVerifying = true
        states.read(stateKey, leaderEpoch: leaderEpoch.rawValue) { [self] result in
            guard !isClosed else { return }
            isVerifying = false
            switch result {
            case .success(let stored): if !window.continues(stored) { group.remove(self) }
            // Without the coordinator nobody can have changed the state, and each write asks again.
            case .failure(let error): if error.code.endsWindow { group.remove(self) }
            }
            group.serveParked()
        }
    }

    /// Whether no other broker can have led the partition for long. While no controller is known to have this broker as a leader, the
    /// coordinator of the state must say so: it refuses a leader when another one has read the state.
    var isConfirmed: Bool { loop.now < max(context.node.sessionEnd, confirmedUntil) }

    /// Asks the coordinator of the state whether this broker still leads the partition. Waiting fetches learn it.
    func confirm() {
        guard !window.isWriting else { return }
        window.requestWrite()
        if !isWaitingToRetry { update() }
    }

    /// Runs `work` on the pool, then `then` here, unless the window was closed meanwhile.
    func runOnPool<Value: Sendable>(_ work: @escaping @Sendable () -> Value, then: @escaping (Value) -> Void) {
        context.runOnPool(work) { if !self.isClosed { then($0) } }
    }

    // MARK: Changes

    /// Records acknowledgements of a member. `completion` runs when they are stored, or cannot be.
    func acknowledge(
        _ acknowledgements: [ShareAcknowledgement], by holders: [Int32], _ completion: @escaping (ShareResult) -> Void
    ) {
        guard case .active = state else { return completion(ShareResult(.unknownTopicOrPartition)) }
        window.updateLogStart(replica.log.startOffset.rawValue)
        for holder in holders { takers.seeAgain(holder, at: loop.now) }
        do throws(ShareAcknowledgeError) {
            let needed = try window.acknowledge(acknowledgements, by: holders, mayWrite: !isWaitingToRetry, moment)
            if case .none = needed { return completion(ShareResult(.none)) }
            for acknowledgement in acknowledgements { group.localGroups.counters.count(acknowledgement) }
            waiting.append(completion)
            if case .begun(let write) = needed { send(write) }
            update()
        } catch {
            completion(ShareResult(error))
        }
    }

    /// Writes what has changed. `completion` runs when that is stored, or cannot be.
    func store(_ completion: @escaping (ShareResult) -> Void) {
        guard case .active = state else { return completion(ShareResult(.notLeaderOrFollower)) }
        waiting.append(completion)
        window.requestWrite()
        update()
    }

    func release(_ holder: Int32) {
        guard !isClosed else { return }
        takers.remove(holder)
        var returned = window.release(holder, moment)
        // Records may have waited for this member.
        returned.isDeliverable = true
        handle(returned)
    }

    func handle(_ returned: SharePartition.Returned) {
        for records in returned.givenUp { group.localGroups.losses.record(records, of: self) }
        update()
        if returned.isDeliverable || group.settings.hasSingleActive { group.serveParked() }
    }

    /// Begins what the state of the window asks for: a write, a timer, dead letters, a read of expiries.
    func update() {
        guard case .active = state else { return }
        if isKept {
            // Before the log is looked at, so that no record is missed.
            watchGrowth()
            window.updateLogStart(replica.log.startOffset.rawValue)
            if replica.hasEmptyBatches.load(ordering: .relaxed) { _ = passVoids() }
            duties?.update()
            readExpiries()
        }
        if !isWaitingToRetry, let write = window.beginWrite(moment) { send(write) }
        if !isWaitingToRetry, !window.isWriting { waitingSince = nil }
        arm()
        deadLetters.begin()
        cursor?.onChange()
    }

    private func send(_ write: ShareWrite) {
        precondition(inFlight.isEmpty, "one write of a window is in flight at a time")
        (inFlight, waiting) = (waiting, [])
        lastWrite = loop.now
        waitingSince = waitingSince ?? lastWrite
        states.write(
            stateKey, write, stateEpoch: window.stateEpoch, leaderEpoch: leaderEpoch.rawValue, checkpoint: encodedCheckpoint
        ) { [self] code in
            finishWrite(code)
        }
    }

    private func finishWrite(_ code: ErrorCode) {
        guard !isClosed else { return }
        precondition(window.isWriting, "a write ends once")
        let finished = inFlight
        inFlight = []
        let result = ShareResult(code.forMembers)
        if code.endsWindow {
            group.remove(self)
            for completion in finished { completion(result) }
            return group.serveParked()
        }
        if code == .none { waitingSince = nil }
        let wasConfirmed = isConfirmed
        let returned = window.finishWrite(isStored: code == .none, moment)
        for completion in finished { completion(result) }
        if code == .none {
            writeBackoff.reset()
            confirmedUntil = min(
                loop.now + SharePartitionLeader.confirmationTime, lastWrite + group.localGroups.confirmationAgeMax)
            if !wasConfirmed { group.serveParked() }
        } else {
            context.logger.warning(
                "share", "cannot store the state of a share partition; trying again",
                [("group", group.id), ("partition", "\(replica.id)"), ("code", "\(code)")], atMostEvery: .seconds(10))
            isWaitingToRetry = true
            _ = loop.schedule(at: loop.now + writeBackoff.next()) { [weak self] in
                self?.isWaitingToRetry = false
                self?.update()
            }
        }
        handle(returned)
        group.removeIfUnused(self)
    }

    // MARK: Time

    /// Sets the timer, unless it fires early enough.
    private func arm() {
        guard let deadline = window.nextDeadline else { return }
        if let timer {
            guard deadline < timer.deadline else { return }
            loop.cancel(timer.token)
        }
        let token = loop.schedule(at: deadline) { [weak self] in self?.expire() }
        timer = (token, deadline)
    }

    private func expire() {
        timer = nil
        guard case .active = state else { return }
        handle(handleDeadlines())
        group.removeIfUnused(self)
    }

    /// Ends the locks and delays that are over, and gives up the records that have expired.
    func handleDeadlines() -> SharePartition.Returned {
        guard let deadline = window.nextDeadline, deadline <= loop.now else { return SharePartition.Returned() }
        let returned = window.expire(moment)
        group.localGroups.counters.expired += returned.lostCount
        return returned
    }

    /// Wakes the fetches of the group when the log has more records than now.
    func watchGrowth() {
        guard growth == nil, !isClosed else { return }
        let owner = Confined(self, to: loop)
        let grown: @Sendable () -> Void = {
            owner.confinement.post { owner.value.handleGrowth() }
        }
        growth = replica.watch(above: replica.highWatermark, notify: grown)
        if growth == nil { grown() }
    }

    private func handleGrowth() {
        guard !isClosed else { return }
        growth = nil
        group.serveParked()
        guard isKept else { return }
        update()
        group.removeIfUnused(self)
    }

    // MARK: End

    func updateView(_ view: ClusterView) {
        guard replica.leaderEpoch == leaderEpoch, let topic = view.topic(key.topicId), topic.replicas[key.partition] === replica
        else {
            return group.remove(self)
        }
        window.settings = group.settings.window
        apply(topic)
        update()
        group.removeIfUnused(self)
    }

    private func apply(_ topic: TopicView) {
        if topic.configuration.queue.ttl != queue.ttl { window.forgetExpiries() }
        queue = topic.configuration.queue
        guard queue.groups(ofTopic: topic.name).contains(group.id) else {
            duties?.close()
            duties = nil
            return
        }
        duties = duties ?? QueueDuties(self)
        duties?.applySettings()
    }

    /// Whether the window has work when no member is there: records expire, or the group must do them.
    var isKept: Bool { duties != nil || queue.ttl != nil || replica.hasSeenTtl.load(ordering: .relaxed) }

    /// Whether the window can be removed, since members are gone and the stored state says all.
    func mayEnd() -> Bool {
        guard cursor == nil, isIdle, !(isKept && isReading) else { return false }
        if passVoids() { update() }
        return isIdle && !(isKept && isActive && replica.hasRecords)
    }

    /// Passes over what the log has behind the last record that is done, if it is nothing for members, such as the end of a transaction.
    /// No member would come for it, and the group would seem to have a record left. Returns whether there was something.
    private func passVoids() -> Bool {
        guard case .active = state, window.startOffset == window.endOffset, window.endOffset < readableEnd.rawValue,
            let batches = try? read(from: Offset(window.endOffset), readableEnd, recordsMax: 500, bytesMax: 64 << 10),
            let descriptions = try? describe(batches)
        else { return false }
        return window.passVoids(descriptions)
    }

    /// Whether the window has nothing that is not in the stored state.
    private var isIdle: Bool {
        guard case .active = state else { return true }
        let counts = window.counts
        return !window.isWriting && !window.needsWrite && counts.acquired + counts.delayed + counts.archiving == 0
    }

    func close() {
        guard !isClosed else { return }
        state = .closed
        cursor?.onChange()
        duties?.close()
        group.localGroups.kept.finishLoading(stateKey)
        if let timer { loop.cancel(timer.token) }
        timer = nil
        if let growth { replica.unwatch(growth) }
        growth = nil
        let open = inFlight + waiting
        (inFlight, waiting) = ([], [])
        for completion in open { completion(ShareResult(.notLeaderOrFollower)) }
    }
}

extension ErrorCode {
    /// Whether a window with this error of its state is outdated. A state that is gone makes the request invalid.
    fileprivate var endsWindow: Bool {
        [.fencedLeaderEpoch, .fencedStateEpoch, .unknownTopicOrPartition, .groupIdNotFound, .invalidRequest].contains(self)
    }

    /// The error that members get for their acknowledgements if the coordinator of the state has refused these.
    fileprivate var forMembers: ErrorCode {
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
            self.init(.invalidRequest, "The record at offset \(offset) was not delivered to any member.")
        case .notHeld(let offset):
            self.init(
                .invalidRecordState, "The member does not have the record at offset \(offset), or has acknowledged it already.")
        case .renewalIsOff:
            self.init(.invalidRecordState, "The group renews no locks: share.renew.acknowledge.enable is false.")
        }
    }
}
