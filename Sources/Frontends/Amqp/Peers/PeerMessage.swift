// The protocol between an AMQP client's broker and a queue leader. Local and remote queue leaders use the same
// messages.
//
// The client's broker has a `QueueHandle` for each queue, which attaches to the leader by sending its complete state
// (`Attachment`). It attaches again after a leader change, a lost peer link or a request timeout, each time under a
// higher attachment epoch. The handle chooses that epoch; it is not a Raft term or leader epoch. A `number` correlates
// a request with its response, and `client` is a connection ID.

import Basics
import Bytes
import ShareGroups

enum PeerMessage {
    /// To a queue leader, with the sender's attachment epoch. Calls from earlier attachments are ignored.
    case call(queue: Uuid, attachmentEpoch: Int64, QueueCall)
    /// From a queue leader, with the attachment epoch that it is meant for.
    case event(queue: Uuid, attachmentEpoch: Int64, QueueEvent)
    /// A new leader asks every broker that uses the queue to reattach. All brokers respond with `reattachResponse`.
    case reattachRequest(queue: Uuid, LeaderEpoch)
    case reattachResponse(queue: Uuid, LeaderEpoch)
    /// The exact offsets below which a former leader has delivered messages, for the `redelivered` flag. Sent before
    /// `reattachResponse`. Needs `ClusterFeature.queueRecovery`.
    case handover(queue: Uuid, DeliveryBounds)
    /// Returns flow-control credit for delivery bytes that a client has read.
    case credit(client: UInt64, byteCount: Int)
    /// A direct reply for the channel that owns the reply-to `address`.
    case directReply(host: ShortString, address: ShortString, Message)
    /// Asks the receiver to send `caughtUp` once it has applied the metadata log up to this offset (exclusive).
    case catchUp(Offset)
    case caughtUp(Offset)
    /// For the management API (`ClusterQueries`).
    case query(number: Int64, FieldTable)
    case report(number: Int64, FieldTable)
}

/// How a channel settles a delivery.
enum Disposition: Int64 {
    case acknowledged
    case requeued
    case rejected
    /// The message never reached the client, so the delivery is not counted.
    case unsent

    /// Whether the disposition is resent to new leaders until stored. Requeues are not, because a leader requeues every
    /// message that no attachment lists as unacked.
    var mustBeStored: Bool { self == .acknowledged || self == .rejected }
}

/// The starting position of a stream consumer.
enum StreamStart {
    case next
    /// The last batch.
    case last
    case offset(Int64)
    case time(Timestamp)
}

/// The consumer settings that a queue leader needs.
struct ConsumerOptions {
    /// Positive, and unique within the consumer's broker.
    let id: Int64
    let client: UInt64
    /// The limit on unacked messages. Zero means unlimited.
    var prefetch: Int
    let priority: Int
    let isExclusive: Bool
    /// A stream consumer's position. For a queue consumer, `.offset` holds its rank in the subscription order.
    var start = StreamStart.next
}

/// A broker's complete state for a queue. It replaces the leader's state for that broker.
struct Attachment {
    var consumers: [ConsumerOptions] = []
    /// The unacked messages, each with its consumer ID, or 0 for basic.get.
    var unackedDeliveries: [(ref: MessageRef, consumer: Int64)] = []
    /// Acks and rejects that no leader has confirmed as durable. The receiver applies them again.
    var unpersistedDispositions: [(id: Int64, Disposition)] = []
    /// The leader epoch whose log these offsets refer to. Needs `ClusterFeature.queueRecovery`.
    var deliveryEpoch: LeaderEpoch?
}

enum QueueRequest {
    /// Gets the message and consumer counts, and marks the queue as used.
    case count
    case get
    case purge
    case consume(ConsumerOptions)
    /// Completes when earlier calls have taken effect.
    case sync
    /// Completes when earlier calls are also stored.
    case flush
}

/// A message from a `QueueHandle` to the queue leader.
enum QueueCall {
    case attach(Attachment)
    /// Appends a record batch. The flag marks a retry of a batch that the log may already contain.
    case append(number: Int64, ByteSlice, isRetry: Bool)
    case settle([Int64], consumer: Int64, Disposition)
    case cancel(consumer: Int64)
    case setPrefetch(consumer: Int64, prefetch: Int)
    case request(number: Int64, QueueRequest)
}

struct QueueResponse {
    enum Rejection: Int64 {
        case exclusiveUse = 1
        case tooManyConsumers
    }

    var readyCount = 0
    var consumerCount = 0
    /// A stream consumer's start offset, or a queue consumer's rank in the subscription order.
    var start: Int64 = 0
    var rejection: Rejection?
    /// The message returned by basic.get.
    var entry: QueuedMessage?
}

/// The leader's response to an append.
enum QueueAppendResult {
    case stored
    /// Nothing was stored. The messages at these batch indices would fit; the others are rejected.
    case full(fittingIndices: [Int])
    /// A retriable failure. The batch may have been stored.
    case retry
    case diskFull
    /// A permanent failure.
    case failed
}

/// A message from the queue leader to a `QueueHandle`.
enum QueueEvent {
    /// The sender does not lead the queue, or has stopped its leader. The handle must reattach.
    case detached
    case appended(number: Int64, QueueAppendResult)
    case deliver(consumer: Int64, client: UInt64, QueuedMessage)
    case response(number: Int64, QueueResponse)
    /// The cumulative number of this attachment's acks and rejects that are durable.
    case dispositionsStored(count: Int)
    /// Another consumer has become the exclusive or active one, so this consumer's connection must be closed. Needs
    /// `ClusterFeature.queueRecovery`.
    case consumerDisplaced(consumer: Int64)
    /// Rejects an attachment that refers to messages at or after `end`, which were truncated from the log. The handle
    /// must drop them and reattach.
    case truncated(end: Int64)
}
