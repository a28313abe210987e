// Transactional producers for recorded requests: each id gets an identity of this cluster, and what its transaction
// must have.

import Basics
import Bytes
import KafkaProtocol

/// The producer of a request, wherever the request names it.
struct RecordedProducer: Hashable {
    var transactionalId: String
    var id: Int64
    var epoch: Int16

    init(_ transactionalId: String, _ id: Int64, _ epoch: Int16) {
        self.transactionalId = transactionalId
        self.id = id
        self.epoch = epoch
    }

    init?(_ exchange: Exchange) throws {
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

extension Exchange {
    /// INVALID_PRODUCER_EPOCH, INVALID_PRODUCER_ID_MAPPING and PRODUCER_FENCED: the producer was not the one of the id.
    var isOfWrongProducer: Bool { !errors.isDisjoint(with: [47, 49, 90]) }
}

extension Peer {
    /// Returns the identity of the producer with a transactional id.
    func beginProducer(_ transactionalId: String) throws -> InitProducerIdResponse {
        let request = FindCoordinatorRequest {
            $0.keyType = 1
            $0.coordinatorKeys = [transactionalId]
        }
        _ = try call(request, version: 6)
        return try whenLoaded { () -> (InitProducerIdResponse, ErrorCode) in
            let begin = InitProducerIdRequest {
                $0.transactionalId = transactionalId
                $0.transactionTimeoutMs = 60_000
            }
            let response = try call(begin, version: 5)
            // A topic that was just made has no coordinator for a moment, and nobody knows yet what a new node runs.
            let isPassing = [.notCoordinator, .coordinatorNotAvailable, .concurrentTransactions].contains(
                response.errorCode)
            return (response, isPassing ? .coordinatorLoadInProgress : response.errorCode)
        }
    }
}

extension Groundwork {
    /// Gives each transactional id that the exchanges name a producer here.
    mutating func makeProducers(_ exchanges: [Exchange]) throws {
        for exchange in exchanges {
            guard let producer = try RecordedProducer(exchange), !producer.transactionalId.isEmpty,
                rewriting.producers[producer.transactionalId] == nil
            else { continue }
            let identity = try peer.beginProducer(producer.transactionalId)
            rewriting.producers[producer.transactionalId] = (producer, identity.producerId, identity.producerEpoch)
        }
    }

    /// Creates the coordinators on this broker, the producer, and its transaction, for a single request.
    mutating func makeTransaction(for exchange: Exchange) throws {
        guard try RecordedProducer(exchange) != nil else { return }
        // NOT_COORDINATOR.
        let isElsewhere = exchange.errors.contains(16)
        for topic in ["__consumer_offsets", "__transaction_state"] { try make(topic, [[isElsewhere ? Self.other : 1]]) }
        guard !isElsewhere else { return }
        try makeProducers([exchange])
        try openTransaction(for: exchange)
    }

    /// Opens the transaction that a request expects.
    func openTransaction(for exchange: Exchange) throws {
        guard let producer = try RecordedProducer(exchange), let here = rewriting.producers[producer.transactionalId],
            exchange.key == .endTxn || exchange.key == .txnOffsetCommit, !exchange.isOfWrongProducer,
            !exchange.errors.contains(48)
        else { return }
        var group = "none"
        if exchange.key == .txnOffsetCommit { group = try exchange.request(TxnOffsetCommitRequest.self).groupId }
        let request = AddOffsetsToTxnRequest {
            $0.transactionalId = producer.transactionalId
            $0.producerId = here.id
            $0.producerEpoch = here.epoch
            $0.groupId = group
        }
        _ = try peer.whenLoaded { () -> (Void, ErrorCode) in ((), try peer.call(request, version: 4).errorCode) }
    }
}

extension Rewriting {
    /// Records the identity that this cluster gives a transactional id within a conversation.
    mutating func learnProducer(_ exchange: Exchange, here: ByteSlice) throws {
        let id = try exchange.request(InitProducerIdRequest.self).transactionalId ?? ""
        let theirs = try exchange.response(InitProducerIdResponse.self)
        var reader = ByteReader(here)
        _ = try ResponseHeader(from: &reader, version: exchange.key.responseHeaderVersion(exchange.turn.version))
        let ours = try InitProducerIdResponse(checking: &reader, version: exchange.turn.version)
        guard !id.isEmpty, theirs.errorCode == .none, ours.errorCode == .none else { return }
        producers[id] = (
            RecordedProducer(id, theirs.producerId, theirs.producerEpoch), ours.producerId, ours.producerEpoch
        )
    }

    /// Returns the frame of a transactional request with the producer of this cluster.
    func ofProducer(_ exchange: Exchange, _ frame: [UInt8]) throws -> [UInt8] {
        guard let producer = try RecordedProducer(exchange), let known = producers[producer.transactionalId] else {
            return frame
        }
        // Who was wrong is wrong again.
        let isWrong = exchange.isOfWrongProducer
        let id = exchange.errors.contains(49) ? known.id + 1 : known.id
        let epoch = isWrong ? known.epoch + 9 : known.epoch + (producer.epoch - known.there.epoch)
        let version = exchange.turn.version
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
