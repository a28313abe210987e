// How a fetch finds the replicas of its partitions and reads their logs.
//
// `FetchReader` is a value that any thread may use, so that the pool reads what is not in memory and the loop does not wait for the
// disk. Sizes follow KIP-74: partitions are read in order until the limits are reached, and the first one with data gives at least
// one whole batch, even a larger one.

import Basics
import Bytes
import ClusterImage
import Configuration
import Environment
import Log
import Metadata
import Replicas
import Replication
import WireProtocol

/// What the response says of one partition, and what the broker needs to know about it.
struct PartitionFetchResult: Sendable {
    var data: FetchResponse.PartitionData
    /// Bytes of the record batches.
    var count = 0
    /// Bytes that count towards the client's `min_bytes`; see `LogRead`.
    var availableCount = 0
    var replica: Partition?
    var ahead: ReadAhead?
    /// Offset and high watermark of the follower that fetches, and the log end offset here.
    var follows: (offset: Offset, highWatermark: Offset, logEnd: Offset)?

    init(data: FetchResponse.PartitionData, replica: Partition? = nil) {
        self.data = data
        self.replica = replica
    }

    init(_ state: FetchSessionPartition, _ code: ErrorCode, _ image: PartitionImage? = nil) {
        data = FetchResponse.PartitionData {
            $0.partitionIndex = state.partition
            $0.errorCode = code
            $0.highWatermark = -1
            // As in Kafka's responses, the list is empty for unknown topics and partitions, and null for other errors.
            let isUnknown = code == .unknownTopicOrPartition || code == .unknownTopicId
            $0.abortedTransactions = isUnknown ? [] : nil
            $0.records = .bytes(.empty)
            if let image, code == .notLeaderOrFollower || code == .fencedLeaderEpoch {
                $0.currentLeader.leaderId = image.leader.rawValue
                $0.currentLeader.leaderEpoch = image.leaderEpoch.rawValue
            }
        }
    }

    /// A partition without records in this response, but with the state of its log.
    init(_ state: FetchSessionPartition, withoutRecordsOf replica: Partition) {
        data = FetchResponse.PartitionData {
            $0.partitionIndex = state.partition
            $0.highWatermark = replica.highWatermark.rawValue
            $0.lastStableOffset = replica.lastStableOffset.rawValue
            $0.logStartOffset = replica.log.startOffset.rawValue
            $0.abortedTransactions = nil
            $0.records = .bytes(.empty)
        }
    }

    /// Whether the client must get the response without waiting for more records.
    var isUrgent: Bool {
        data.errorCode.isError || data.divergingEpoch.epoch >= 0 || data.preferredReadReplica >= 0
    }

    /// Whether a follower does not know yet that records are committed (KIP-1166).
    var hasNewHighWatermark: Bool { follows.map { $0.highWatermark.rawValue < data.highWatermark } ?? false }

    /// Whether a follower will soon learn, or could learn now, that records are committed.
    var awaitsHighWatermark: Bool { hasNewHighWatermark || follows.map { $0.highWatermark < $0.offset } ?? false }
}

// MARK: Finding the replica

extension FetchOperation {
    /// Returns the replica to read, or the result of a partition that this broker does not read for the client.
    func find(_ state: FetchSessionPartition) -> FetchReader.Source {
        guard let topic = topic(of: state) else {
            return .result(PartitionFetchResult(state, usesTopicIds ? .unknownTopicId : .unknownTopicOrPartition))
        }
        guard let image = topic.image.partitions[state.partition] else {
            return .result(PartitionFetchResult(state, .unknownTopicOrPartition))
        }
        guard let replica = topic.replicas[state.partition] else {
            return .result(
                PartitionFetchResult(state, topic.missingReplicaError(of: state.partition, at: shard.node.nodeId), image))
        }
        let leaderEpoch = replica.leaderEpoch
        // Consumers that know of racks may read from a follower (KIP-392).
        let mayReadFollower = follower == nil && call.version >= 11
        guard let epoch = leaderEpoch ?? (mayReadFollower ? replica.follower?.epoch : nil) else {
            return .result(PartitionFetchResult(state, .notLeaderOrFollower, image))
        }
        if let code = epoch.error(forClientIn: state.currentLeaderEpoch) {
            return .result(PartitionFetchResult(state, code, image))
        }
        if let follower {
            if isThrottled(follower, replica, topic) { return .result(throttledResult(state, replica)) }
        } else if leaderEpoch != nil, let nearer = nearerReplica(to: state, replica) {
            var result = PartitionFetchResult(state, withoutRecordsOf: replica)
            result.data.preferredReadReplica = nearer.rawValue
            return .result(result)
        }
        return .replica(state, replica)
    }

    /// Returns an in-sync follower in the consumer's rack; nil if the consumer should read from this leader.
    private func nearerReplica(to state: FetchSessionPartition, _ replica: Partition) -> NodeId? {
        guard !request.rackId.isEmpty, FetchOperation.selectsByRack(shard.node.configuration) else { return nil }
        let view = shard.view
        guard view.image.brokers[shard.node.nodeId]?.rack != request.rackId, let leader = replica.leader else { return nil }
        return leader.followersHolding(Offset(state.fetchOffset)).first { id in
            view.eligibleEpoch(of: id) != nil && view.image.brokers[id]?.rack == request.rackId
        }
    }

    /// Whether `replica.selector.class` names Kafka's selector by rack.
    private static func selectsByRack(_ node: NodeConfiguration) -> Bool {
        node["replica.selector.class"]?.hasSuffix("RackAwareReplicaSelector") ?? false
    }
}

// MARK: Reading the log

/// Reads the partitions of a fetch once.
struct FetchReader: Sendable {
    /// Bytes that one job of the pool brings into memory at most, since other jobs wait meanwhile.
    static let coldBytesMax = 8 << 20

