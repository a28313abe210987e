// Dead-lettering on the queue leader. A message stays acquired (in the queue, but not deliverable) until its dead
// letter is stored, so that a new leader finds it again after a failover.
//
// Failed publishes are retried indefinitely, only to the destinations that still need them. A dead letter that is
// unroutable or rejected by a full queue is dropped, unless the queue uses at-least-once dead-lettering.

import Basics
import Environment
import MetadataService

/// An acquired message that is waiting to be dead-lettered.
struct PendingDeadLetter {
    let id: Int64
    let reason: DeadLetter.Reason
    /// The destinations that need no retry. Nil before the first attempt.
    var completedTargets: Set<Uuid>?
}

extension WorkQueue {
    /// The limit on dead-letter bytes in flight.
    static let maxDeadLetterBytes = 1 << 20
    /// The backoff before failed dead letters are retried. It grows with their number.
    private static let retryDelay = (least: Duration.seconds(1), forEach: Duration.milliseconds(2))

    var pendingDeadLetterCount: Int { pendingDeadLetters.count + failedDeadLetters.count }

    /// Discards acquired messages, dead-lettering them first if the queue has a dead-letter exchange.
    func discard(_ ids: [Int64], reason: DeadLetter.Reason) {
        guard !ids.isEmpty else { return }
        traffic.finished.add(ids.count, at: engine.loop.now)
        guard settings.deadLetterExchange == nil else {
            pendingDeadLetters.append(contentsOf: ids.map { PendingDeadLetter(id: $0, reason: reason) })
            return
        }
        store.finish(ids, reason: reason)
        scheduleFlush(0)
    }

    func publishDeadLetters() {
        for _ in 0..<WorkQueue.messagesPerIteration {
            guard deadLetterBytesInFlight < WorkQueue.maxDeadLetterBytes, let pending = pendingDeadLetters.first else {
                return
            }
            switch store.acquiredMessage(pending.id) {
            case .pending: return
            case .none: finishDeadLetter(pending.id)
            case .found(let entry): send(entry.message, attempt: pending)
            }
            pendingDeadLetters.removeFirst()
        }
        engine.leaders.markDue(queue.id)
    }

    private func send(_ message: Message, attempt: PendingDeadLetter) {
        guard engine.hasControllerSession else { return scheduleRetry(attempt, after: .failed) }
        var pending = attempt
        if pending.completedTargets == nil { engine.countDeadLetter(in: queue, reason: pending.reason) }
        guard let (deadLetter, route) = engine.deadLetter(of: message, in: queue, reason: pending.reason) else {
            return finishDeadLetter(pending.id)
        }
        let completedTargets = pending.completedTargets ?? []
        let memoryBytes = message.memoryBytes
        let isAtLeastOnce = settings.retriesDeadLetters
        let parts = route.parts.filter { !completedTargets.contains($0.id) }
        var remaining = parts.count + 1
        var worst = route.isEmpty && completedTargets.isEmpty ? PublishOutcome.rejected : .stored
        pending.completedTargets = completedTargets
        deadLetterBytesInFlight += memoryBytes
        let finish = { [self] in
            remaining -= 1
            guard remaining == 0, !isClosed else { return }
            deadLetterBytesInFlight -= memoryBytes
            if worst == .stored || worst == .rejected && !isAtLeastOnce {
                finishDeadLetter(pending.id)
            } else {
                scheduleRetry(pending, after: worst)
            }
            engine.leaders.markDue(queue.id)
        }
        for part in parts {
            engine.publish(deadLetter, by: part.route) { outcome in
                if outcome == .stored || outcome == .rejected && !isAtLeastOnce {
                    pending.completedTargets?.insert(part.id)
                }
                worst = max(worst, outcome)
                finish()
            }
        }
        finish()
    }

    private func scheduleRetry(_ pending: PendingDeadLetter, after outcome: PublishOutcome) {
        if outcome == .rejected {
            // Retries may continue indefinitely, so the rejecting channel must not wait for them.
            clearPendingRejection(of: pending.id)
            engine.logger.warning(
                "share",
                message:
                    """
                    at-least-once dead-lettering is blocked: bind a queue to the dead-letter exchange, or free up \
                    space in the dead-letter queue
                    """,
                fields: [("queue", "\(queue.name)")], atMostEvery: .seconds(60))
        }
        deadLettersFailingSince = deadLettersFailingSince ?? engine.loop.now
        failedDeadLetters.append(pending)
        if !exchange(&isDeadLetterRetryScheduled, with: true) {
            after(WorkQueue.retryDelay.least) { $0.retryDeadLetters() }
        }
    }

    private func retryDeadLetters() {
        let due = exchange(&failedDeadLetters, with: [])
        guard !due.isEmpty else {
            isDeadLetterRetryScheduled = false
            return
        }
        pendingDeadLetters.append(contentsOf: due)
        after(WorkQueue.retryDelay.least + WorkQueue.retryDelay.forEach * due.count) { $0.retryDeadLetters() }
    }

    private func finishDeadLetter(_ id: Int64) {
        if failedDeadLetters.isEmpty { deadLettersFailingSince = nil }
        store.finish([id], reason: nil)
        clearPendingRejection(of: id)
        scheduleFlush(0)
    }

    /// Lets the next flush confirm the client's reject to its broker. That confirmation was waiting for the dead
    /// letter.
    private func clearPendingRejection(of id: Int64) {
        for broker in attachedBrokers.all where broker.rejections.removeValue(forKey: id) != nil { scheduleFlush(0) }
    }
}
