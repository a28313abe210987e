// The append lane, and the wait of appends for the high watermark. An append has three steps: plan, write, publish. In
// the simulator other event loops run between them, as other threads do in production.

package import Basics
package import Environment
package import Log
package import Records
import Synchronization

/// A batch for one partition.
package struct AppendRequest: Sendable {
    /// Validated.
    package var batch: RecordBatch
    /// 0: no response; 1: a response after the write; -1: a response after all in-sync replicas have the records.
    package var acks: Int16
    package var origin: AppendOrigin
    /// `predict` has found room for the batch, and its delayed records are stored. A full queue or disk must not reject
    /// it any more.
    package var isAdmitted = false
    /// Called with `.done`, and with `.parked` before if the response must wait. On any thread.
    package var completion: @Sendable (AppendProgress) -> Void

    package init(
        _ batch: RecordBatch, acks: Int16, from origin: AppendOrigin = .producer(),
        completion: @escaping @Sendable (AppendProgress) -> Void
    ) {
        self.batch = batch
        self.acks = acks
        self.origin = origin
        self.completion = completion
    }
}

extension AppendRequest {
    /// Whether the response waits after the write: until `committed`, the high watermark, reaches `end`, or for a sync.
    /// A rejected request is not in the log, and does not wait. Static, since a copy of a request costs more than this.
    fileprivate static func waits(acks: Int16, for result: AppendResult, forSync: Bool, end: Offset, committed: Offset?)
        -> Bool
    {
        if result.isRejected { return false }
        return acks == -1 ? committed.map { $0 < end } ?? true : acks != 0 && forSync
    }
}

package enum AppendProgress: Sendable {
    /// The records are written. The response waits for the in-sync replicas, or for a sync.
    case parked
    case done(AppendResult)
}

/// The result of an append request.
package enum AppendResult: Sendable {
    /// The offset of the first record, and the log start offset.
    case appended(baseOffset: Offset, startOffset: Offset)
    /// The log has these batches already (KIP-98).
    case duplicate(baseOffset: Offset, timestamp: Timestamp, startOffset: Offset)
    case rejected(AppendError)

    var isRejected: Bool { if case .rejected = self { true } else { false } }
}

package enum AppendError: Hashable, Sendable {
    case notLeader
    case notEnoughReplicas
    /// The records are written, but fewer than `min.insync.replicas` replicas are in sync now.
    case notEnoughReplicasAfterAppend
    case outOfOrderSequence
    case fencedProducerEpoch
    /// A transaction marker with an old coordinator epoch.
    case fencedCoordinatorEpoch
    /// The producer has an open transaction, and the record does not belong to it.
    case transactionIsOpen
    /// The record would begin a transaction that its coordinator may not know of.
    case transactionIsUnknown
    /// As many records wait for a share group as the topic allows.
    case queueIsFull
    /// A record has the id of one in an open transaction, which may be committed or aborted.
    case idIsInTransaction
    /// The producer must first retry an earlier batch that has delayed records.
    case earlierBatchFailed
    case storage(StorageError)
}

extension Partition {
    /// Queues `request`. If the lane is free, `loop`, the calling one, writes all queued batches.
    package func append(_ request: AppendRequest, on loop: any EventLoop) {
        enum Next { case nothing, write, reject(AppendError) }
        // Read once, since it needs a lock.
        let directory = directory
        if let failure = directory.failure { return request.completion(.done(.rejected(.storage(failure)))) }
        let next = state.withLock { state -> Next in
            guard let hasEnoughInSync = state.leader?.hasEnoughInSync else { return .reject(.notLeader) }
            if request.acks == -1, !hasEnoughInSync { return .reject(.notEnoughReplicas) }
            // Last, since a rejected request needs no space.
            let priority = request.isAdmitted || request.batch.header.isControl ? .coordinator : spacePriority
            guard directory.reserveSpace(request.batch.header.byteCount, priority: priority) else {
                return .reject(.storage(.file(FileError(.noSpace, operation: "append", path: directory.path))))
            }
            // Where one waits, others often follow.
            if state.queue.isEmpty { state.queue.reserveCapacity(4) }
            state.queue.append(request)
            if state.isWriting { return .nothing }
            state.isWriting = true
            return .write
        }
        switch next {
        case .nothing: break
        case .write: loop.runNext { self.passLane(on: loop) }
        case .reject(let error): request.completion(.done(.rejected(error)))
        }
    }

