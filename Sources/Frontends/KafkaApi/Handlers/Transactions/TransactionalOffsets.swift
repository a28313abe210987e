// TxnOffsetCommit: group offsets that take effect when the producer's transaction commits. The group's
// `__consumer_offsets` partition joins the transaction like any other partition.

import Basics
import CoordinatorRuntime
import Groups
import KafkaProtocol
import Log
import Peers
import ReplicaManagement
import Transactions

enum TransactionalOffsetsHandler {
    /// The first version of the newer protocol, whose clients add no partitions (KIP-890).
    private static let firstVersionWithNewProtocol: Int16 = 5
    /// The first version that names topics by ID.
    fileprivate static let firstVersionWithTopicIds: Int16 = 6

    static func handle(_ request: TxnOffsetCommitRequest, call: Call) {
        let parts = ResolvedOffsetCommit(
            OffsetCommit(request), usesIds: call.version >= firstVersionWithTopicIds, view: call.shard.view)
        func respond(_ result: [OffsetCommit.Topic]) {
            call.respond(TxnOffsetCommitResponse(result, version: call.version))
        }
        func refuse(_ code: ErrorCode) { respond(parts.refused(code)) }
        // If no partition exists, all of them already have their errors.
        guard !parts.isEmpty else { return refuse(.unknownTopicOrPartition) }
        guard !request.groupId.isEmpty else { return refuse(.invalidGroupId) }
        guard let partition = CoordinatorTopic.groups.partition(of: request.groupId, in: call.shard.view) else {
            return refuse(.notCoordinator)
        }
        let write = { (permit: UInt64?) in
            let transaction = OffsetTransaction(
                producerId: request.producerId, epoch: request.producerEpoch, permit: permit)
            var client = call.groupClient()
            // The version of OffsetCommit whose errors the client knows. Since version 9 they include those of KIP-848
            // groups.
            client.version = call.version >= firstVersionWithTopicIds ? 9 : 8
            call.shard.groups.commit(parts, in: transaction, by: client, within: call.postDelay, completion: respond)
        }
        call.markWaiting()
        let producer = ProducerIdentity(id: request.producerId, epoch: request.producerEpoch)
        let isNew = call.version >= firstVersionWithNewProtocol
        call.shard.groups.admitTransaction(of: producer, in: partition, isNewProtocol: isNew) { admission in
            switch admission {
            case .failure(let error): refuse(error.code)
            case .success(.fenced): refuse(.invalidProducerEpoch)
            case .success(.known): write(nil)
            case .success(.needsCoordinator(let permit)):
                let offsets = TopicPartition(CoordinatorTopic.groups.name, partition)
                guard isNew || call.shard.transactions.verifiesPartitions else { return write(permit) }
                call.shard.transactions.addOrVerify(
                    [offsets], in: request.transactionalId, producer: producer, isNewProtocol: isNew
                ) { codes in
                    let code = codes[offsets] ?? .unknownServerError
                    if code == .none { write(permit) } else { refuse(code) }
                }
            }
        }
    }
}

extension ErrorCode {
    /// The error of a commit as the clients of `version` understand it.
    fileprivate func forVersion(_ version: Int16) -> ErrorCode {
        switch self {
        case .producerFenced: .invalidProducerEpoch
        // Old clients treat COORDINATOR_LOAD_IN_PROGRESS as fatal (KAFKA-7296).
        case .coordinatorLoadInProgress: version < 2 ? .coordinatorNotAvailable : self
        case .transactionAbortable: version < 4 ? .invalidTxnState : self
        // Clients of the older versions know members with a generation only (KIP-1319).
        case .staleMemberEpoch:
            version < TransactionalOffsetsHandler.firstVersionWithTopicIds ? .illegalGeneration : self
        default: self
        }
    }
}

extension OffsetCommit {
    fileprivate init(_ request: TxnOffsetCommitRequest) {
        let topics = request.topics.map { topic in
            Topic(
                topic.name, id: topic.topicId,
                partitions: topic.partitions.map {
                    .init(
                        $0.partitionIndex, offset: $0.committedOffset, leaderEpoch: $0.committedLeaderEpoch,
                        metadata: $0.committedMetadata)
                })
        }
        self.init(
            topics, of: request.groupId, by: request.memberId, instance: request.groupInstanceId,
            epoch: request.generationIdOrMemberEpoch)
    }
}

extension TxnOffsetCommitResponse {
    /// `version` is that of the request, whose clients do not know all errors.
    fileprivate init(_ result: [OffsetCommit.Topic], version: Int16) {
        self.init {
            $0.topics = result.map { topic in
                .init {
                    $0.name = topic.name
                    $0.topicId = topic.id
                    $0.partitions = topic.partitions.map { done in
                        .init {
                            $0.partitionIndex = done.index
                            $0.errorCode = done.error.forVersion(version)
                        }
                    }
                }
            }
        }
    }
}
