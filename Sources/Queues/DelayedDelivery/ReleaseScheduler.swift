// Moves due records from a delay log (an internal partition of delayed records) to their targets, which are partitions
// or AMQP exchanges. It groups them into releases (batches for one target) and retries each until it is stored or the
// target is deleted. A target has one release at a time, taken from its window, the in-memory index of its earliest-due
// records.
//
// Rules: no record is released before it is due. No release is sent before the delay log has committed it.
//
// Owner: the delay log's event loop. It is replaced whenever the log's state is dropped.

import Basics
import Configuration
import DataPath
import Environment
import KafkaConnection
import Log
import MetadataService
import Partitions
import Records
import ReplicaManagement

final class ReleaseScheduler {
    /// Limits per release. A larger record gets a release of its own.
    private static let maxCount = 10_000
    /// Lower, because the event loop decodes these messages, and encodes them again for each queue.
    private static let maxExchangeCount = 1000
    private static let maxBytes = 1 << 20
    /// Releases per log write.
    private static let maxReleasesPerWrite = 64
    private static let maxInFlightBytes = 16 << 20
    private static let maxQueuesPerRecord = 4096
    /// Clocks that differ by more than this many milliseconds are considered to disagree.
    private static let maxSkewMs: Int64 = 60_000

    /// The owner. Pending closures hold their own strong references to it.
    private unowned let log: DelayLogLeader
    /// Targets whose committed release is waiting for in-flight capacity.
    private var ready: Deque<(target: DelayTarget, backoff: Backoff)> = []
    private var inFlightBytes = 0
    /// Targets whose completed release has not been recorded in the log yet.
    private var completedTargets: Set<DelayTarget> = []
    private var oldestCompletionTime = Instant.distantFuture
    private var isFetchingProducerId = false
    /// Targets that use the wall clock because all their producers agreed with it. Other targets use the guarded clock
    /// (`LoopDelays.time`), which ignores wall-clock jumps.
    private(set) var wallClockTargets: Set<DelayTarget> = []
    /// Targets that get no new release because of a `JobSearch`.
    var pausedTargets: Set<DelayTarget> = []

    init(_ log: DelayLogLeader) { self.log = log }

    private var context: LoopContext { log.context }

    /// How overdue the earliest undelivered record is.
    var lateness: Duration {
        let first = log.state.targets.values.compactMap { $0.release?.firstDue ?? $0.window.first?.key.due }.min()
        return .milliseconds(first.map { max(0, log.delays.time.milliseconds - $0) } ?? 0)
    }

    /// Chooses the target's clock, so that after long downtime or machine sleep new records need not wait for the
    /// guarded clock to catch up.
    func chooseClock(for delayedBatch: DelayedBatch) {
        let wall = context.node.wallClock.milliseconds
        guard abs(wall - max(0, delayedBatch.sentAt.milliseconds)) <= ReleaseScheduler.maxSkewMs else {
            _ = wallClockTargets.remove(delayedBatch.target)
            return
        }
        let isGuardedClockBehind = wall - log.delays.time.milliseconds > ReleaseScheduler.maxSkewMs
        if isGuardedClockBehind, log.state.targets[delayedBatch.target]?.pendingCount ?? 0 == 0 {
            wallClockTargets.insert(delayedBatch.target)
        }
    }

    // MARK: Planning releases

    /// Returns the control records for the next write and the targets they release. `hasWrite` is true if a write
    /// happens anyway.
    func planReleases(hasWrite: Bool) -> (records: [DelayControlRecord], released: [DelayTarget]) {
        let guarded = log.delays.time
        let wall = context.node.wallClock
        if wall.milliseconds - guarded.milliseconds <= ReleaseScheduler.maxSkewMs { wallClockTargets = [] }
        var due = [(first: DueKey, target: DelayTarget, now: Timestamp)]()
        var wait = Int64.max
        for (id, target) in log.state.targets where target.release == nil && !pausedTargets.contains(id) {
            guard let first = target.window.first?.key else { continue }
            let now = wallClockTargets.contains(id) ? wall : guarded
            if first.due <= now.milliseconds {
                due.append((first, id, now))
            } else {
                wait = min(wait, first.due - now.milliseconds)
            }
        }
        // Cap the delay, because the wall clock may jump.
        if wait < .max { log.wake(after: .milliseconds(min(wait, 5000))) }
        // A recurring job would otherwise keep writing its successors into the reserve.
        if !due.isEmpty, !log.replica.directory.hasSpace(for: 0) {
            due = []
            log.wake(after: .milliseconds(200))
        }
        var controlRecords: [DelayControlRecord] = []
        for (_, id, now) in due.sorted(by: { $0.first < $1.first }).prefix(ReleaseScheduler.maxReleasesPerWrite) {
            if log.state.targets[id]?.producerId == -1 { fetchProducerId(for: id) }
            let (maxCount, maxBytes) = limits(of: id)
            guard let release = log.state.nextRelease(of: id, now: now, maxCount: maxCount, maxBytes: maxBytes) else {
                continue
            }
            controlRecords.append(DelayControlRecord(id, content: .release(release)))
            completedTargets.remove(id)
        }
        return (
            completionRecords(hasWrite: hasWrite || !controlRecords.isEmpty) + controlRecords,
            controlRecords.map(\.target)
        )
    }

    /// A release is stored atomically, so a queue that rejects on overflow gets at most a tenth of its limit at once.
    /// An eighth of the byte limit is left as headroom.
    private func limits(of target: DelayTarget) -> (count: Int, bytes: Int) {
        let topic = context.view.topic(target.id)?.configuration
        let queue = topic.flatMap { $0.queue.rejectsOnOverflow ? $0.queue : nil }
        let bytes = min(ReleaseScheduler.maxBytes, topic?.maxMessageBytes ?? .max, (queue?.maxBytes ?? .max) / 10)
        let count = target.isExchange ? ReleaseScheduler.maxExchangeCount : ReleaseScheduler.maxCount
        return (max(1, min(count, (queue?.maxRecords ?? .max) / 10)), bytes * 7 / 8)
    }

