// One event loop's access to a queue. Channels, dead letters and delayed messages reach the queue's `QueueHandle`
// through it: directly if the handle is on the same loop, and otherwise by `LoopMessage`. Either way, the handle sees
// one loop's calls in order.
//
// Owner: the event loop of the channels that use it.

import Basics
import ClusterImage
import Environment
import MetadataService

/// Returns a run's outcome to the loop that it came from.
struct PublishTicket: Sendable {
    let loop: Int
    fileprivate let caller: Confined<(proxy: QueueProxy, completion: PublishCompletion)>

    /// Call on `loop`.
    func complete(_ outcome: RunOutcome) {
        let (proxy, completion) = caller.value
        proxy.countCompletedPublish()
        completion.call(outcome)
    }
}

/// A generic container would wrap a bare closure in a new allocation.
private struct PublishCompletion {
    let call: (RunOutcome) -> Void
}

package final class QueueProxy {
    package var queue: QueueDefinition
    private let engine: LoopEngine
    private let handleLoop: Int
    /// Nil if the handle is on another loop.
    private let handle: QueueHandle?
    private var consumerIds: Set<Int64> = []
    /// Runs that another loop has not completed.
    private var pendingPublishCount = 0
    private var lastProgress = Instant.distantFuture
    private(set) var isDeleted = false

    init(_ queue: QueueDefinition, engine: LoopEngine) {
        self.queue = queue
        self.engine = engine
        handleLoop = engine.loopIndex(of: queue)
        handle = handleLoop == engine.loopIndex ? engine.queueHandle(of: queue) : nil
    }

    /// Whether the leader has asked publishers to wait.
    var blocksPublishers: Bool { engine.shared.blockingQueues[queue.id] != nil }

    /// Since when this loop's publishes have been pending without any completing. Nil if none is pending.
    var publishesPendingSince: Instant? { pendingPublishCount > 0 ? lastProgress : handle?.publishesPendingSince }

    func publish(_ messages: [Message], hints: PublishHints, completion: @escaping (RunOutcome) -> Void) {
        if let handle { return handle.publish(messages, hints: hints, completion: completion) }
        if pendingPublishCount == 0 { lastProgress = engine.loop.now }
        pendingPublishCount += 1
        let caller = Confined((proxy: self, completion: PublishCompletion(call: completion)), to: engine.loop)
        let ticket = PublishTicket(loop: engine.loopIndex, caller: caller)
        engine.mailbox.send(.publish(queue, messages, hints, ticket), to: handleLoop)
    }

    fileprivate func countCompletedPublish() {
        pendingPublishCount -= 1
        lastProgress = engine.loop.now
    }

    func settle(_ receipt: DeliveryReceipt, as disposition: Disposition) {
        if let handle { return handle.settle(receipt, as: disposition) }
        engine.mailbox.send(.settle(queue, receipt, disposition), to: handleLoop)
    }

    /// Sends a request to the leader. Never calls back synchronously.
    package func sendRequest(
        _ request: QueueRequest, within timeout: Duration = QueueHandle.timeout,
        completion: @escaping (QueueHandle.Reply) -> Void
    ) {
        withHandle({ $0.sendRequest(request, within: timeout, completion: $1) }, completion: completion)
    }

    /// Runs `work` on the handle's loop, and `completion` with its result on this one.
    func withHandle<Value: Sendable>(
        _ work: @escaping @Sendable (QueueHandle, @escaping (Value) -> Void) -> Void,
        completion: @escaping (Value) -> Void
    ) {
        engine.run(on: handleLoop, work: { [queue] in work($0.queueHandle(of: queue), $1) }, completion: completion)
    }

    // MARK: Consumers

    /// Registers a consumer that the leader has accepted.
    func add(_ consumer: Consumer) {
        consumerIds.insert(consumer.options.id)
        engine.consumers[consumer.options.id] = consumer
    }

    /// Cancels a consumer. Deliveries still in transit are returned when they arrive.
    func remove(consumer id: Int64) {
        consumerIds.remove(id)
        engine.consumers[id] = nil
        engine.run(on: handleLoop) { [queue] in $0.handles[queue.id]?.remove(consumer: id) }
    }

    /// Returns false, and does nothing, while the consumer exists or the leader may run an older release.
    func detachDeliveries(_ ids: Range<Int64>, from consumer: Int64) -> Bool {
        guard !consumerIds.contains(consumer), engine.node.blockedFeatures[.commitChecks] == nil else { return false }
        engine.run(on: handleLoop) { [queue] in $0.handles[queue.id]?.detachDeliveries(ids, from: consumer) }
        return true
    }

    func setPrefetch(_ prefetch: Prefetch, of id: Int64) {
        engine.run(on: handleLoop) { [queue] in $0.handles[queue.id]?.setPrefetch(prefetch, of: id) }
    }

    /// Cancels all consumers. Channels may still hold unacked messages from the deleted queue.
    func handleQueueDeleted() {
        isDeleted = true
        for consumer in consumerIds.sorted().compactMap({ engine.consumers[$0] }) {
            consumer.channel.handleQueueDeleted(consumer)
        }
    }
}
