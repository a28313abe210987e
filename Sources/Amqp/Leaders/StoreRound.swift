// Lets the acknowledgements of all queues wait for the same moment at which they are stored, so that their states share requests and batches.
//
// Owner: the loop of the queues.

import Basics
import Environment

final class StoreRound {
    private unowned let host: AmqpHost
    private var queues: [WorkQueue] = []
    private var start = Instant.distantFuture

    init(_ host: AmqpHost) { self.host = host }

    /// A round is longer for each of its queues, since a state costs several times what a message does.
    private var end: Instant { start + .milliseconds(min(max(20, 4 * queues.count), 200)) }

    func add(_ queue: WorkQueue) {
        guard !exchange(&queue.willStore, with: true) else { return }
        queues.append(queue)
        guard queues.count == 1 else { return }
        start = host.loop.now
        watch()
    }

    private func watch() {
        guard end <= host.loop.now else { return _ = host.after(end - host.loop.now) { [self] in watch() } }
        for queue in exchange(&queues, with: []) where !queue.isClosed {
            queue.willStore = false
            queue.storeNow {}
        }
    }

    /// The node stops.
    func close() { queues = [] }
}
