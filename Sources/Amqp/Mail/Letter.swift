// What the broker of a client and the leader of a queue say to each other. They say the same if they are one broker.

import Basics
import Bytes
import Shares

enum Letter {
    /// To the leader of a queue. `term` rises each time the sender attaches: what belongs to an earlier one does not count.
    case call(queue: Uuid, term: Int64, QueueCall)
    /// From the leader of a queue.
    case event(queue: Uuid, term: Int64, QueueEvent)
    /// A new leader asks every broker to attach, if its channels hold messages of the queue.
    case rollCall(queue: Uuid, LeaderEpoch)
    case present(queue: Uuid, LeaderEpoch)
    /// A former leader's exact delivery bounds, sent before `present`. Needs `ClusterFeature.queueRecovery`.
    case handover(queue: Uuid, DeliveryBounds)
    /// A client has read so many bytes of deliveries.
    case credit(client: UInt64, byteCount: Int)
    /// For the channel that waits for direct replies at `address`.
    case reply(host: Name, address: Name, Message)
    /// Asks for `caughtUp` when the receiver has the definitions below an offset of the metadata log.
    case catchUp(Offset)
    case caughtUp(Offset)
    /// For the management API (`Surveys`).
    case survey(number: Int64, FieldTable)
    case report(number: Int64, FieldTable)
}

/// What becomes of a message that a channel has held.
enum Disposition: Int64 {
    case done
    case requeued
    case rejected
    /// It has not reached the client.
    case unsent

    /// The sender repeats it to a new leader until it is stored. A message that nobody claims comes back anyway.
    var mustBeStored: Bool { self == .done || self == .rejected }
}

/// Where a consumer of a stream begins.
enum StreamStart {
    case next
    /// The last batch.
    case last
    case offset(Int64)
    case time(Timestamp)
}

/// A consumer as the leader of its queue knows it.
struct ConsumerTerms {
    /// Unique at its broker, and above 0.
    let id: Int64
    let client: UInt64
    /// Messages that it may hold; 0 for any number.
    var prefetch: Int
    let priority: Int
    let isExclusive: Bool
    var start = StreamStart.next
}

/// All that a broker has of a queue. It replaces what the leader knows of that broker.
struct Attachment {
    var consumers: [ConsumerTerms] = []
    /// What its channels hold, each with the id of its consumer, or 0.
    var claims: [(mark: MessageMark, consumer: Int64)] = []
    /// What no leader has said to be stored.
    var unstored: [(id: Int64, Disposition)] = []
    /// The leader epoch whose log these offsets refer to. Needs `ClusterFeature.queueRecovery`.
    var deliveryEpoch: LeaderEpoch?
}

enum Question {
    /// For the counts. It is a use of the queue.
    case count
    case get
    case purge
    case consume(ConsumerTerms)
    /// Is answered when the calls before it have taken effect.
    case sync
    /// Is answered when they are stored, too.
    case flush
}

enum QueueCall {
    case attach(Attachment)
    /// A record batch. `isRepeated`: the log may have it already.
    case append(number: Int64, ByteSlice, isRepeated: Bool)
    case dispose([Int64], consumer: Int64, Disposition)
    case cancel(consumer: Int64)
    case limit(consumer: Int64, prefetch: Int)
    case ask(number: Int64, Question)
}

struct Answer {
    enum Rejection: Int64 {
        case exclusiveUse = 1
        case tooManyConsumers
    }

    var readyCount = 0
    var consumerCount = 0
    /// Where a consumer of a stream begins, or the rank of a consumer of a queue.
    var start: Int64 = 0
    var rejection: Rejection?
    /// What a get has found.
    var entry: QueuedMessage?
}

/// What has become of a batch.
enum AppendVerdict {
    case stored
    /// Nothing is stored. The queue has room for the messages at these places of the batch, and rejects the others.
    case full(fitting: [Int])
    /// Send it again: it may be stored.
    case again
    case noDisk
    /// It will never be stored.
    case failed
}

enum QueueEvent {
    /// The broker does not lead the queue, or knows nothing of this term. Attach again.
    case detached
    case appended(number: Int64, AppendVerdict)
    case deliver(consumer: Int64, client: UInt64, QueuedMessage)
    case answer(number: Int64, Answer)
    /// So many dispositions of this term are stored, of those that must be.
    case stored(count: Int)
    /// Another consumer has become the exclusive or active one. Needs `ClusterFeature.queueRecovery`.
    case displaced(consumer: Int64)
    /// Rejects an attachment with messages from this offset on, which the log has lost. Forget them, and attach again.
    case truncated(end: Int64)
}
