// The interface of connections inside the broker, which exchange values with their channels instead of frames: those of
// the management API (`InternalChannel`) and of JMS clients (`TypedConnection`).

import Basics
import Bytes
import Environment

/// The channels send these instead of frames.
enum TypedReply: Sendable {
    /// The response method, such as basic.qos-ok, to a command.
    case completed(MethodId)
    /// basic.get-ok. `properties` include headers that the queue added.
    case fetched(QueuedMessage, properties: Properties, readyCount: Int)
    case delivered(QueuedMessage, tag: UInt64, consumer: ShortString, queue: Uuid)
    /// The consumer's queue was deleted, or its browse has ended.
    case consumerCanceled(ShortString)
    case confirmed(tag: UInt64, isStored: Bool, isMultiple: Bool)
    /// A queue has not stored a message that was published without confirms.
    case notStored
    /// A mandatory message was not routed to any queue.
    case returned
    case channelClosed(AmqpError)
}

extension AmqpChannel {
    func handle(_ typed: TypedMethod, method: ClientMethod) {
        switch typed {
        case .setPrefetch(let count, nil): prefetch.each = count
        case .setPrefetch(let count, let tag?):
            guard let consumer = consumers[tag] else { return }
            consumer.ownPrefetch = count
            consumer.applyPrefetch()
            consumer.proxy.setPrefetch(consumer.options.prefetch, of: consumer.options.id)
        case .drain(let tag):
            guard let consumer = consumers[tag] else { return respond(to: method) }
            sendRequest(.drain(consumer: consumer.options.id), of: consumer.proxy.queue, method: method) { [self] _ in
                respond(to: method)
            }
        case .flush:
            let finish = suspend(method) { [self] (isInTime: Bool) throws(AmqpError) in
                guard isInTime else {
                    throw AmqpError(
                        .resourceError, explanation: "timed out waiting for a queue's leader to store a change")
                }
                respond(to: method)
            }
            flush(within: QueueHandle.timeout * 2, completion: finish)
        case .limitSeen(let tag): lastSeenTag = tag
        }
    }
}
