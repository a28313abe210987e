// Descriptions of append errors, for log messages.

extension AppendError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .notLeader: "this node does not lead the partition any more"
        case .notEnoughReplicas: "fewer replicas are in sync than min.insync.replicas"
        case .notEnoughReplicasAfterAppend: "fewer replicas have the records than min.insync.replicas"
        case .outOfOrderSequence: "the sequence number of the producer is out of order"
        case .fencedProducerEpoch: "a newer producer has the same id"
        case .fencedCoordinatorEpoch: "a newer coordinator ended the transaction"
        case .transactionIsOpen: "the producer has a transaction open, and the record does not belong to it"
        case .transactionIsUnknown: "the coordinator of the transaction has not confirmed it"
        case .earlierBatchFailed: "an earlier batch must be retried first"
        case .queueIsFull: "the queue is full"
        case .idIsInTransaction: "an open transaction has a record with the same martlet-id"
        case .storage(let error): "\(error)"
        }
    }
}
