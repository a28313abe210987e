// Prevents hanging transactions (KIP-890): a producer may start a transaction in a log only after the coordinator has
// confirmed it.
//
// A permit is the equivalent of Kafka's verification guard and is tied to one verification with the coordinator. A
// transaction marker invalidates it. Otherwise, a late batch from the completed transaction would start a new one that
// no coordinator would ever end.
//
// The leader acquires the permit before it contacts the coordinator, and presents it with the batch once the
// coordinator has confirmed.

import Basics
import Records

/// The source of a batch, which determines how the log validates it.
package enum AppendOrigin: Hashable, Sendable {
    /// A producer. Its batches have sequence numbers, and the first one of a transaction needs a permit.
    case producer(permit: UInt64? = nil)
    /// A coordinator that writes for a transactional producer. The first batch of a transaction needs a permit, too.
    case coordinator(permit: UInt64? = nil)
    /// The transaction coordinator, writing a marker. `version` is the transaction's `transaction.version`.
    case marker(version: Int16)
    /// A delay log (the internal log that holds delayed records) releasing due records. Its sequence numbers increase
    /// but may have gaps. It retries each batch until it is stored before sending the next.
    case delayLog
    /// The caller has checked the batch.
    case trusted

    /// Whether a queue's length limits can reject the batch.
    var isSubjectToQueueLimits: Bool { if case .producer = self { true } else { self == .delayLog } }

    fileprivate var permit: UInt64? {
        switch self {
        case .producer(let permit), .coordinator(let permit): permit
        case .marker, .delayLog, .trusted: nil
        }
    }
}

/// Whether a transactional batch must be verified before it is appended.
package enum TransactionAdmission: Hashable, Sendable {
    /// No verification is needed: the transaction is already open in this log, or the batch repeats an earlier sequence
    /// number.
    case known
    /// The coordinator must confirm the transaction. After that the log accepts the batch with this permit.
    case needsCoordinator(permit: UInt64)
    /// A producer with a newer epoch has already written to the log.
    case fenced
}

/// The outstanding permits of one log, at most one per producer.
struct TransactionPermits: Sendable {
    private struct Permit {
        var number: UInt64
        var epoch: Int16
        /// The lowest sequence number that requested the permit. If that batch fails, a later one must not start the
        /// transaction.
        var lowestSequence: Int32
        var isTransactionV2: Bool
        /// The time of the first `expire` call after the permit was last requested; nil until then.
        var lastSeen: Timestamp?
    }

    /// The number of recent permits that are always kept. A failed verification leaves its permit behind, so older ones
    /// are dropped when there are twice as many.
    private static let keptCount: UInt64 = 5000

    private var byProducer: [Int64: Permit] = [:]
    private var nextNumber: UInt64 = 0

    /// Returns the producer's outstanding permit, creating one if necessary.
    mutating func acquire(_ producerId: Int64, epoch: Int16, sequence: Int32, isTransactionV2: Bool) -> UInt64 {
        if var existing = byProducer[producerId] {
            if epoch > existing.epoch {
                existing.epoch = epoch
                existing.lowestSequence = sequence
            } else if epoch == existing.epoch {
                existing.lowestSequence = min(existing.lowestSequence, sequence)
            }
            existing.isTransactionV2 = isTransactionV2
            existing.lastSeen = nil
            byProducer[producerId] = existing
            return existing.number
        }
        nextNumber += 1
        if byProducer.count >= 2 * TransactionPermits.keptCount {
            let oldest = nextNumber - TransactionPermits.keptCount
            byProducer = byProducer.filter { $0.value.number >= oldest }
        }
        byProducer[producerId] = Permit(
            number: nextNumber, epoch: epoch, lowestSequence: sequence, isTransactionV2: isTransactionV2)
        return nextNumber
    }

    /// Returns the reason to reject a transaction's first batch, or nil if it may be appended. `isUnknownProducer`
    /// means that the log has no state for the producer.
    func rejection(of header: BatchHeader, origin: AppendOrigin, isUnknownProducer: Bool) -> ProducerStates
        .AppendDecision?
    {
        guard origin != .trusted else { return nil }
        guard let permit = byProducer[header.producerId], permit.number == origin.permit else {
            return .transactionIsUnknown
        }
        guard case .producer = origin else { return nil }
        if permit.isTransactionV2, isUnknownProducer, header.baseSequence != 0 { return .outOfOrder }
        return header.baseSequence > permit.lowestSequence ? .outOfOrder : nil
    }

    /// Removes the producer's permit when `batch` starts or ends a transaction.
    mutating func remove(for batch: RecordBatch, origin: AppendOrigin) {
        let header = batch.header
        guard !byProducer.isEmpty, header.isTransactional, let permit = byProducer[header.producerId] else { return }
        // A version 2 marker carries the next transaction's epoch, so the permit may belong to that transaction.
        if header.isControl, case .marker(2...) = origin, header.producerEpoch == permit.epoch { return }
        byProducer[header.producerId] = nil
    }

    /// Removes permits that were last requested at least `limit` ago.
    mutating func expire(at now: Timestamp, after limit: Duration) {
        let oldest = Timestamp(milliseconds: now.milliseconds - limit.wholeMilliseconds)
        for (id, permit) in byProducer {
            if let lastSeen = permit.lastSeen {
                if lastSeen <= oldest { byProducer[id] = nil }
            } else {
                byProducer[id]?.lastSeen = now
            }
        }
    }
}
