// The producer id and the sequence numbers (KIP-98), by which the broker stores a repeated batch only once.
//
// A batch gets its sequence number at its first sending. If the producer drops a batch after that, the numbers have a
// gap, and the broker rejects later batches. Then the producer needs a new id with new numbers. But after a lost
// response, other batches may be stored already, and under a new id the broker would store them again. So these batches
// keep their numbers until each has a final response or has expired. Until then the producer sends no new batches.

import Basics
import Environment
import KafkaConnection
import KafkaProtocol

/// The producer ID and epoch, and whether they are usable.
struct ProducerIdentity {
    enum State {
        /// The producer has no id.
        case missing
        case requested
        case valid(producerId: Int64, epoch: Int16)
        /// The sequence numbers have a gap. Batches with numbers are still sent with the old id; then the producer
        /// needs a new one.
        case broken(producerId: Int64, epoch: Int16)
        /// The brokers provide no id, and the settings do not require one.
        case unavailable
    }

    var state = State.missing
    /// Rises with each new id.
    private(set) var generation = 0

    var current: (producerId: Int64, epoch: Int16)? {
        switch state {
        case .valid(let producerId, let epoch), .broken(let producerId, let epoch): (producerId, epoch)
        case .missing, .requested, .unavailable: nil
        }
    }

    var isBroken: Bool { if case .broken = state { true } else { false } }

    mutating func begin(producerId: Int64, epoch: Int16) {
        state = .valid(producerId: producerId, epoch: epoch)
        generation += 1
    }

    /// Records that a batch with a sequence number was dropped.
    mutating func recordGap() {
        if case .valid(let producerId, let epoch) = state { state = .broken(producerId: producerId, epoch: epoch) }
    }
}

extension Producer {
    private var needsProducerId: Bool {
        if transaction != nil { return true }
        return switch (settings.idempotence, identity.state) {
        case (.off, _), (.automatic, .unavailable): false
        case (.automatic, _): settings.acks == -1
        case (.required, _): true
        }
    }

    /// Returns whether batches may be sent. Requests a producer id if one is needed.
    func hasProducerId() -> Bool {
        guard needsProducerId else { return true }
        // The EndTxn response supplies the ID and epoch for the next transaction.
        if let transaction { return hasIdentity(transaction) }
        if identity.isBroken, !active.contains(where: \.hasSequencedBatches) { identity.state = .missing }
        if identity.current != nil { return true }
        if case .missing = identity.state, active.contains(where: { $0.open != nil || !$0.closed.isEmpty }) {
            requestProducerId()
        }
        return false
    }

    private func requestProducerId() {
        identity.state = .requested
        let request = InitProducerIdRequest {
            $0.transactionalId = nil
            $0.transactionTimeoutMs = .max
        }
        client.request(request, to: .any, deadline: loop.now + settings.deliveryTimeout) { [self] result in
            identity.state = .missing
            switch result {
            case .success(let response) where !response.errorCode.isError:
                adopt(producerId: response.producerId, epoch: response.producerEpoch)
            case .success(let response) where response.errorCode.isRetriable: return retryProducerId()
            // During an outage the producer keeps asking. The records expire by their own deadlines.
            case .failure(.timedOut): return retryProducerId()
            case .success(let response):
                let isFinal = settings.idempotence == .required || Producer.fatalErrors.contains(response.errorCode)
                guard isFinal else { return retryProducerId() }
                continueWithoutId(.refused(response.errorCode, subject: "producer id", message: nil))
            case .failure(let error): continueWithoutId(error)
            }
            scheduleDrain()
        }
    }

    /// Begins with a new identity, whose sequence numbers begin at 0.
    func adopt(producerId: Int64, epoch: Int16) {
        identity.begin(producerId: producerId, epoch: epoch)
        for topic in topics.values { for queue in topic.queues { queue.nextSequence = 0 } }
    }

    /// Errors after which retrying cannot obtain a producer ID.
    private static let fatalErrors: Set<ErrorCode> = [
        .unsupportedVersion, .invalidRequest, .clusterAuthorizationFailed, .transactionalIdAuthorizationFailed,
    ]

    private func retryProducerId() { timer.set(loop.now + .milliseconds(100)) }

    /// Continues without sequence numbers, or fails all waiting records if the settings require them.
    private func continueWithoutId(_ error: ClientError) {
        guard settings.idempotence == .required else {
            identity.state = .unavailable
            return
        }
        for queue in active {
            close(queue)
            while !queue.closed.isEmpty {
                fail(queue.takeFirst(), queue: queue, error: error)
            }
        }
    }

    /// Writes a sequence number into a batch, unless it has one of the current identity.
    func stamp(_ batch: ClosedBatch, queue: PartitionQueue) {
        guard let current = identity.current, batch.sequenceGeneration != identity.generation else { return }
        batch.stamp(
            producerId: current.producerId, epoch: current.epoch, sequence: queue.nextSequence,
            generation: identity.generation)
        queue.nextSequence = Int32(
            truncatingIfNeeded: (Int64(queue.nextSequence) + Int64(batch.recordCount)) & 0x7fff_ffff)
    }
}
