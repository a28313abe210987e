// TxnOffsetCommit: offsets of a group that count when the transaction of a producer is committed. The group's partition takes part in the
// transaction, as any other one does.

import Basics
import ClusterImage
import Coordination
import Coordinators
import Groups
import Log
import Peers
import Replicas
import Transactions
import WireProtocol

enum TransactionalOffsetsHandler {
    /// The first version of the newer protocol, whose clients add no partitions (KIP-890).
    private static let firstVersionWithNewProtocol: Int16 = 5
    /// The first version that names topics by id.
    fileprivate static let firstVersionWithTopicIds: Int16 = 6

    static func handle(_ request: TxnOffsetCommitRequest, _ call: Call) {
        let parts = CommitParts(
            OffsetCommitRequest(request), usesIds: call.version >= firstVersionWithTopicIds, call.shard.view)
        func answer(_ response: OffsetCommitResponse) {
            call.answer(TxnOffsetCommitResponse(parts.complete(response), version: call.version))
        }
        func refuse(_ code: ErrorCode) { answer(.error(parts.known, code)) }
        guard !parts.known.topics.isEmpty else { return answer(OffsetCommitResponse()) }
        guard !request.groupId.isEmpty else { return refuse(.invalidGroupId) }
        guard let partition = CoordinatorTopic.groups.partition(of: request.groupId, in: call.shard.view) else {
            return refuse(.notCoordinator)
        }
        let write = { (permit: UInt64?) in
            let transaction = OffsetTransaction(producerId: request.producerId, epoch: request.producerEpoch, permit: permit)
            commit(parts.known, in: transaction, call, then: answer)
        }
        call.waitsForOthers()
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
                call.shard.transactions.confirm([offsets], in: request.transactionalId, producer, isNewProtocol: isNew) { codes in
                    let code = codes[offsets] ?? .unknownServerError
                    if code == .none { write(permit) } else { refuse(code) }
                }
            }
        }
    }

    private static func commit(
        _ request: OffsetCommitRequest, in transaction: OffsetTransaction, _ call: Call,
        then: @escaping (OffsetCommitResponse) -> Void
    ) {
        var client = call.groupClient()
        // The version of OffsetCommit whose errors the client knows. Since version 9 they include those of KIP-848 groups.
        client.version = call.version >= firstVersionWithTopicIds ? 9 : 8
        let asked = client
        call.askCoordinator(of: request.groupId) { core, token, moment in
            core.commitOffsets(request, in: transaction, asked, token, moment)
        } then: { outcome in
            then(outcome.reply { .error(request, $0) })
        }
    }
}

extension ErrorCode {
    /// The error of a commit as the clients of `version` understand it.
    fileprivate func of(_ version: Int16) -> ErrorCode {
        switch self {
        case .producerFenced: .invalidProducerEpoch
        // Old clients end at an error while the coordinator loads (KAFKA-7296).
        case .coordinatorLoadInProgress: version < 2 ? .coordinatorNotAvailable : self
        case .transactionAbortable: version < 4 ? .invalidTxnState : self
        // Clients of the older versions know members with a generation only (KIP-1319).
        case .staleMemberEpoch: version < TransactionalOffsetsHandler.firstVersionWithTopicIds ? .illegalGeneration : self
        default: self
        }
    }
}

extension OffsetCommitRequest {
    fileprivate init(_ request: TxnOffsetCommitRequest) {
        self.init {
            $0.groupId = request.groupId
            $0.generationIdOrMemberEpoch = request.generationIdOrMemberEpoch
            $0.memberId = request.memberId
            $0.groupInstanceId = request.groupInstanceId
            $0.topics = request.topics.map { topic in
                OffsetCommitRequestTopic {
                    $0.name = topic.name
                    $0.topicId = topic.topicId
                    $0.partitions = topic.partitions.map { partition in
                        OffsetCommitRequestPartition {
                            $0.partitionIndex = partition.partitionIndex
                            $0.committedOffset = partition.committedOffset
                            $0.committedLeaderEpoch = partition.committedLeaderEpoch
                            $0.committedMetadata = partition.committedMetadata
                        }
                    }
                }
            }
        }
    }
}

extension TxnOffsetCommitResponse {
    /// `version` is that of the request, whose clients do not know all errors.
    fileprivate init(_ response: OffsetCommitResponse, version: Int16) {
        self.init {
            $0.topics = response.topics.map { topic in
                TxnOffsetCommitResponseTopic {
                    $0.name = topic.name
                    $0.topicId = topic.topicId
                    $0.partitions = topic.partitions.map { partition in
                        TxnOffsetCommitResponsePartition {
                            $0.partitionIndex = partition.partitionIndex
                            $0.errorCode = partition.errorCode.of(version)
                        }
                    }
                }
            }
        }
    }
}
