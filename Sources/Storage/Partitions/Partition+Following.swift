// The follower's side of replication. A follower appends its leader's batches unchanged, truncates records that the
// leader does not have, and restarts its log if the leader has deleted the next records. Each of these needs the append
// lane, and is dropped if the leader epoch has changed since the fetch.

package import Basics
package import Environment
package import Log
package import Records
import Synchronization

/// The content of a leader's fetch response.
package struct ReplicatedBatches: Sendable {
    package var batches: [RecordBatch]
    package var epoch: LeaderEpoch
    /// The high watermark and log start offset of the leader.
    package var highWatermark: Offset
    package var startOffset: Offset

    package init(batches: [RecordBatch], epoch: LeaderEpoch, highWatermark: Offset, startOffset: Offset) {
        self.batches = batches
        self.epoch = epoch
        self.highWatermark = highWatermark
        self.startOffset = startOffset
    }
}

/// The result of a follower's append or truncation.
package enum FollowerResult: Sendable {
    /// The new log end offset. The log is synced up to there if the topic requires it.
    case done(end: Offset)
    /// The replica does not follow in that epoch any more.
    case outdated
    /// The batches do not continue this log.
    case misplaced
    /// With `needsTruncationRetry` the log cannot be used until a restart of the node.
    case failed(StorageError)
    /// The truncation is incomplete. It is repeated, and another result follows.
    case retrying(StorageError)
}

extension Partition {
    /// Returns the position of the next fetch; nil if the replica does not follow in `epoch`, or not yet. The leader
    /// counts all records below it. If the topic requires synced records, older unsynced ones are synced first.
    package func position(in epoch: LeaderEpoch) -> FollowerPosition? {
        let policy = state.withLock { $0.follower?.epoch == epoch ? $0.syncPolicy : nil }
        guard let policy else { return nil }
        let end = log.endOffset
        let epochs = log.epochs
        guard countedEnd(policy) >= end else {
            onSyncDue(self)
            return nil
        }
        return FollowerPosition(
            leaderEpoch: epoch, offset: end, lastEpoch: epochs.epoch(at: end + -1) ?? .none,
            startOffset: log.startOffset, highWatermark: highWatermark)
    }

    /// Appends the batches of a fetch response. `completion` runs inside `loop`, the calling one.
    package func replicate(
        _ response: ReplicatedBatches, on loop: any EventLoop, completion: @escaping @Sendable (FollowerResult) -> Void
    ) {
        guard !response.batches.isEmpty else {
            let isCurrent = state.withLock { $0.follower?.epoch == response.epoch }
            if isCurrent { learn(response) }
            return completion(isCurrent ? .done(end: log.endOffset) : .outdated)
        }
        acquireLane { _ in
            if loop.isInside { return self.write(response, on: loop, completion: completion) }
            loop.post { self.write(response, on: loop, completion: completion) }
        }
    }

    private func write(
        _ response: ReplicatedBatches, on loop: any EventLoop, completion: @escaping @Sendable (FollowerResult) -> Void
    ) {
        func end(_ result: FollowerResult) {
            releaseLane(on: loop)
            completion(result)
        }
        guard state.withLock({ $0.follower?.epoch == response.epoch }) else { return end(.outdated) }
        if let failure = directory.failure { return end(.failed(failure)) }
        guard continuesLog(response) else { return end(.misplaced) }
        let priority =
            spacePriority == .producer && response.batches.allSatisfy(\.header.isControl) ? .coordinator : spacePriority
        let byteCount = response.batches.reduce(0) { $0 + $1.header.byteCount }
        guard byteCount == 0 || directory.reserveSpace(byteCount, priority: priority) else {
            // The leader's log start offset is how this replica gets space back.
            learn(response)
            return end(.failed(.file(FileError(.noSpace, operation: "append", path: directory.path))))
        }
        var plan = log.planReplicated(response.batches, at: loop.now)
        do {
            try log.write(&plan)
        } catch {
            log.rollBack(plan)
            return end(.failed(error))
        }
        guard loop.interleavesSteps else { return publish(plan, response: response, on: loop, completion: completion) }
        let written = plan
        loop.runNext { self.publish(written, response: response, on: loop, completion: completion) }
    }

    /// Whether offsets and leader epochs of the batches do not fall, and no epoch is above the leader's.
    private func continuesLog(_ response: ReplicatedBatches) -> Bool {
        var end = log.endOffset
        var epoch = log.epochs.latest ?? .none
        for batch in response.batches {
            guard batch.header.baseOffset >= end, batch.header.leaderEpoch >= epoch,
                batch.header.leaderEpoch <= response.epoch
            else { return false }
            end = batch.header.nextOffset
            epoch = batch.header.leaderEpoch
        }
        return true
    }

    private func publish(
        _ plan: PartitionLog.AppendPlan, response: ReplicatedBatches, on loop: any EventLoop,
        completion: @escaping @Sendable (FollowerResult) -> Void
    ) {
        log.publish(plan)
        if plan.rolls { onRoll(log) }
        releaseLane(on: loop)
        let end = plan.endOffset
        enum Next { case outdated, done, sync }
        let unsynced = end - log.recoveryPoint
        let waiting = Unsynced(end: end, result: .appended(baseOffset: plan.firstOffset, startOffset: log.startOffset))
        {
            progress in loop.post { completion(FollowerResult(progress, end: end)) }
        }
        // With one lock: a change of role completes all parked requests, and would miss one that is added later.
        let next = state.withLock { state -> Next in
            guard state.follower?.epoch == response.epoch else { return .outdated }
            guard unsynced >= state.syncPolicy.maxRecords else { return .done }
            // The leader counts these records after the next fetch, so they must be synced before it.
            state.unsynced.append(waiting)
            return .sync
        }
        if next == .outdated { return completion(.outdated) }
        learn(response)
        if next == .sync { return onSyncDue(self) }
        syncLater(on: loop)
        completion(.done(end: end))
    }