    enum Source: Sendable {
        /// The result is known without a read.
        case result(PartitionFetchResult)
        case replica(FetchSessionPartition, Partition)
    }

    /// End of the records that the client may read.
    enum Limit {
        /// For followers.
        case logEnd
        case highWatermark
        case lastStable
    }

    let partitions: [Source]
    let limit: Limit
    let bytesMax: Int
    let logger: Logger

    /// Returns one result for each partition; nil if some data is not in memory and `access` forbids to wait for the disk.
    func read(_ access: DiskAccess) -> [PartitionFetchResult]? {
        var budget = access == .mayBlock ? min(bytesMax, FetchReader.coldBytesMax) : bytesMax
        var results: [PartitionFetchResult] = []
        results.reserveCapacity(partitions.count)
        var isFirst = true
        for partition in partitions {
            switch partition {
            case .result(let result): results.append(result)
            case .replica(let state, let replica):
                guard let result = read(state, replica, budget: budget, isFirst: isFirst, access) else { return nil }
                let count = result.count
                results.append(result)
                budget = max(0, budget - count)
                isFirst = isFirst && count == 0
            }
        }
        return results
    }

    private func read(
        _ state: FetchSessionPartition, _ replica: Partition, budget: Int, isFirst: Bool, _ access: DiskAccess
    ) -> PartitionFetchResult? {
        let highWatermark = replica.highWatermark
        let lastStable = replica.lastStableOffset
        // A consumer can be ahead of the high watermark that a follower knows (KIP-392). It waits, as at the end of the log.
        let limit =
            switch self.limit {
            case .logEnd: replica.log.endOffset
            case .highWatermark: highWatermark
            case .lastStable: lastStable
            }
        var result = PartitionFetchResult(
            data: FetchResponse.PartitionData { $0.partitionIndex = state.partition }, replica: replica)
        result.data.records = .bytes(.empty)
        result.data.abortedTransactions = nil
        result.data.highWatermark = highWatermark.rawValue
        result.data.lastStableOffset = lastStable.rawValue
        if self.limit == .logEnd {
            result.follows = (Offset(state.fetchOffset), Offset(state.clientHighWatermark), limit)
        }
        if let diverging = replica.divergence(state) {
            result.data.divergingEpoch = diverging
            result.data.logStartOffset = replica.log.startOffset.rawValue
            return result
        }
        do throws(LogReadError) {
            let read = try replica.log.read(
                from: Offset(state.fetchOffset), limit: limit, countMax: min(Int(max(0, state.bytesMax)), budget),
                wholeFirst: isFirst, access)
            result.data.logStartOffset = read.startOffset.rawValue
            if self.limit == .lastStable {
                result.data.abortedTransactions = try abortedTransactions(in: read, replica, access)
            }
            result.count = read.count
            result.availableCount = read.availableCount
            result.ahead = read.ahead
            if let region = read.region { result.data.records = .pieces([.file(region)]) }
            if access == .mayBlock { result.ahead?.begin() }
            return result
        } catch {
            return errorResult(state, replica, error)
        }
    }

    /// Returns the result of a read that failed; nil if the pool must repeat it.
    private func errorResult(
        _ state: FetchSessionPartition, _ replica: Partition, _ failure: LogReadError
    ) -> PartitionFetchResult? {
        switch failure {
        case .offsetOutOfRange: return PartitionFetchResult(state, .offsetOutOfRange)
        case .storage(.file(let error)) where error.kind == .wouldBlock: return nil
        // The topic was deleted, or the replica has moved: the client must ask for the leader.
        case .storage(.closed): return PartitionFetchResult(state, .notLeaderOrFollower)
        case .damaged(let damage, let path):
            logger.error(
                "fetch", "the log is damaged",
                [
                    ("partition", "\(replica.id)"), ("file", path), ("position", "\(damage.bytes.lowerBound)"),
                    ("offset", "\(state.fetchOffset)"), ("until", "\(damage.offsets.upperBound)"),
                    ("reason", damage.cause.description),
                ])
            // Clients report CORRUPT_MESSAGE to their user and keep their position. They would retry KAFKA_STORAGE_ERROR without
            // end and without a message, and take an empty response for the end of the log.
            return PartitionFetchResult(state, .corruptMessage)
        case .storage(let error):
            logger.error("fetch", "cannot read the log", [("partition", "\(replica.id)"), ("reason", "\(error)")])
            if case .corrupt = error { return PartitionFetchResult(state, .corruptMessage) }
            return PartitionFetchResult(state, .kafkaStorageError)
        }
    }

    /// Returns the aborted transactions whose records the client must skip.
    private func abortedTransactions(
        in read: LogRead, _ replica: Partition, _ access: DiskAccess
    ) throws(LogReadError) -> [FetchResponse.AbortedTransaction] {
        do {
            return try replica.log.abortedTransactions(in: read, mayWait: access == .mayBlock).map { transaction in
                FetchResponse.AbortedTransaction {
                    $0.producerId = transaction.producerId
                    $0.firstOffset = transaction.firstOffset.rawValue
                }
            }
        } catch {
            throw .storage(error)
        }
    }
}

extension Partition {
    /// Returns the epoch and offset up to which the log of the client can agree with this one; nil if they agree (KIP-595).
    func divergence(_ state: FetchSessionPartition) -> FetchResponse.EpochEndOffset? {
        guard state.lastFetchedEpoch >= 0 else { return nil }
        return divergence(of: LeaderEpoch(state.lastFetchedEpoch), before: Offset(state.fetchOffset)).map { found in
            FetchResponse.EpochEndOffset {
                $0.epoch = found.epoch.rawValue
                $0.endOffset = found.end.rawValue
            }
        }
    }
}
