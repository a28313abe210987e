// The protocol between an AMQP client's broker and a queue leader. Local and remote queue leaders use the same
// messages.
//
// The client's broker has a `QueueHandle` for each queue, which attaches to the leader by sending its complete state
// (`Attachment`). It attaches again after a leader change, a lost peer link or a request timeout, each time under a
// higher attachment epoch. The handle chooses that epoch; it is not a Raft term or leader epoch. A `number` correlates
// a request with its response, and `client` is a connection ID.

import AmqpEncoding
package import Basics
package import Bytes
package import Selectors
package import ShareGroups
package import Transactions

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
    indirect case directReply(host: ShortString, address: ShortString, Message)
    /// Asks the receiver to send `caughtUp` once it has applied the metadata log up to this offset (exclusive).
    case catchUp(Offset)
    case caughtUp(Offset)
    /// For the management API (`ClusterQueries`).
    case query(number: Int64, FieldTable)
    case report(number: Int64, FieldTable)
}

/// The starting position of a stream consumer.
package enum StreamStart: Sendable {
    case next
    /// The last batch.
    case last
    case offset(Int64)
    case time(Timestamp)
}

/// The consumer settings that a queue leader needs.
package struct ConsumerOptions: Sendable {
    /// Positive, and unique within the consumer's broker.
    package let id: Int64
    package let client: UInt64
    package var prefetch: Prefetch
    package let priority: Int
    package let isExclusive: Bool
    /// A stream consumer's or browser's position. For a queue consumer, `.offset` holds its `rank`.
    package var start: StreamStart

    // The remaining options need `ClusterFeature.amqpSelectors`.

    package var selector: Selector?
    /// The consumer receives copies of the unfinished messages below `browseEnd`, which its first leader sets.
    package var isBrowser = false
    package var browseEnd: Int64 = 0
    /// The consumer respects the ownership of message groups.
    package var usesGroups = false
    /// While a queue has such consumers, only the first of them receives messages.
    package var isStandby = false
    /// Only in an attachment: the consumer has ended, but its successors must wait for its unacked messages.
    package var isCanceled = false

    package init(
        id: Int64, client: UInt64, prefetch: Prefetch, priority: Int, isExclusive: Bool, start: StreamStart = .next
    ) {
        self.id = id
        self.client = client
        self.prefetch = prefetch
        self.priority = priority
        self.isExclusive = isExclusive
        self.start = start
    }
}

/// A broker's complete state for a queue. It replaces the leader's state for that broker.
package struct Attachment: Sendable {
    package var consumers: [ConsumerOptions] = []
    /// The unacked messages, each with its consumer ID, or nil for a get.
    package var unackedDeliveries: [(ref: MessageRef, consumer: Int64?)] = []
    /// Acks and rejects that no leader has confirmed as durable. The receiver applies them again.
    package var unpersistedDispositions: [(id: Int64, Disposition)] = []
    /// The leader epoch whose log these offsets refer to. Needs `ClusterFeature.queueRecovery`.
    package var deliveryEpoch: LeaderEpoch?

    package static var empty: Attachment { Attachment() }
}

package enum QueueRequest: Sendable {
    /// Gets the message and consumer counts, and marks the queue as used.
    case count
    case get
    case purge
    case consume(ConsumerOptions)
    /// Completes when earlier calls have taken effect.
    case sync
    /// Completes when earlier calls are also stored.
    case flush
    /// Completes, after any deliveries to the consumer, once it has no prefetch capacity or no ready message is for it.
    /// Needs `ClusterFeature.amqpSelectors`.
    case drain(consumer: Int64)
    /// Gets an unacked message for a dead letter, without changing its state. Rejected with `.diskFull` until the queue
    /// has its `DeadLetterTurn`. Needs `ClusterFeature.amqpSelectors`.
    case read(id: Int64)
    /// Rejected with `.full` unless the queue would accept these messages now. Reserves nothing. Needs
    /// `ClusterFeature.commitChecks`.
    case checkCapacity(QueueDemand)
    /// Rejected with `.duplicate` if one of the queue's latest messages has this JMS message ID. Needs
    /// `ClusterFeature.commitChecks`.
    case findMessage(id: ByteSlice)

    // The remaining requests need `ClusterFeature.atomicCommits`.

    /// Stores a commit's acknowledgements as pending. Rejected with `.notHeld` if the sender has lost one of the
    /// messages, with `.busy` if other commits must end first, and with `.full` if they are too many.
    case prepare(PreparedCommit)
    /// Completes when no leader will have to ask for the outcome of the prepared commit.
    case endCommit(CommitId, isCommitted: Bool)
    /// Completes when consumers can see the commit's messages, or after a few seconds.
    case awaitVisible(CommitId)
    /// Completes when the dispositions are stored. Rejected with `.notHeld` if the consumer has lost one of the messages,
    /// with `.busy` if another commit has prepared one, and with `.unknownOutcome` if either an earlier attempt or
    /// another consumer may have settled them.
    case commit(SingleWriteCommit)
}

