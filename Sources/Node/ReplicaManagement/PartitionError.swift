// Why a node does not do what is asked of one partition, and the codes by which Kafka's protocol says so to clients and
// to other nodes.

import Environment
package import KafkaProtocol
package import Log
package import Partitions

package enum PartitionError: Error, Hashable, Sendable {
    case unknownTopic
    case unknownPartition
    /// Only brokers change the topic.
    case internalTopic
    /// Records of a compacted topic are not deleted by offset.
    case compactedTopic
    case notAllowed
    case notLeader
    /// The client knows the leader in an epoch that is over.
    case formerLeaderEpoch
    /// The client knows an epoch that this node does not know yet.
    case futureLeaderEpoch
    /// A new leader does not know yet which records of earlier epochs are committed.
    case highWatermarkUnknown
    case offsetOutOfRange
    case damage
    /// A follower asks for records that are only in the bucket.
    case movedToBucket
    /// A search needs records from the bucket, which have not come in time.
    case bucketIsLate
    /// The log has failed, or cannot be read now.
    case storage

    package init(_ error: StorageError) {
        switch error {
        // The topic was deleted, or the replica has moved: the client must ask for the leader.
        case .closed: self = .notLeader
        case .corrupt: self = .damage
        case .inBucket: self = .bucketIsLate
        default: self = .storage
        }
    }

    package init(_ error: LogReadError) {
        switch error {
        case .offsetOutOfRange: self = .offsetOutOfRange
        case .damaged: self = .damage
        case .storage(let error): self.init(error)
        }
    }

    package var code: ErrorCode {
        switch self {
        case .unknownTopic, .unknownPartition: .unknownTopicOrPartition
        case .internalTopic: .invalidTopicException
        case .compactedTopic: .policyViolation
        case .notAllowed: .topicAuthorizationFailed
        case .notLeader: .notLeaderOrFollower
        case .formerLeaderEpoch: .fencedLeaderEpoch
        case .futureLeaderEpoch: .unknownLeaderEpoch
        case .highWatermarkUnknown: .offsetNotAvailable
        case .offsetOutOfRange: .offsetOutOfRange
        // Clients report CORRUPT_MESSAGE to their user and keep their position. They would retry KAFKA_STORAGE_ERROR
        // without end and without a message, and take an empty response for the end of the log.
        case .damage: .corruptMessage
        case .storage: .kafkaStorageError
        case .movedToBucket: .offsetMovedToTieredStorage
        case .bucketIsLate: .requestTimedOut
        }
    }

    /// The code for a client that may have named the topic by its id.
    package func code(usesTopicIds: Bool) -> ErrorCode {
        self == .unknownTopic && usesTopicIds ? .unknownTopicId : code
    }
}

extension AppendError {
    package var code: ErrorCode {
        switch self {
        case .notLeader: .notLeaderOrFollower
        // Clients try again after this error. They drop a record at POLICY_VIOLATION and THROTTLING_QUOTA_EXCEEDED.
        case .notEnoughReplicas, .queueIsFull, .idIsInTransaction, .earlierBatchFailed: .notEnoughReplicas
        case .notEnoughReplicasAfterAppend: .notEnoughReplicasAfterAppend
        case .outOfOrderSequence: .outOfOrderSequenceNumber
        case .fencedProducerEpoch: .invalidProducerEpoch
        case .fencedCoordinatorEpoch: .transactionCoordinatorFenced
        case .transactionIsOpen, .transactionIsUnknown: .invalidTxnState
        case .storage: .kafkaStorageError
        }
    }
}
