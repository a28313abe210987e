// Idempotence (KIP-98): the producer ID and sequence numbers that let the broker deduplicate retried batches.
//
// A batch is assigned its sequence number when it is first sent. Dropping it after that leaves a sequence gap, so the
// broker rejects later batches and the producer needs a new ID. However, batches whose responses were lost may already
// be stored, and resending them under a new ID would duplicate them. They therefore keep their sequence numbers until
// each has a final response or expires. No new batches are sent until then.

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
        /// The sequence has a gap. Already sequenced batches are still sent with the old ID, after which the producer
        /// requests a new one.
        case sequenceGap(producerId: Int64, epoch: Int16)
        /// The brokers cannot allocate a producer ID, and the settings do not require idempotence.
        case unavailable
    }

    var state = State.missing
    /// Incremented whenever a new producer ID or epoch is adopted.
    private(set) var generation = 0

    var current: (producerId: Int64, epoch: Int16)? {
        switch state {
        case .valid(let producerId, let epoch), .sequenceGap(let producerId, let epoch): (producerId, epoch)
        case .missing, .requested, .unavailable: nil
        }
    }

    var hasSequenceGap: Bool { if case .sequenceGap = state { true } else { false } }

    mutating func begin(producerId: Int64, epoch: Int16) {
        state = .valid(producerId: producerId, epoch: epoch)
        generation += 1
    }

    /// Records that a batch with a sequence number was dropped.
    mutating func recordGap() {
        if case .valid(let producerId, let epoch) = state { state = .sequenceGap(producerId: producerId, epoch: epoch) }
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
    func ensureProducerId() -> Bool {
        guard needsProducerId else { return true }
        // The EndTxn response supplies the ID and epoch for the next transaction.
        if let transaction { return ensureTransactionalIdentity(transaction) }
        if identity.hasSequenceGap, !active.contains(where: \.hasSequencedBatches) { identity.state = .missing }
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
            // Keep retrying during an outage. Records expire according to their own deadlines.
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

    /// Adopts a new producer ID and epoch, and resets all sequence numbers to 0.
    func adopt(producerId: Int64, epoch: Int16) {
        identity.begin(producerId: producerId, epoch: epoch)
        for topic in topics.values { for queue in topic.queues { queue.nextSequence = 0 } }
    }

    /// Errors after which retrying cannot obtain a producer ID.
    private static let fatalErrors: Set<ErrorCode> = [
        .unsupportedVersion, .invalidRequest, .clusterAuthorizationFailed, .transactionalIdAuthorizationFailed,
    ]

    private func retryProducerId() { timer.set(loop.now + .milliseconds(100)) }

    /// Falls back to non-idempotent sends, or fails all queued records if idempotence is required.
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

    /// Assigns a sequence number to a batch, unless it already has one for the current producer ID and epoch.
    func assignSequence(_ batch: ClosedBatch, queue: PartitionQueue) {
        guard let current = identity.current, batch.sequenceGeneration != identity.generation else { return }
        batch.setProducerState(
            producerId: current.producerId, epoch: current.epoch, sequence: queue.nextSequence,
            generation: identity.generation)
        queue.nextSequence = Int32(
            truncatingIfNeeded: (Int64(queue.nextSequence) + Int64(batch.recordCount)) & 0x7fff_ffff)
    }
}
