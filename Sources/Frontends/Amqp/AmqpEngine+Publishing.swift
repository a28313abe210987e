// Hands a routed message to its queues and delayed exchanges.
//
// A connection's read-ahead limit bounds the messages that it has in progress, but not their copies. The copies of a
// message for several queues therefore count against the node's memory budget until they are stored.

import Basics
import Environment
import MetadataService
import Monitoring

extension AmqpEngine {
    /// The estimated memory of a message's entry in one `QueueAppender`, and of a callback of its own.
    private static let bytesPerCopy = 48
    private static let bytesPerCallback = 80

    /// Whether the message may be published now. Otherwise the caller tries again after `MemoryBudget.retryDelay`.
    /// Each queue may always have one copy pending, so that an unavailable queue does not stop other fanouts. Half of the
    /// share is guaranteed, because a narrow window makes every queue sync a few messages at a time.
    func hasMemory(toPublishTo queues: [QueueDefinition]) -> Bool {
        guard queues.count > 1, !node.memory.allows(queues.count * AmqpEngine.bytesPerCopy, for: .publishes),
            node.memory.usedBytes(of: .publishes) >= node.memory.limit(of: .publishes) / 2
        else { return true }
        let pending = queues.compactMap { queue in
            proxy(of: queue).publishesPendingSince.map { (queue: queue, since: $0) }
        }
        guard let slowest = pending.min(by: { $0.since < $1.since }) else { return true }
        leaders.heldUp.reportPublisherWait(for: .publishMemory, of: slowest.queue, since: slowest.since)
        return false
    }

    /// Whether the queue is a temporary one that is out of memory.
    func blocksPublishers(of queue: QueueDefinition) -> Bool {
        queue.temporaryHome != nil && proxy(of: queue).blocksPublishers
    }

    /// Reports each destination's outcome to `onEach`, and then the worst one, or stored if the route is empty.
    /// A failure in one queue does not undo the others. May call back synchronously.
    func publish(
        _ message: Message, by route: Route, hints: PublishHints = PublishHints(),
        onEach: ((Uuid, PublishOutcome) -> Void)? = nil,
        completion: @escaping (PublishOutcome) -> Void
    ) {
        var remaining = route.queues.count + route.delays.count
        guard remaining > 0 else { return completion(.stored) }
        work.spend(remaining)
        if remaining == 1, onEach == nil, let queue = route.queues.first {
            return proxy(of: queue).publish(message, hints: hints, completion: completion)
        }
        var worst = PublishOutcome.stored
        let finish = { (outcome: PublishOutcome) in
            remaining -= 1
            worst = max(worst, outcome)
            if remaining == 0 { completion(worst) }
        }
        for delay in route.delays {
            delayed.add(message, delay: delay, isInCommit: hints.isInCommit) { outcome in
                onEach?(delay.exchange.id, outcome)
                finish(outcome)
            }
        }
        // Copies for temporary queues count more, so that few are in transit when those queues fill up.
        let bytes =
            route.queues.contains { $0.temporaryHome != nil }
            ? min(message.memoryBytes, 4096)
            : AmqpEngine.bytesPerCopy + (onEach == nil ? 0 : AmqpEngine.bytesPerCallback)
        node.memory.reserve(bytes * route.queues.count, for: .publishes)
        let finishCopy = { [memory = node.memory] (outcome: PublishOutcome) in
            memory.release(bytes, for: .publishes)
            finish(outcome)
        }
        for queue in route.queues {
            var callback = finishCopy
            if let onEach {
                callback = { outcome in
                    onEach(queue.id, outcome)
                    finishCopy(outcome)
                }
            }
            proxy(of: queue).publish(message, hints: hints, completion: callback)
        }
    }

    /// Handles a message without a destination: a direct reply is forwarded best-effort, and any other is returned (if
    /// mandatory) or dropped. All of these count as stored.
    func handleUnroutable(_ routed: RoutedMessage, in host: ShortString, onReturn: (Message) -> Void) {
        let message = routed.message
        if message.exchange.isEmpty, message.routingKey.hasPrefix(AmqpChannel.replyPrefix) {
            guard let node = broker(ofReplyAddress: message.routingKey) else { return }
            peers.send(.directReply(host: host, address: message.routingKey, message), to: node)
        } else if routed.isMandatory {
            count(.returned)
            onReturn(message)
        } else {
            count(.dropped)
        }
    }

    func publish(_ message: Message, to queues: [QueueDefinition], completion: @escaping (PublishOutcome) -> Void) {
        publish(message, by: Route(queues: queues), completion: completion)
    }
}