    /// The control records for completed releases. They wait up to a second to share another write.
    private func completionRecords(hasWrite: Bool) -> [DelayControlRecord] {
        guard !completedTargets.isEmpty else { return [] }
        guard hasWrite || context.loop.now - oldestCompletionTime >= .seconds(1) else {
            log.wake(after: oldestCompletionTime + .seconds(1) - context.loop.now)
            return []
        }
        return exchange(&completedTargets, with: []).sorted().map { DelayControlRecord($0, content: .releaseCompleted) }
    }

    /// The callback may run synchronously.
    private func fetchProducerId(for target: DelayTarget) {
        guard !exchange(&isFetchingProducerId, with: true) else { return }
        log.delays.producerIds.next { [self, log, generation = log.generation] id in
            guard generation == log.generation else { return }
            isFetchingProducerId = false
            guard let id else { return log.wake(after: .milliseconds(200)) }
            log.state.setProducerId(id, of: target)
            log.wake()
        }
    }

    // MARK: Sending

    /// Sends these targets' releases, which the delay log must have committed.
    func send(_ targets: [DelayTarget]) {
        ready.append(contentsOf: targets.map { ($0, Backoff(from: .milliseconds(20), to: .milliseconds(500))) })
        sendReady()
    }

    private func sendReady() {
        while inFlightBytes < ReleaseScheduler.maxInFlightBytes, let (id, backoff) = ready.popFirst() {
            guard let target = log.state.targets[id], let release = target.release else { continue }
            let byteCount = release.byteCount
            let metadataOffset = target.metadataOffset
            inFlightBytes += byteCount
            let finish = { [self, log, generation = log.generation] (reply: DelayReply, newlyServed: Set<Uuid>) in
                guard generation == log.generation else { return }
                inFlightBytes -= byteCount
                if reply == .done {
                    completeRelease(id, count: Int(release.count))
                } else {
                    // The next attempt may rely on these records, so they must be committed first.
                    record(newlyServed.sorted(), asServedBy: release, of: id) { [self] in
                        if generation == log.generation { retry(id, backoff: backoff, reply: reply) }
                    }
                }
                sendReady()
            }
            let memory = ReleaseMemory(byteCount: byteCount, recordCount: Int(release.count))
            log.reserveMemory(memory.peakBytes(isForExchange: id.isExchange)) { [self, context] grant in
                guard let grant else { return }
                deliver(release, to: id, metadataOffset: metadataOffset) { reply, newlyServed in
                    context.memoryGrants.release(grant)
                    finish(reply, newlyServed)
                }
            }
        }
    }

    /// `completion` also receives the served queues that the log has not recorded yet.
    private func deliver(
        _ release: Release, to id: DelayTarget, metadataOffset: Offset,
        completion: @escaping (DelayReply, Set<Uuid>) -> Void
    ) {
        let time = max(context.node.wallClock, Timestamp(milliseconds: release.last.due))
        log.runScan(ReleaseBatchReader(release, at: time)) { [log] reader in
            guard let reader else { return completion(.retry, []) }
            guard let batch = reader.batch else { return completion(.done, []) }
            guard id.isExchange else {
                return log.delays.release(batch, to: id, metadataOffset: metadataOffset) { completion($0, []) }
            }
            let recorded = log.state.targets[id]?.servedQueues ?? []
            let request = ExchangeRelease(
                batch: batch, exchangeId: id.id, source: "\(log.replica.id)", metadataOffset: metadataOffset,
                servedQueues: recorded)
            log.delays.router(request) { completion($0, $1.subtracting(recorded)) }
        }
    }

    /// Calls back when the writes have ended. After a failure, the next attempt reports the queues again.
    private func record(
        _ queues: [Uuid], asServedBy release: Release, of target: DelayTarget, completion: @escaping () -> Void
    ) {
        guard !queues.isEmpty else { return completion() }
        let starts = Array(stride(from: 0, to: queues.count, by: ReleaseScheduler.maxQueuesPerRecord))
        gather(starts) { [log] start, done in
            let part = Array(queues[start...].prefix(ReleaseScheduler.maxQueuesPerRecord))
            let record = DelayControlRecord(
                target, content: .queuesServed(producerId: release.producerId, sequence: release.sequence, queues: part)
            )
            log.cancellations.append(({ [record] }, done))
            log.wake()
        } completion: { (_: [Bool]) in
            completion()
        }
    }

    private func completeRelease(_ target: DelayTarget, count: Int) {
        log.state.finishRelease(of: target)
        if completedTargets.isEmpty { oldestCompletionTime = context.loop.now }
        completedTargets.insert(target)
        log.delays.releasedCount += count
        log.wake()
    }

    private func retry(_ target: DelayTarget, backoff: Backoff, reply: DelayReply) {
        var backoff = backoff
        let delay = backoff.next()
        if backoff.failures > 20 {
            let name = context.view.topic(target.id).map { "\($0.name)-\(target.partition)" } ?? "an AMQP exchange"
            let reason =
                reply == .refused
                ? "the target queue is full" : "the target has no leader, too few in-sync replicas, or a full disk"
            context.logger.warning(
                "log", message: "cannot deliver delayed records that are due; retrying",
                fields: [("target", name), ("reason", reason)], atMostEvery: .seconds(30))
        }
        log.after(delay) { [self, backoff] in
            ready.append((target, backoff))
            sendReady()
        }
    }
}