    /// Begins the next use of the lane: another user, or all queued appends. Frees the lane if there is none.
    func passLane(on loop: any EventLoop, appendsFirst: Bool = false) {
        enum Next { case none, other(@Sendable () -> Void), append([AppendRequest], LeaderEpoch, isChecked: Bool) }
        let next = state.withLock { state -> Next in
            assert(state.isWriting, "only the user of the lane passes it on")
            if !state.laneWaiters.isEmpty, !appendsFirst || state.queue.isEmpty || state.leader == nil {
                return .other(state.laneWaiters.removeFirst())
            }
            guard !state.queue.isEmpty, let epoch = state.leader?.epoch else {
                state.isWriting = false
                return .none
            }
            let requests = state.queue
            state.queue = []
            return .append(requests, epoch, isChecked: state.limitsAppends || state.filtersIds)
        }
        switch next {
        case .none: break
        case .other(let body): body()
        case .append(let requests, let epoch, let isChecked):
            if isChecked {
                check(requests, epoch: epoch, on: loop)
            } else {
                append(requests, epoch: epoch, hasCapacity: nil, on: loop)
            }
        }
    }

    @inline(never)
    private func check(_ requests: [AppendRequest], epoch: LeaderEpoch, on loop: any EventLoop) {
        guard let rules = ids.withLock({ $0.rules }) else {
            return appendWithinLimits(requests, epoch: epoch, on: loop)
        }
        appendDeduplicated(requests, epoch: epoch, rules: rules, on: loop)
    }

    func appendWithinLimits(_ requests: [AppendRequest], epoch: LeaderEpoch, on loop: any EventLoop) {
        guard state.withLock({ $0.limitsAppends }) else {
            return append(requests, epoch: epoch, hasCapacity: nil, on: loop)
        }
        let gate = BacklogGate(self, epoch: epoch, at: loop.now)
        append(
            requests, epoch: epoch,
            hasCapacity: { requests[$0].isAdmitted || gate.hasCapacity(for: requests[$0].batch.header) }, on: loop)
    }

    private func append(
        _ requests: [AppendRequest], epoch: LeaderEpoch, hasCapacity: ((Int) -> Bool)?, on loop: any EventLoop
    ) {
        var plan = log.plan(requests.count, epoch: epoch, at: loop.now, hasCapacity: hasCapacity) {
            (requests[$0].batch, requests[$0].origin)
        }
        guard loop.interleavesSteps else {
            if write(&plan, for: requests, on: loop) { publish(plan, for: requests, on: loop) }
            return
        }
        let planned = plan
        loop.runNext {
            var plan = planned
            guard self.write(&plan, for: requests, on: loop) else { return }
            let written = plan
            loop.runNext { self.publish(written, for: requests, on: loop) }
        }
    }

    /// Returns whether the batches are written. If not, the requests have their results.
    private func write(
        _ plan: inout PartitionLog.AppendPlan, for requests: [AppendRequest], on loop: any EventLoop
    ) -> Bool {
        do {
            try log.write(&plan)
            return true
        } catch {
            log.rollBack(plan)
            directory.returnSpace(requests.byteCount)
            for request in requests { request.completion(.done(.rejected(.storage(error)))) }
            loop.post { self.passLane(on: loop) }
            return false
        }
    }

    @inline(never)
    private func noteTtlHeader(in plan: PartitionLog.AppendPlan) {
        ttlEnd.store(plan.endOffset.rawValue, ordering: .releasing)
    }

