// The stored state of a share partition: the start offset, below which all records are complete, and the states of the
// delivered records above it.

package import Basics
package import Bytes

/// A range of records with the same state and delivery count.
package struct ShareStateBatch: Hashable, Sendable {
    package var first: Int64
    package var last: Int64
    package var state: ShareRecordState
    package var deliveryCount: Int16
    /// The end of an available record's retry backoff, if any. Only ranges with the same time are merged.
    package var notBefore: Timestamp?
    /// Why the records are being dead-lettered, unless the delivery count implies it.
    package var cause: DeadLetterCause?

    package init(first: Int64, last: Int64, state: ShareRecordState, deliveryCount: Int16, notBefore: Timestamp? = nil)
    {
        self.first = first
        self.last = last
        self.state = state
        self.deliveryCount = deliveryCount
        self.notBefore = notBefore
    }

    /// Whether the two ranges differ only in their offsets.
    func hasSameState(_ other: ShareStateBatch) -> Bool {
        state == other.state && deliveryCount == other.deliveryCount && notBefore == other.notBefore
            && cause == other.cause
    }
}

/// A record's delivery state. The raw values are stored.
package enum ShareRecordState: Int8, CaseIterable, Sendable {
    /// May be delivered.
    case available = 0
    /// Locked by a member. Never stored, so a new leader redelivers the record.
    case acquired
    /// A member has accepted it.
    case acknowledged
    /// Undeliverable, and waiting to be written to the dead-letter topic.
    case archiving
    /// Complete without being accepted: rejected, over the delivery limit, expired, dropped, purged or missing from the
    /// log.
    case archived

    /// Whether the record is complete. An archiving record is not, because its dead letter is pending.
    package var isFinal: Bool { self == .acknowledged || self == .archived }
}

/// The stored state of one partition in one share group.
package struct ShareState: Equatable, Sendable {
    /// The epoch of a state that the partition leader initialized. The group coordinator uses higher ones.
    static let firstEpoch: Int32 = 0

    /// Increases when AlterShareGroupOffsets resets the start offset.
    package var stateEpoch: Int32
    /// All records below this offset are complete. Nil until the first leader has applied `share.auto.offset.reset`.
    package var startOffset: Int64?
    /// The number of complete records from `startOffset` on; nil if unknown.
    package var completeCount: Int32?
    /// Ascending and disjoint. Incomplete, and to be ignored, if `packed` is set.
    package var batches: [ShareStateBatch]
    /// All ranges of a state that is too large for Kafka's format.
    package var packed: PackedRanges?
    /// The encoded `ShareCheckpoint`; empty if the last leader or coordinator did not maintain one.
    package var checkpoint = ByteSlice.empty

    package init(stateEpoch: Int32, startOffset: Int64?, completeCount: Int32? = nil, batches: [ShareStateBatch] = []) {
        self.stateEpoch = stateEpoch
        self.startOffset = startOffset
        self.completeCount = completeCount
        self.batches = batches
    }

    /// The ranges in either format.
    package var allBatches: AnySequence<ShareStateBatch> {
        packed.map { AnySequence($0.batches) } ?? AnySequence(batches)
    }

    /// The offset after the last record that the state covers.
    var endOffset: Int64 { max(startOffset ?? 0, packed?.endOffset ?? batches.last.map { $0.last + 1 } ?? 0) }

    /// Discards the state of all records from `end` on.
    mutating func truncate(to end: Int64) {
        startOffset = startOffset.map { min($0, end) }
        batches = ShareStateMerge.clipped(batches, below: end)
        packed?.truncate(to: end)
        completeCount = Int32(
            clamping: packed?.completeCount
                ?? batches.filter(\.state.isFinal).reduce(Int64(0)) { $0 + ($1.last - $1.first + 1) })
    }
}
