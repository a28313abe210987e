// Decides when the queue's delivery state is stored, and confirms stored dispositions (acks and rejects) to their
// brokers. A failed write is retried, and nothing is confirmed until one succeeds.

import Basics

extension WorkQueue {
    /// This many unstored dispositions trigger an immediate flush.
    private static let maxUnstored = 1000
    private static let flushRetryDelay = Duration.milliseconds(100)

    struct FlushState {
        var unstoredCount = 0
        var isScheduled = false
        var retryTime = Instant.distantFuture
        /// Sent when the next write succeeds.
        var replies: [Reply] = []
    }

    func scheduleFlush(dispositions: Int = 0) {
        guard store.isDurable else { return flush() }
        flushes.unstoredCount += dispositions
        guard flushes.unstoredCount < WorkQueue.maxUnstored else { return flush() }
        if !flushes.isScheduled { emit(.scheduleFlush) }
        flushes.isScheduled = true
    }

    /// Stores all changes so far. A reject is not covered until its dead letter is stored.
    func flush() {
        let covered = attachedBrokers.all.map { ($0, $0.rejections.values.min() ?? $0.dispositionCount) }
        let flush = Flush(covered: covered, replies: exchange(&flushes.replies, with: []))
        flushes.unstoredCount = 0
        flushes.retryTime = .distantFuture
        if store.isDurable { emit(.persist(flush)) } else { finish(flush, isStored: true) }
    }

    func finish(_ flush: Flush, isStored: Bool) {
        guard isStored else {
            flushes.replies += flush.replies
            flushes.retryTime = min(flushes.retryTime, now + WorkQueue.flushRetryDelay)
            return
        }
        for (broker, count) in flush.covered where count > broker.storedCount {
            broker.storedCount = count
            if store.isDurable { emit(.send(.dispositionsStored(count: count), to: broker)) }
            while broker.flushRequests.first?.count ?? .max <= count {
                send(Reply(broker: broker, number: broker.flushRequests.removeFirst().number))
            }
        }
        for reply in flush.replies { send(reply) }
    }
}
