// Hands a routed message to its queues and delayed exchanges.
//
// A connection's read-ahead limit bounds the messages that it has in progress, but not their copies. The copies of a
// message for several queues therefore count against the node's memory budget until they are stored.

import Basics
import Environment
import MetadataService

extension AmqpEngine {
    /// The estimated memory of a message's entry and callback in one `QueueAppender`.
    private static let bytesPerCopy = 160

    /// Copies for temporary queues count more, so that few are in transit when those queues fill up.
    private func copyBytes(of message: Message, in queue: QueueDefinition) -> Int {
        queue.temporaryHome == nil ? AmqpEngine.bytesPerCopy : min(message.memoryBytes, 4096)
    }

    /// Whether the message may be published now. Otherwise the caller tries again after `MemoryBudget.retryDelay`.
    /// Each queue may always have one copy pending, so that an unavailable queue does not stop other fanouts.
    func hasMemory(toPublishTo queues: [QueueDefinition]) -> Bool {
        queues.count <= 1 || node.memory.allows(queues.count * AmqpEngine.bytesPerCopy, for: .publishes)
            || queues.allSatisfy { !queueHandle(of: $0).hasPendingPublishes }
    }

    /// Reports each destination's outcome to `onEach`, and then the worst one, or stored if the route is empty.
    /// `mayLinger` allows a short batching delay. May call back synchronously.
    func publish(
        _ message: Message, by route: Route, mayLinger: Bool = false, onEach: ((Uuid, PublishOutcome) -> Void)? = nil,
        completion: @escaping (PublishOutcome) -> Void
    ) {
        var remaining = route.queues.count + route.delays.count
        guard remaining > 0 else { return completion(.stored) }
        work.spend(remaining)
        if remaining == 1, onEach == nil, let queue = route.queues.first {
            return queueHandle(of: queue).publish(message, mayLinger: mayLinger, completion: completion)
        }
        var worst = PublishOutcome.stored
        let finish = { (target: Uuid, outcome: PublishOutcome) in
            onEach?(target, outcome)
            remaining -= 1
            worst = max(worst, outcome)
            if remaining == 0 { completion(worst) }
        }
        for delay in route.delays { delayed.add(message, delay: delay) { finish(delay.exchange.id, $0) } }
        for queue in route.queues {
            let bytes = copyBytes(of: message, in: queue)
            node.memory.reserve(bytes, for: .publishes)
            queueHandle(of: queue).publish(message, mayLinger: mayLinger) { [memory = node.memory] outcome in
                memory.release(bytes, for: .publishes)
                finish(queue.id, outcome)
            }
        }
    }

    func publish(_ message: Message, to queues: [QueueDefinition], completion: @escaping (PublishOutcome) -> Void) {
        publish(message, by: Route(queues: queues), completion: completion)
    }
}
