// Consecutive records of a window that are alike. The runs of a window follow each other without holes, so that thousands of records that were
// delivered together cost as much as one.

import Basics

/// What a member says of a record that it has. The numbers are those of the protocol.
package enum AcknowledgeType: Int8, Sendable {
    /// The log has no record at this offset.
    case gap = 0
    case accept
    /// Another member shall get it.
    case release
    /// Nobody can process it.
    case reject
    /// The member needs more time.
    case renew
}

/// Why a record was given up. The numbers are those of the stored state.
package enum DeadLetterCause: Int8, CaseIterable, Sendable {
    case rejected = 0
    case tooManyDeliveries
    case expired
    /// It was the oldest of a queue beyond its limit.
    case overflow
}

/// The state of a record, and what belongs to it.
struct ShareCondition: Hashable, Sendable {
    enum Storage: Hashable, Sendable {
        case stored
        /// The next write takes the record.
        case changed
        /// The write in flight has the record.
        case inWrite
    }

    var state = ShareRecordState.available
    /// How often the record was delivered.
    var deliveryCount: Int16 = 0
    /// The holder of an acquired record: a member on one connection. Of an available record the holder that had it last, or 0.
    var holder: Int32 = 0
    /// What the holder said of an acquired record. It has no effect before it is stored.
    var acknowledgeType: AcknowledgeType?
    var storage = Storage.stored
    /// Why the record is archiving, or archived without a dead letter.
    var cause: DeadLetterCause?
    /// The holder has accepted the record, and that could not be stored. So the delivery was no failure.
    var wasAccepted = false
    /// Deliveries that were no failures. Only the leader that has seen them knows them.
    var excusedCount: Int16 = 0
    /// How many records were delivered together with this one, itself included. 0 for a record that has not failed often.
    var companionCount: Int32 = 0
    /// End of the lock of an acquired record.
    var lockEnd = Instant.none
    /// When the delay of an available record ends; `.none` if it has no delay.
    var notBefore = Instant.none
    /// From when on the record is given up instead of delivered.
    var expiry = Instant.distantFuture

    /// Deliveries that count against the limit.
    var failureCount: Int16 { deliveryCount - min(excusedCount, deliveryCount) }
    /// Whether the record is with a member that has said nothing of it.
    var isHeld: Bool { state == .acquired && acknowledgeType == nil }

    /// Archives a record that the log does not have any more, or never had. The delivery count stays, since of two stored states
    /// the one with more deliveries wins (`ShareStateMerge`).
    mutating func archive() {
        let count = deliveryCount
        self = ShareCondition()
        (state, storage, deliveryCount) = (.archived, .changed, count)
    }

    /// Forgets what nobody needs of a record that is done and stored, so that all such records form one run.
    mutating func finish() {
        self = ShareCondition()
        state = .archived
    }

    var isDeliverable: Bool { state == .available && notBefore == .none }
    var isDelayed: Bool { state == .available && notBefore != .none }

    /// Whether a member gets the record that shall get none which `avoided` had last.
    func isDeliverable(avoiding avoided: Int32?) -> Bool { isDeliverable && holder != avoided }
}

struct ShareRun: Hashable, Sendable {
    /// `first <= last`.
    var first: Int64
    var last: Int64
    var condition: ShareCondition

    var count: Int { Int(last - first + 1) }

    /// How many records the last delivery of these ones had. Only the run tells it after the limit of deliveries was lowered.
    var companionCount: Int { condition.companionCount > 0 ? Int(condition.companionCount) : count }
}

extension Instant {
    /// Before every time of a clock.
    static let none = Instant(nanoseconds: .min)
}

/// What some runs have, so that a search can pass over them.
struct RunSummary: Sendable {
    struct Kinds: OptionSet, Sendable {
        let rawValue: UInt8

        static let unfinished = Kinds(rawValue: 1)
        /// Delayed or not.
        static let available = Kinds(rawValue: 2)
        static let deliverable = Kinds(rawValue: 4)
        static let acquired = Kinds(rawValue: 8)
        /// Archiving, and stored so.
        static let needsLetter = Kinds(rawValue: 16)
        static let changed = Kinds(rawValue: 32)
        static let inWrite = Kinds(rawValue: 64)
    }

    var kinds: Kinds = []
    /// The first end of a lock or a delay, or the first expiry of an available record.
    var deadline = Instant.distantFuture

    init() {}

    init(_ condition: ShareCondition) {
        switch condition.state {
        case .available:
            kinds = condition.isDelayed ? [.unfinished, .available] : [.unfinished, .available, .deliverable]
            deadline = condition.isDelayed ? min(condition.notBefore, condition.expiry) : condition.expiry
        case .acquired:
            kinds = [.unfinished, .acquired]
            if condition.isHeld { deadline = condition.lockEnd }
        case .archiving: kinds = condition.storage == .stored ? [.unfinished, .needsLetter] : .unfinished
        case .acknowledged, .archived: break
        }
        if condition.storage != .stored { kinds.formUnion(condition.storage == .changed ? .changed : .inWrite) }
    }

    static func + (left: RunSummary, right: RunSummary) -> RunSummary {
        var sum = left
        (sum.kinds, sum.deadline) = (left.kinds.union(right.kinds), min(left.deadline, right.deadline))
        return sum
    }
}

/// What the records of a window wait for.
package struct ShareCounts: Hashable, Sendable {
    /// With members.
    package var acquired = 0
    /// Free for any member, and never delivered: the window has them since their keys or their expiries were read.
    package var fresh = 0
    /// Delivered before, and free for any member.
    package var available = 0
    /// Waiting for their next delivery.
    package var delayed = 0
    /// Waiting for their dead letters.
    package var archiving = 0
    /// Done, behind a record that is not.
    package var complete = 0

    package init() {}

    package var unfinished: Int { acquired + fresh + available + delayed + archiving }

    mutating func add(_ count: Int, _ condition: ShareCondition) {
        switch condition.state {
        case .available where condition.isDelayed: delayed += count
        case .available: if condition.deliveryCount == 0 { fresh += count } else { available += count }
        case .acquired: acquired += count
        case .archiving: archiving += count
        case .acknowledged, .archived: complete += count
        }
    }
}
