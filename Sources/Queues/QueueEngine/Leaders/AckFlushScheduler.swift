// Persists the acknowledgements of one loop's queues together, at most 20 to 200 ms after the first one. They are
// stored as share group state, and simultaneous writes share a batch, so all loops flush at multiples of 20 ms.
//
// Owner: the engine's event loop.

import Synchronization
import Basics
import Environment

final class AckFlushScheduler {
    private static let periodMilliseconds = 20

    private unowned let engine: LoopEngine
    private var queues: [WorkQueueDriver] = []
    private var start = Instant.distantFuture

    init(_ engine: LoopEngine) { self.engine = engine }

    /// The delay grows with the number of queues, because a state write costs several times as much as a message.
    private var deadline: Instant {
        let count = engine.shared.unflushedQueueCount.load(ordering: .relaxed)
        return start + .milliseconds(AckFlushScheduler.periodMilliseconds * min(max(1, count / 5), 10))
    }

    func add(_ queue: WorkQueueDriver) {
        queues.append(queue)
        engine.shared.unflushedQueueCount.add(1, ordering: .relaxed)
        guard queues.count == 1 else { return }
        let period = Duration.milliseconds(AckFlushScheduler.periodMilliseconds).wholeNanoseconds
        start = Instant(nanoseconds: engine.loop.now.nanoseconds / period * period)
        flushWhenDue()
    }

    private func flushWhenDue() {
        guard deadline <= engine.loop.now else {
            _ = engine.after(deadline - engine.loop.now) { [self] in flushWhenDue() }
            return
        }
        engine.shared.unflushedQueueCount.subtract(queues.count, ordering: .relaxed)
        for queue in exchange(&queues, with: []) { queue.handle(.flushDue) }
    }

    /// Called at shutdown.
    func close() { queues = [] }
}