    /// Adopts the leader's high watermark and log start offset, as far as this log has the records.
    private func learn(_ response: ReplicatedBatches) {
        raiseHighWatermark(to: min(response.highWatermark, log.endOffset))
        if response.startOffset > log.startOffset { log.advanceStart(to: min(response.startOffset, highWatermark)) }
    }

    // MARK: Truncation

    /// Truncates the log where it diverges from the leader's, on `pool`. `checkpoint` is called after that, before
    /// anything is appended. `completion` runs inside `loop`, and once for each attempt if the truncation must be
    /// repeated.
    package func truncate(
        to target: @escaping @Sendable (PartitionLog) -> Offset, in epoch: LeaderEpoch, pool: any Pool,
        on loop: any EventLoop,
        checkpoint: @escaping @Sendable () throws(StorageError) -> Void,
        completion: @escaping @Sendable (FollowerResult) -> Void
    ) {
        let alteration = Alteration(epoch: epoch, checkpoint: checkpoint, completion: completion) {
            log throws(StorageError) in
            let end = target(log)
            // `truncate` cannot go below the first segment.
            if end < log.view.segments[0].base {
                try log.truncateReplicaFully(startingAt: end)
            } else {
                _ = try log.truncate(to: end)
            }
            // The leader may not know epochs without records.
            log.forgetEmptyEpochs()
        }
        acquireLane { _ in self.alter(alteration, pool: pool, loop: loop) }
    }

    /// Restarts the log at `offset`, the leader's log start offset.
    package func truncateFully(
        startingAt offset: Offset, in epoch: LeaderEpoch, pool: any Pool, on loop: any EventLoop,
        checkpoint: @escaping @Sendable () throws(StorageError) -> Void,
        completion: @escaping @Sendable (FollowerResult) -> Void
    ) {
        let alteration = Alteration(epoch: epoch, checkpoint: checkpoint, completion: completion) {
            log throws(StorageError) in
            try log.truncateReplicaFully(startingAt: offset)
        }
        acquireLane { _ in self.alter(alteration, pool: pool, loop: loop) }
    }

    /// Restarts the log behind the records that the leader has only in the bucket.
    package func restart(
        at beginning: LogBeginning, in epoch: LeaderEpoch, pool: any Pool, on loop: any EventLoop,
        checkpoint: @escaping @Sendable () throws(StorageError) -> Void,
        completion: @escaping @Sendable (FollowerResult) -> Void
    ) {
        let alteration = Alteration(epoch: epoch, checkpoint: checkpoint, completion: completion) {
            log throws(StorageError) in
            try log.restart(at: beginning)
        }
        acquireLane { _ in self.alter(alteration, pool: pool, loop: loop) }
    }

    /// A truncation or restart of the log, which needs the lane until it is complete.
    private struct Alteration: Sendable {
        var epoch: LeaderEpoch
        var checkpoint: @Sendable () throws(StorageError) -> Void
        var completion: @Sendable (FollowerResult) -> Void
        var body: @Sendable (PartitionLog) throws(StorageError) -> Void
    }

    /// What follows an attempt. The lane is released also if the log stays truncated in part: such a log rejects every
    /// write.
    private enum Next { case release, `repeat` }

    /// Delay before an incomplete truncation is repeated.
    private static let alterationRetryDelay: Duration = .seconds(1)

    /// Runs `alteration`, and repeats it until it is complete. Until then the lane stays taken, whatever the role is:
    /// the log is truncated in part, or the checkpoints have offsets from before.
    private func alter(_ alteration: Alteration, isRepeated: Bool = false, pool: any Pool, loop: any EventLoop) {
        pool.run {
            let (result, next) = self.altered(alteration, isRepeated: isRepeated)
            if next == .release { self.releaseLane(on: loop) }
            loop.post {
                alteration.completion(result)
                guard next == .repeat else { return }
                _ = loop.schedule(at: loop.now + Partition.alterationRetryDelay) {
                    self.alter(alteration, isRepeated: true, pool: pool, loop: loop)
                }
            }
        }
    }

    private func altered(_ alteration: Alteration, isRepeated: Bool) -> (result: FollowerResult, next: Next) {
        guard isRepeated || state.withLock({ $0.follower?.epoch == alteration.epoch }) else {
            return (.outdated, .release)
        }
        // A leader is elected only after the lane is free. So the high watermark never falls on a leader.
        precondition(state.withLock { $0.leader == nil }, "only the log of a follower is truncated")
        var isAltered = false
        do throws(StorageError) {
            try alteration.body(log)
            isAltered = true
            // Committed records are truncated only after an unclean election.
            committedEnd.min(log.endOffset.rawValue, ordering: .acquiringAndReleasing)
            // The leader has deleted or uploaded the records before the first one here, so they were committed.
            raiseHighWatermark(to: log.localStartOffset)
            try alteration.checkpoint()
            return (.done(end: log.endOffset), .release)
        } catch .file(let error) where !directory.isOffline && (isAltered || log.needsTruncationRetry) {
            return (.retrying(.file(error)), .repeat)
        } catch {
            return (.failed(error), .release)
        }
    }
}

extension FollowerResult {
    /// The result after the sync of appended records.
    fileprivate init(_ progress: AppendProgress, end: Offset) {
        switch progress {
        case .done(.rejected(.storage(let error))): self = .failed(error)
        case .done(.rejected): self = .outdated
        case .parked, .done: self = .done(end: end)
        }
    }
}
