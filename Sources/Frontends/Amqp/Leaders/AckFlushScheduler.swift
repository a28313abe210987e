// Persists the acknowledgements of the queues that this broker leads together, 20 to 200 ms after the first one. They
// are stored as share group state, and simultaneous writes share a batch.
//
// Owner: the queue loop.

import Basics
import Environment

final class AckFlushScheduler {
    private unowned let engine: AmqpEngine
    private var queues: [WorkQueueDriver] = []
    private var start = Instant.distantFuture

    init(_ engine: AmqpEngine) { self.engine = engine }

    /// The delay grows with the number of queues, because a state write costs several times as much as a message.
    private var deadline: Instant { start + .milliseconds(min(max(20, 4 * queues.count), 200)) }

    func add(_ queue: WorkQueueDriver) {
        queues.append(queue)
        guard queues.count == 1 else { return }
        start = engine.loop.now
        flushWhenDue()
    }

    private func flushWhenDue() {
        guard deadline <= engine.loop.now else {
            _ = engine.after(deadline - engine.loop.now) { [self] in flushWhenDue() }
            return
        }
        for queue in exchange(&queues, with: []) { queue.handle(.flushDue) }
    }

    /// Called at shutdown.
    func close() { queues = [] }
}
