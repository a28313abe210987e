// Which producers may begin a transaction in a log: those of whose transaction the coordinator knows, so that somebody
// ends it (KIP-890).
//
// A permit belongs to one question to the coordinator, as Kafka's verification guard does. A transaction marker removes
// it: otherwise a late batch of the ended transaction would begin one that no coordinator ends.

import Basics
import Records

/// Where a batch comes from, which decides what the log checks.
package enum AppendOrigin: Hashable, Sendable {
    /// A producer. Its batches have sequence numbers, and the first one of a transaction needs a permit.
    case producer(permit: UInt64? = nil)
    /// A coordinator that writes for a transactional producer. The first batch of a transaction needs a permit, too.
    case coordinator(permit: UInt64? = nil)
    /// The coordinator that ends a transaction. `version` is the protocol of the transaction, as `transaction.version`
    /// counts.
    case marker(version: Int16)
    /// A waiting log, whose sequence numbers rise and may have gaps. It sends a batch again until it is stored, and no
    /// later one before.
    case waitingLog
    /// The caller has checked the batch.
    case trusted

    /// Whether the limits of a queue can refuse the batch.
    var needsDiskSpace: Bool { if case .producer = self { true } else { self == .waitingLog } }

    fileprivate var permit: UInt64? {
        switch self {
        case .producer(let permit), .coordinator(let permit): permit
        case .marker, .waitingLog, .trusted: nil
        }
    }
}

/// What a transactional batch needs before it is appended.
package enum TransactionAdmission: Hashable, Sendable {
    /// Nothing: the log has an open transaction of the producer.
    case known
    /// The coordinator must confirm the transaction. After that the log accepts the batch with this permit.
    case needsCoordinator(permit: UInt64)
    /// A later instance of the producer has written already.
    case fenced
}

struct TransactionPermits: Sendable {
    private struct Permit {
        var number: UInt64
        var epoch: Int16
        /// The lowest sequence number that was asked for: if an earlier batch fails, no later one may begin the
        /// transaction.
        var lowestSequence: Int32
        var isNewProtocol: Bool
        /// The time of the first `expire` after the permit was last asked for; nil until then.
        var lastSeen: Timestamp?
    }

    private var byProducer: [Int64: Permit] = [:]
    private var nextNumber: UInt64 = 0

    /// Returns the permit for a batch: a new one, or the one that an earlier batch has asked for.
    mutating func ask(_ producerId: Int64, epoch: Int16, sequence: Int32, isNewProtocol: Bool) -> UInt64 {
        if var known = byProducer[producerId] {
            if epoch > known.epoch {
                known.epoch = epoch
                known.lowestSequence = sequence
            } else if epoch == known.epoch {
                known.lowestSequence = min(known.lowestSequence, sequence)
            }
            known.isNewProtocol = isNewProtocol
            known.lastSeen = nil
            byProducer[producerId] = known
            return known.number
        }
        nextNumber += 1
        byProducer[producerId] = Permit(
            number: nextNumber, epoch: epoch, lowestSequence: sequence, isNewProtocol: isNewProtocol)
        return nextNumber
    }

    /// Decides whether the first batch of a transaction may be appended; nil if so. `isUnknown`: the log knows nothing
    /// of the producer.
    func rejection(of header: BatchHeader, origin: AppendOrigin, isUnknown: Bool) -> ProducerStates.Verdict? {
        guard origin != .trusted else { return nil }
        guard let permit = byProducer[header.producerId], permit.number == origin.permit else {
            return .transactionIsUnknown
        }
        guard case .producer = origin else { return nil }
        if permit.isNewProtocol, isUnknown, header.baseSequence != 0 { return .outOfOrder }
        return header.baseSequence > permit.lowestSequence ? .outOfOrder : nil
    }

    /// Removes the permit, since `batch` begins the transaction, or ends one.
    mutating func remove(for batch: RecordBatch, origin: AppendOrigin) {
        let header = batch.header
        guard !byProducer.isEmpty, header.isTransactional, let permit = byProducer[header.producerId] else { return }
        // This marker has the epoch of the next transaction, whose permit it may be.
        if header.isControl, case .marker(2...) = origin, header.producerEpoch == permit.epoch { return }
        byProducer[header.producerId] = nil
    }

    /// Forgets permits that were asked for at least `limit` ago.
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
