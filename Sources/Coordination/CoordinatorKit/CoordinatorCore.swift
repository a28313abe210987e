// The interface of a coordinator state machine (the core): a value that turns a request into records and responses. One
// such step is called a decision. `PartitionCoordinator` drives the core.
//
// Invariant: only `replay` changes durable state, whether in a decision, at startup or on failover. A decision replays
// its records immediately, so the next decision sees them. The runtime appends a decision's records as one batch and
// sends the responses when it commits. There is no rollback: if an append fails or leadership moves, the core is
// discarded, waiting requests fail, and a new core is loaded.

public import Basics
public import Bytes
public import Records

/// The time of a decision: `now` for deadlines, `wallClock` for timestamps in records, `expiryClock` for what expires
/// at a wall-clock time.
@usableFromInline
package struct Moment: Hashable, Sendable {
    @usableFromInline
    package var now: Instant
    @usableFromInline
    package var wallClock: Timestamp
    /// The wall clock, but lagging for a while after a forward jump, because expiry is irreversible.
    @usableFromInline
    package var expiryClock: Timestamp

    /// `expiryClock` defaults to the wall clock.
    @inlinable
    package init(now: Instant, wallClock: Timestamp, expiryClock: Timestamp? = nil) {
        self.now = now
        self.wallClock = wallClock
        self.expiryClock = expiryClock ?? wallClock
    }
}

/// A record of a coordinator's topic.
@usableFromInline
package protocol CoordinatorRecord: Sendable {
    /// Decodes a record of the log; a nil `value` is a tombstone. Throws if the record has no known schema.
    init(key: ByteSlice, value: ByteSlice?) throws(DecodeError)
    /// The encoded record.
    var plain: PlainRecord { get }
}

/// The type of a batch in a coordinator's log.
@usableFromInline
package enum CoordinatorBatchKind: Hashable, Sendable {
    /// The coordinator's own records.
    case plain
    /// Records that take effect only if the producer's transaction commits. `permit` is the verification token for the
    /// transaction's first batch; nil if the transaction is already open in the log.
    case transaction(producerId: Int64, epoch: Int16, permit: UInt64?)
    /// The marker that ends a transaction. It has no record of the core.
    case marker(TransactionEnding)
}

/// The contents of a transaction marker.
@usableFromInline
package struct TransactionEnding: Hashable, Sendable {
    @usableFromInline package var producerId: Int64
    @usableFromInline package var epoch: Int16
    @usableFromInline package var isCommitted: Bool
    @usableFromInline package var coordinatorEpoch: Int32
    /// The transaction's `transaction.version` level.
    @usableFromInline package var version: Int16

    @inlinable
    package init(producerId: Int64, epoch: Int16, isCommitted: Bool, coordinatorEpoch: Int32, version: Int16) {
        self.producerId = producerId
        self.epoch = epoch
        self.isCommitted = isCommitted
        self.coordinatorEpoch = coordinatorEpoch
        self.version = version
    }
}

/// The result of a decision. The responses are sent when its records, and all records before them, are committed.
@usableFromInline
package struct CoordinatorResult<Record: Sendable>: Sendable {
    /// The records to append, in order. They are already replayed.
    @usableFromInline
    package var records: [Record] = []
    /// The ends of the parts, as counts of records. The records of one part share a batch, so that all or none of them
    /// are written; a part can be in the log without the parts after it.
    @usableFromInline
    package var partEnds: [Int] = []
    /// Transactional records and markers get a batch of their own.
    @usableFromInline
    package var kind = CoordinatorBatchKind.plain
    @usableFromInline
    package var replies: [AddressedReply] = []
    /// Whether the responses depend on no uncommitted record, and are sent immediately.
    @usableFromInline
    package var isImmediate = false

    @inlinable
    package init() {}

    /// A decision that has no record, and only this response.
    package static func responding<Reply>(_ token: ReplyToken<Reply>, reply: Reply, isImmediate: Bool = false) -> Self {
        var result = Self()
        result.isImmediate = isImmediate
        result.respond(token, reply: reply)
        return result
    }

    /// Adds the response to the request `token`.
    package mutating func respond<Reply>(_ token: ReplyToken<Reply>, reply: Reply) {
        replies.append(AddressedReply(token, reply: reply))
    }

    /// The response to the request `token`; nil if the decision has none.
    package func reply<Reply>(to token: ReplyToken<Reply>) -> Reply? {
        replies.last { $0.request == token.request }?.value()
    }

    /// Gives the request `token` another response than that of an earlier step of the decision.
    package mutating func replaceReply<Reply>(to token: ReplyToken<Reply>, by reply: Reply) {
        if let index = replies.lastIndex(where: { $0.request == token.request }) {
            replies[index] = AddressedReply(token, reply: reply)
        }
    }

    /// Ends a part: the records so far may be written without those that follow.
    @inlinable
    package mutating func endPart() {
        if records.count > partEnds.last ?? 0 { partEnds.append(records.count) }
    }
}

/// The coordinator of one partition of its topic.
@usableFromInline
package protocol CoordinatorCore: Sendable {
    associatedtype Record: CoordinatorRecord
    /// A side effect, other than a log append, that the node performs for the coordinator.
    associatedtype Effect: Sendable = Never

    /// Applies `record`. `moment` is the time of the decision, or of loading.
    mutating func replay(_ record: Record, moment: Moment)
    /// Applies a record in the open transaction of `producerId`. It takes effect only on commit.
    mutating func replay(_ record: Record, ofTransaction producerId: Int64, moment: Moment)
    /// The transaction of `producerId` has ended in this partition.
    mutating func endTransaction(of producerId: Int64, isCommitted: Bool, moment: Moment)
    /// `record` was replayed from the log, where it has this offset.
    mutating func loaded(_ record: Record, at offset: Offset)
    /// All records of the log are replayed. Starts the timeouts.
    mutating func loaded(_ moment: Moment) -> CoordinatorResult<Record>
    /// The next time to call `tick`; nil if no timeout is pending.
    var nextDeadline: Instant? { get }
    /// Handles all expired timeouts.
    mutating func tick(_ moment: Moment) -> CoordinatorResult<Record>
    /// The records of the last decision are in the batch `number`, or in earlier ones.
    mutating func recorded(in number: UInt64)
    /// The batch `number` is committed, and begins at `offset`. Called before `committed(upTo:)`.
    mutating func committed(_ number: UInt64, at offset: Offset)
    /// All batches up to `number` are committed.
    mutating func committed(upTo number: UInt64)
    /// The client of the request has disconnected, or the node stops: no response is needed.
    mutating func cancelReply(_ request: RequestNumber)
    /// Returns the effects queued since the last call. They must depend only on committed records.
    mutating func takeEffects() -> [Effect]
    /// The core makes no more decisions, and revokes its heartbeat leases.
    mutating func abandoned()
}

extension CoordinatorCore {
    package mutating func abandoned() {}
    @inlinable
    package mutating func takeEffects() -> [Effect] { [] }
    /// Most coordinators need not know when their records are committed, since no response leaves earlier.
    package mutating func recorded(in number: UInt64) {}
    package mutating func committed(_ number: UInt64, at offset: Offset) {}
    package mutating func committed(upTo number: UInt64) {}

    /// Most coordinators need not know where their records are.
    package mutating func loaded(_ record: Record, at offset: Offset) {}

    /// Most coordinators write no transactions.
    package mutating func replay(_ record: Record, ofTransaction producerId: Int64, moment: Moment) {}
    package mutating func endTransaction(of producerId: Int64, isCommitted: Bool, moment: Moment) {}
}
