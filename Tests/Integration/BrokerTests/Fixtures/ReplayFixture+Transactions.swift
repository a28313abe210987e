// Recreates the transactional producers and open transactions that recorded requests need, and maps recorded producer
// IDs and epochs to those of the test cluster.

import Basics
import Bytes
import KafkaProtocol

/// The producer identity in a recorded transactional request.
struct RecordedProducer: Hashable {
    var transactionalId: String
    var id: Int64
    var epoch: Int16

    init(_ transactionalId: String, _ id: Int64, _ epoch: Int16) {
        self.transactionalId = transactionalId
        self.id = id
        self.epoch = epoch
    }

    init?(_ exchange: RecordedExchange) throws {
        switch exchange.key {
        case .addPartitionsToTxn:
            let request = try exchange.request(AddPartitionsToTxnRequest.self)
            guard let first = request.transactions.first else {
                transactionalId = request.v3AndBelowTransactionalId
                id = request.v3AndBelowProducerId
                epoch = request.v3AndBelowProducerEpoch
                return
            }
            transactionalId = first.transactionalId
            id = first.producerId
            epoch = first.producerEpoch
        case .addOffsetsToTxn:
            let request = try exchange.request(AddOffsetsToTxnRequest.self)
            transactionalId = request.transactionalId
            id = request.producerId
            epoch = request.producerEpoch
        case .endTxn:
            let request = try exchange.request(EndTxnRequest.self)
            transactionalId = request.transactionalId
            id = request.producerId
            epoch = request.producerEpoch
        case .txnOffsetCommit:
            let request = try exchange.request(TxnOffsetCommitRequest.self)
            transactionalId = request.transactionalId
            id = request.producerId
            epoch = request.producerEpoch
        default: return nil
        }
    }
}

extension RecordedExchange {
    /// Whether Kafka rejected the producer with INVALID_PRODUCER_EPOCH, INVALID_PRODUCER_ID_MAPPING or PRODUCER_FENCED.
    var hasInvalidProducer: Bool { !errors.isDisjoint(with: [47, 49, 90]) }
}

extension Peer {
    /// Initializes a transactional producer, retrying until its coordinator is ready.
    func initProducer(_ transactionalId: String) throws -> InitProducerIdResponse {
        let request = FindCoordinatorRequest {
            $0.keyType = 1
            $0.coordinatorKeys = [transactionalId]
        }
        _ = try call(request, version: 6)
        return try whenLoaded { () -> (InitProducerIdResponse, ErrorCode) in
            let initRequest = InitProducerIdRequest {
                $0.transactionalId = transactionalId
                $0.transactionTimeoutMs = 60_000
            }
            let response = try call(initRequest, version: 5)
            // A new state topic briefly has no coordinator, and a new node's software version is not known immediately.
            let isTransient = [.notCoordinator, .coordinatorNotAvailable, .concurrentTransactions].contains(
                response.errorCode)
            return (response, isTransient ? .coordinatorLoadInProgress : response.errorCode)
        }
    }
}

extension ReplayFixture {
    /// Initializes a producer in the test cluster for each transactional ID in the exchanges.
    mutating func makeProducers(_ exchanges: [RecordedExchange]) throws {
        for exchange in exchanges {
            guard let producer = try RecordedProducer(exchange), !producer.transactionalId.isEmpty,
                rewriter.producers[producer.transactionalId] == nil
            else { continue }
            let identity = try peer.initProducer(producer.transactionalId)
            rewriter.producers[producer.transactionalId] = (producer, identity.producerId, identity.producerEpoch)
        }
    }

    /// Creates the coordinator topics, the producer and the transaction for a standalone request.
    mutating func makeTransaction(for exchange: RecordedExchange) throws {
        guard try RecordedProducer(exchange) != nil else { return }
        // NOT_COORDINATOR.
        let isRemoteCoordinator = exchange.errors.contains(16)
        for topic in ["__consumer_offsets", "__transaction_state"] {
            try createTopic(topic, [[isRemoteCoordinator ? Self.otherBrokerId : 1]])
        }
        guard !isRemoteCoordinator else { return }
        try makeProducers([exchange])
        try openTransaction(for: exchange)
    }

    /// Opens the transaction that a request expects.
    func openTransaction(for exchange: RecordedExchange) throws {
        guard let producer = try RecordedProducer(exchange), let actual = rewriter.producers[producer.transactionalId],
            exchange.key == .endTxn || exchange.key == .txnOffsetCommit, !exchange.hasInvalidProducer,
            !exchange.errors.contains(48)
        else { return }
        var group = "none"
        if exchange.key == .txnOffsetCommit { group = try exchange.request(TxnOffsetCommitRequest.self).groupId }
        let request = AddOffsetsToTxnRequest {
            $0.transactionalId = producer.transactionalId
            $0.producerId = actual.id
            $0.producerEpoch = actual.epoch
            $0.groupId = group
        }
        _ = try peer.whenLoaded { () -> (Void, ErrorCode) in ((), try peer.call(request, version: 4).errorCode) }
    }
}

extension RequestRewriter {
    /// Remembers the producer ID and epoch that the test cluster assigned during a replayed session.
    mutating func learnProducer(_ exchange: RecordedExchange, actual: ByteSlice) throws {
        let id = try exchange.request(InitProducerIdRequest.self).transactionalId ?? ""
        let recordedResponse = try exchange.response(InitProducerIdResponse.self)
        var reader = ByteReader(actual)
        _ = try ResponseHeader(
            from: &reader, version: exchange.key.responseHeaderVersion(exchange.requestFrame.version))
        let actualResponse = try InitProducerIdResponse(checking: &reader, version: exchange.requestFrame.version)
        guard !id.isEmpty, recordedResponse.errorCode == .none, actualResponse.errorCode == .none else { return }
        producers[id] = (
            RecordedProducer(id, recordedResponse.producerId, recordedResponse.producerEpoch),
            actualResponse.producerId, actualResponse.producerEpoch
        )
    }

    /// Rewrites a transactional request to use the test cluster's producer ID and epoch.
    func rewriteProducer(_ exchange: RecordedExchange, _ frame: [UInt8]) throws -> [UInt8] {
        guard let producer = try RecordedProducer(exchange), let known = producers[producer.transactionalId] else {
            return frame
        }
        // An ID or epoch that was invalid in the recording must also be invalid in the replay.
        let isWrong = exchange.hasInvalidProducer
        let id = exchange.errors.contains(49) ? known.id + 1 : known.id
        let epoch = isWrong ? known.epoch + 9 : known.epoch + (producer.epoch - known.there.epoch)
        let version = exchange.requestFrame.version
        switch exchange.key {
        case .addPartitionsToTxn:
            return try edit(frame, AddPartitionsToTxnRequest.self, version) { request in
                request.v3AndBelowProducerId = id
                request.v3AndBelowProducerEpoch = epoch
                for index in request.transactions.indices {
                    request.transactions[index].producerId = id
                    request.transactions[index].producerEpoch = epoch
                }
            }
        case .addOffsetsToTxn:
            return try edit(frame, AddOffsetsToTxnRequest.self, version) {
                $0.producerId = id
                $0.producerEpoch = epoch
            }
        case .endTxn:
            return try edit(frame, EndTxnRequest.self, version) {
                $0.producerId = id
                $0.producerEpoch = epoch
            }
        case .txnOffsetCommit:
            return try edit(frame, TxnOffsetCommitRequest.self, version) {
                $0.producerId = id
                $0.producerEpoch = epoch
            }
        default: return frame
        }
    }
}