/// A commit that only acknowledges messages of one consumer.
package struct SingleWriteCommit: Sendable {
    package let ids: IdList
    /// Nil for the messages of gets.
    package let consumer: Int64?
    /// The request was also sent in an earlier attachment, and may have taken effect.
    package var isRetry: Bool

    package init(_ ids: IdList, consumer: Int64?, isRetry: Bool = false) {
        self.ids = ids
        self.consumer = consumer
        self.isRetry = isRetry
    }
}

/// The messages that a commit adds to one queue.
package struct QueueDemand: Sendable {
    package var count = 0
    package var bodyBytes = 0
    /// About their size in the log.
    package var recordBytes = 0

    package init() {}
}

/// A message from a `QueueHandle` to the queue leader.
package enum QueueCall: Sendable {
    case attach(Attachment)
    /// Appends a record batch. The log may already contain a retried one. `isBestEffort` (see `PublishHints`) is not
    /// sent to other brokers.
    case append(number: Int64, ByteSlice, isRetry: Bool, isBestEffort: Bool = false)
    /// `consumer` is nil for the messages of gets.
    case settle(IdList, consumer: Int64?, Disposition)
    /// For a single active or exclusive consumer, it is repeated if the client keeps its unacked messages.
    case cancel(consumer: Int64)
    /// The broker keeps a canceled consumer's message unacked, as if from a get. Needs `ClusterFeature.commitChecks`.
    case detachDelivery(id: Int64, consumer: Int64)
    case setPrefetch(consumer: Int64, prefetch: Prefetch)
    case request(number: Int64, QueueRequest)
}

package struct QueueResponse: Sendable {
    package enum Rejection: Int64, Sendable {
        case exclusiveUse = 1
        case tooManyConsumers
        case tooManySelectors
        case full
        case duplicate
        case diskFull
        case notHeld
        case busy
        case unknownOutcome
    }

    package var readyCount = 0
    package var consumerCount = 0
    /// A stream consumer's start offset, a browser's end, or a queue consumer's rank in the subscription order.
    package var start: Int64 = 0
    package var rejection: Rejection?
    /// The one message returned by `.get` or `.read`.
    package var delivery: DeliveryRun?
}

/// The leader's response to an append.
package enum QueueAppendResult: Sendable {
    case stored
    /// Nothing was stored. The messages at these batch indices would fit; the others are rejected.
    case full(fittingIndices: [Int])
    /// A retriable failure. The batch may have been stored.
    case retry
    case diskFull
    /// A permanent failure.
    case failed
    /// The batch belongs to an atomic commit that has been aborted.
    case commitEnded
}

/// A message from the queue leader to a `QueueHandle`.
package enum QueueEvent: Sendable {
    /// The sender does not lead the queue, or has stopped its leader. The handle must reattach.
    case detached
    case appended(number: Int64, QueueAppendResult)
    /// Another broker gets one event for each message.
    case deliver(consumer: Int64, client: UInt64, DeliveryRun)
    case response(number: Int64, QueueResponse)
    /// The cumulative number of this attachment's acks and rejects that are durable.
    case dispositionsStored(count: Int)
    /// Another consumer has become the exclusive or active one, so this consumer's connection must be closed. Needs
    /// `ClusterFeature.queueRecovery`.
    case consumerDisplaced(consumer: Int64)
    /// Rejects an attachment that refers to messages at or after `end`, which were truncated from the log. The handle
    /// must drop them and reattach.
    case truncated(end: Int64)
    /// Whether publishers must wait before routing to this temporary queue. Needs `ClusterFeature.largeQueues`.
    case flow(isBlocked: Bool)
    /// The browser has received all its messages, and the leader has removed it.
    case browseEnded(consumer: Int64)
    /// The batch is in the log and awaits its sync, so the next one may follow. `appended` still reports the outcome.
    /// Never sent to another broker.
    case written(number: Int64)
}

extension PeerMessage {
    /// The equivalent messages in the wire format, which has no runs.
    var singles: [PeerMessage] {
        guard case .event(let queue, let epoch, .deliver(let consumer, let client, let run)) = self else {
            return [self]
        }
        return run.singles.map {
            .event(queue: queue, attachmentEpoch: epoch, .deliver(consumer: consumer, client: client, $0))
        }
    }

    /// Joins the consecutive deliveries to each consumer into runs. The deliveries must be runs of one.
    static func joiningRuns(_ messages: ArraySlice<PeerMessage>) -> [PeerMessage] {
        var joined: [PeerMessage] = []
        var rest = messages
        while let message = rest.popFirst() {
            guard case .event(let queue, let epoch, .deliver(let consumer, let client, var run)) = message else {
                joined.append(message)
                continue
            }
            while case .event(queue, epoch, .deliver(consumer, client, let next))? = rest.first,
                run.isContinued(by: next.entries[0])
            {
                run.append(next.entries[0])
                rest.removeFirst()
            }
            joined.append(
                .event(queue: queue, attachmentEpoch: epoch, .deliver(consumer: consumer, client: client, run)))
        }
        return joined
    }
}
