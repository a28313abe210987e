// Dead-lettering on the queue leader. A message stays acquired (in the queue, but not deliverable) until its dead
// letter is stored, so that a new leader finds it again after a failover.
//
// Failed publishes are retried indefinitely, only to the destinations that still need them. A dead letter that is
// unroutable or rejected by a full queue is dropped, unless the queue uses at-least-once dead-lettering.

import Basics
import Environment
import Log

/// An acquired message that is being dead-lettered.
package struct PendingDeadLetter {
    package let id: Int64
    package let reason: DeadLetter.Reason
    /// The destinations that need no retry. Nil before the first attempt.
    var completedTargets: Set<Uuid>?
    var memoryBytes = 0
}

extension WorkQueue {
    /// The limit on one queue's dead-letter bytes in flight.
    private static let maxDeadLetterBytes = 1 << 20
    /// The backoff before failed dead letters are retried. It grows with their number.
    private static let retryDelay = (least: Duration.seconds(1), forEach: Duration.milliseconds(2))

    struct DeadLetterState {
        var waiting: Deque<PendingDeadLetter> = []
        var inFlightCount = 0
        var inFlightBytes = 0
        /// These wait for `retryTime`.
        var failed: [PendingDeadLetter] = []
        var retryTime = Instant(nanoseconds: .min)
        var failingSince: Instant?
        /// When the dead letters in flight last made progress. They wait for a full disk without an outcome.
        var lastProgress = Instant.distantFuture

        var stalledSince: Instant? { failingSince ?? (inFlightCount > 0 ? lastProgress : nil) }
        var count: Int { waiting.count + inFlightCount + failed.count }
    }

    /// Discards acquired messages, dead-lettering them first if the queue has a dead-letter exchange.
    func discard(_ ids: [Int64], reason: DeadLetter.Reason) {
        guard !ids.isEmpty else { return }
        activeTraffic.finished.add(ids.count, at: now)
        guard settings.deadLetterExchange == nil else {
            return deadLetters.waiting.append(contentsOf: ids.map { PendingDeadLetter(id: $0, reason: reason) })
        }
        store.finish(IdList(ids), reason: reason)
        scheduleFlush()
    }

    func publishDeadLetters() {
        guard settings.deadLetterExchange != nil || deadLetters.count > 0 else { return }
        while hasDeadLetterCapacity, let (ids, reason) = store.acquireDiscarded(max: WorkQueue.messagesPerIteration) {
            discard(ids, reason: reason)
        }
        if !deadLetters.failed.isEmpty, hasPassed(deadLetters.retryTime) {
            let due = exchange(&deadLetters.failed, with: [])
            deadLetters.waiting.append(contentsOf: due)
            deadLetters.retryTime = now + WorkQueue.retryDelay.least + WorkQueue.retryDelay.forEach * due.count
        }
        for _ in 0..<WorkQueue.messagesPerIteration {
            guard deadLetters.inFlightBytes < WorkQueue.maxDeadLetterBytes, var pending = deadLetters.waiting.first
            else {
                return
            }
            guard store.admitsDeadLetter(isRetry: pending.completedTargets != nil) else {
                return wake(at: now + DeadLetterTurn.pollInterval)
            }
            // Do not read a message that would have to wait.
            guard memory.allows(1, for: .deadLetters) else {
                reachedLimit = .deadLetterMemory
                return
            }
            switch store.acquiredMessage(pending.id) {
            case .pending: return
            case .none: finishDeadLetter(pending.id)
            case .found(let entry):
                pending.memoryBytes = entry.message.memoryBytes
                guard reserveDeadLetterMemory(pending.memoryBytes) else { return }
                if deadLetters.inFlightCount == 0 { deadLetters.lastProgress = now }
                deadLetters.inFlightCount += 1
                deadLetters.inFlightBytes += pending.memoryBytes
                emit(.deadLetter(entry.message, pending))
            }
            deadLetters.waiting.removeFirst()
        }
        wake(at: now)
    }

    private func reserveDeadLetterMemory(_ bytes: Int) -> Bool {
        if memory.tryReserve(bytes, for: .deadLetters) { return true }
        reachedLimit = .deadLetterMemory
        return false
    }

    func finish(_ pending: PendingDeadLetter, outcome: PublishOutcome) {
        deadLetters.lastProgress = now
        deadLetters.inFlightCount -= 1
        deadLetters.inFlightBytes -= pending.memoryBytes
        guard settings.retriesDeadLetter(after: outcome) else { return finishDeadLetter(pending.id) }
        // Retries may continue indefinitely, so the rejecting channel must not wait for them.
        if outcome == .rejected { clearPendingRejection(of: pending.id) }
        if deadLetters.failed.isEmpty {
            deadLetters.retryTime = max(deadLetters.retryTime, now + WorkQueue.retryDelay.least)
        }
        deadLetters.failingSince = deadLetters.failingSince ?? now
        deadLetters.failed.append(pending)
    }

    private func finishDeadLetter(_ id: Int64) {
        if deadLetters.failed.isEmpty { deadLetters.failingSince = nil }
        store.finish(IdList([id]), reason: nil)
        clearPendingRejection(of: id)
        scheduleFlush()
    }

    /// Lets the next flush confirm the client's reject to its broker. That confirmation was waiting for the dead
    /// letter.
    private func clearPendingRejection(of id: Int64) {
        for broker in attachedBrokers.all where broker.rejections[id] != nil {
            broker.rejections[id] = nil
            scheduleFlush()
        }
    }
}
