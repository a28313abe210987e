// A message with its position and delivery state in one queue.

package import AmqpEncoding
package import Basics
import Bytes
import Records

/// The message metadata needed to requeue it.
package struct MessageRef: Sendable {
    /// The position in the queue. For a topic-backed queue, the offset.
    package let id: Int64
    package let bodyBytes: Int
    package let priority: Int?
}

/// A message in one queue.
package struct QueuedMessage: Sendable {
    package let id: Int64
    package let message: Message
    package var arrival = Timestamp.none
    /// How many times the message has been requeued.
    package var requeueCount = 0
    /// A former leader of the queue may have delivered it.
    package var isPossiblyDelivered = false
    /// The message was sent to a browser, and is not acquired.
    var isCopy = false

    package var ref: MessageRef { MessageRef(id: id, bodyBytes: message.body.count, priority: message.priority) }
    package var isRedelivered: Bool { requeueCount > 0 || isPossiblyDelivered }
}

extension QueuedMessage {
    init(_ record: Record, in queue: ShortString) {
        self.init(id: record.offset.rawValue, message: Message.of(record, in: queue), arrival: record.timestamp)
    }

    /// The properties with the headers that the queue adds: `x-delivery-count` for a quorum queue, and `x-stream-offset`
    /// for a stream.
    package func properties(in kind: QueueSettings.Kind) -> Properties {
        var properties = message.properties
        guard kind == .stream || kind == .quorum && requeueCount > 0 else { return properties }
        var headers = properties.headers ?? [:]
        if kind == .stream {
            headers["x-stream-offset"] = .long(Int(id))
            properties[.deliveryMode] = properties[.deliveryMode] ?? ShortString([1])
        } else {
            headers["x-delivery-count"] = .long(requeueCount)
        }
        properties.headers = headers
        return properties
    }
}