    private func publish(_ plan: PartitionLog.AppendPlan, for requests: [AppendRequest], on loop: any EventLoop) {
        for index in 0..<requests.count where requests[index].batch.hasTtl { noteTtlHeader(in: plan) }
        log.publish(plan)
        if plan.leavesOut { directory.returnSpace(requests.byteCount - plan.byteCount) }
        traffic.received(plan.byteCount, records: Int(plan.endOffset - plan.firstOffset), appends: requests.count)
        if plan.rolls { onRoll(log) }
        let end = plan.endOffset
        let start = log.startOffset
        // Made when they are needed, since most requests need theirs once.
        func result(_ index: Int) -> AppendResult {
            let outcome = plan.outcome(index)
            if case .outOfOrder = outcome.verdict {
                return outOfOrderResult(for: requests[index].batch.header, at: loop.now)
            }
            return AppendResult(outcome.verdict, at: outcome.baseOffset, start: start)
        }
        func waits(_ index: Int, _ waitsForSync: Bool, _ committed: Offset?) -> Bool {
            AppendRequest.waits(
                acks: requests[index].acks, for: result(index), forSync: waitsForSync, end: end, committed: committed)
        }
        let unsynced = end - log.recoveryPoint
        let (committed, waitsForSync, more, followers) = state.withLock { state -> (Offset?, Bool, Bool, [Watcher]) in
            let waitsForSync = unsynced >= state.syncPolicy.maxRecords
            let more = state.hasMore
            if !more { state.isWriting = false }
            // A comparison with nil would copy the leader.
            let committed = waitsForSync ? state.leader?.highWatermark : state.leader?.raiseLocalEnd(to: end)
            guard committed != nil else { return (nil, waitsForSync, more, []) }
            for index in requests.indices where waits(index, waitsForSync, committed) {
                state.park(requests[index], result: result(index), end: end)
            }
            return (committed, waitsForSync, more, state.takeReplicaWatchers { _ in true })
        }
        for watcher in followers { watcher.notify() }
        // Before the responses, so that a client that gets one can read the records.
        if let committed { raiseHighWatermark(to: committed) }
        for index in requests.indices {
            if !waits(index, waitsForSync, committed) {
                requests[index].completion(.done(result(index)))
            } else {
                requests[index].completion(committed == nil ? .done(.rejected(.notLeader)) : .parked)
            }
        }
        if let committed, committed < end { rejectTooFewInSync() }
        if waitsForSync { onSyncDue(self) } else { syncLater(on: loop) }
        if more { loop.post { self.passLane(on: loop) } }
    }

    // MARK: Requests that wait

    struct Unacknowledged: Sendable {
        var committedAt: Offset
        var result: AppendResult
        var completion: @Sendable (AppendProgress) -> Void
    }

    /// Raises the high watermark, completes the requests that wait for it, and notifies watchers.
    func raiseHighWatermark(to offset: Offset) {
        let (before, _) = committedEnd.max(offset.rawValue, ordering: .acquiringAndReleasing)
        guard offset.rawValue > before else { return }
        // The log may have been truncated since the caller computed `offset`. `altered` lowers the high watermark after
        // a truncation.
        let end = log.endOffset
        if offset > end { committedEnd.min(end.rawValue, ordering: .acquiringAndReleasing) }
        log.dropCommittedTransactions(below: offset)
        let (released, watchers) = state.withLock { state -> ([Unacknowledged], [Watcher]) in
            var watchers = state.watchers
            if !watchers.isEmpty { state.watchers = [] }
            if !state.replicaWatchers.isEmpty {
                watchers += state.takeReplicaWatchers { $0.highWatermark.map { $0 < offset } ?? false }
            }
            return (state.takeCommitted(below: offset), watchers)
        }
        for waiting in released { waiting.completion(.done(waiting.result)) }
        for watcher in watchers { watcher.notify() }
    }
}

extension Partition.State {
    /// Parks an appended request until its records are committed, or synced.
    fileprivate mutating func park(_ request: AppendRequest, result: AppendResult, end: Offset) {
        if request.acks == -1 {
            assert(unacknowledged.last?.committedAt ?? end <= end, "requests wait in the order of their offsets")
            unacknowledged.append(
                Partition.Unacknowledged(committedAt: end, result: result, completion: request.completion))
        } else {
            unsynced.append(Partition.Unsynced(end: end, result: result, completion: request.completion))
        }
    }

    /// Removes the requests whose records are all below `offset`, the high watermark, and returns them.
    mutating func takeCommitted(below offset: Offset) -> [Partition.Unacknowledged] {
        let count = unacknowledged.prefix { $0.committedAt <= offset }.count
        guard count > 0 else { return [] }
        defer { unacknowledged.removeFirst(count) }
        return Array(unacknowledged.prefix(count))
    }
}

extension [AppendRequest] {
    /// The free space that the requests have reserved.
    var byteCount: Int { reduce(0) { $0 + $1.batch.header.byteCount } }
}

extension AppendResult {
    /// The result of a request whose batch had `verdict`, in a log that begins at `start`.
    init(_ verdict: ProducerStates.Verdict, at baseOffset: Offset, start: Offset) {
        self =
            switch verdict {
            case .append: .appended(baseOffset: baseOffset, startOffset: start)
            case .duplicate(let batch):
                .duplicate(baseOffset: batch.baseOffset, timestamp: batch.timestamp, startOffset: start)
            case .outOfOrder: .rejected(.outOfOrderSequence)
            case .fencedEpoch: .rejected(.fencedProducerEpoch)
            case .fencedCoordinator: .rejected(.fencedCoordinatorEpoch)
            case .transactionIsOpen: .rejected(.transactionIsOpen)
            case .transactionIsUnknown: .rejected(.transactionIsUnknown)
            case .noRoom: .rejected(.queueIsFull)
            }
    }
}
