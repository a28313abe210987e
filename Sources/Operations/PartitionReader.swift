// How a read finds the replicas of its partitions and reads their logs.
//
// `PartitionReader` is a value that any thread may use, so that the pool reads what is not in memory and the loop does not wait for the
// disk. Sizes follow KIP-74: partitions are read in order until the limits are reached, and the first one with data gives at least
// one whole batch, even a larger one.

package import Basics
package import Bytes
import ClusterImage
import Configuration
import Environment
package import Log
import Metadata
package import Replicas
package import Replication

/// Where a client is in a partition. It names a negative epoch if it knows none.
package struct ReadPosition: Sendable {
    package var offset = Offset.zero
    package var bytesMax = 0
    /// The epoch in which it knows the leader.
    package var leaderEpoch = LeaderEpoch.none
    /// The epoch of the record before `offset`.
    package var lastEpoch = LeaderEpoch.none
    /// The high watermark that a follower knows (KIP-1166); the greatest offset if it does not wait for a higher one.
    package var highWatermark = Offset(.max)

    package init() {}
}

/// What a read has found in one partition.
package struct PartitionRead: Sendable {
    package var error: PartitionError?
    /// Set with an error that says that the client does not know the present leader.
    package var leader: (id: NodeId, epoch: LeaderEpoch)?
    package var highWatermark = Offset.none
    package var lastStable = Offset.none
    package var logStart = Offset.none
    /// The record batches.
    package var region: FileRegion?
    /// Transactions whose records the client must skip; nil unless it reads committed records only.
    package var aborted: [AbortedTransaction]?
    /// The epoch and offset up to which the log of the client can agree with this one; nil if they agree (KIP-595).
    package var divergence: (epoch: LeaderEpoch, end: Offset)?
    /// A follower in the client's rack, from which it should read (KIP-392).
    package var nearerReplica: NodeId?
    /// Set if the log was read.
    package var replica: Partition?
    /// Bytes of the record batches.
    package var count = 0
    /// Bytes that count towards what the client waits for; see `LogRead`.
    var availableCount = 0
    var ahead: ReadAhead?
    /// The offset whose records are on their way from the bucket.
    var awaited = Offset.none
    /// Whether the records come from the bucket, now or later.
    var isFromBucket = false
    /// Offset and high watermark of the follower that reads, and the log end offset here.
    var follows: (offset: Offset, highWatermark: Offset, logEnd: Offset)?

    fileprivate init() {}

    package init(_ error: PartitionError) { self.error = error }

    /// A partition without records in this read, but with the state of its log.
    package init(withoutRecordsOf replica: Partition) {
        (highWatermark, lastStable, logStart) = (replica.highWatermark, replica.lastStableOffset, replica.log.startOffset)
    }

    /// Whether the client must learn it without waiting for more records.
    package var isUrgent: Bool { error != nil || divergence?.epoch.rawValue ?? -1 >= 0 || nearerReplica != nil }

    /// Whether it has no more to say than offsets and records.
    package var isPlain: Bool { error == nil && divergence == nil && nearerReplica == nil && aborted?.isEmpty ?? true }

    /// Whether a follower does not know yet that records are committed (KIP-1166).
    package var hasNewHighWatermark: Bool { follows.map { $0.highWatermark < highWatermark } ?? false }

    /// Whether a follower will soon learn, or could learn now, that records are committed.
    var awaitsHighWatermark: Bool { hasNewHighWatermark || follows.map { $0.highWatermark < $0.offset } ?? false }
}

/// Reads some partitions once.
package struct PartitionReader: Sendable {
    /// Bytes that one job of the pool brings into memory at most, since other jobs wait meanwhile.
    static let coldBytesMax = 8 << 20

    package enum Source: Sendable {
        /// The result is known without a read.
        indirect case known(PartitionRead)
        case replica(Partition, ReadPosition)
    }

    /// End of the records that the client may read.
    package enum Limit: Sendable {
        /// For followers.
        case logEnd
        case highWatermark
        case lastStable
    }

    let sources: [Source]
    let limit: Limit
    let bytesMax: Int
    let logger: Logger

    /// Returns one result for each partition; nil if some data is not in memory and `access` forbids to wait for the disk.
    func read(_ access: DiskAccess, scratch: Memory? = nil) -> [PartitionRead]? {
        var budget = access == .mayBlock ? min(bytesMax, PartitionReader.coldBytesMax) : bytesMax
        var results: [PartitionRead] = []
        results.reserveCapacity(sources.count)
        var isFirst = true
        for source in sources {
            switch source {
            case .known(let result): results.append(result)
            case .replica(let replica, let position):
                guard let result = read(replica, position, budget: budget, isFirst: isFirst, access, scratch) else { return nil }
                let count = result.count
                results.append(result)
                budget = max(0, budget - count)
                isFirst = isFirst && count == 0
            }
        }
        return results
    }

    private func read(
        _ replica: Partition, _ position: ReadPosition, budget: Int, isFirst: Bool, _ access: DiskAccess, _ scratch: Memory?
    ) -> PartitionRead? {
        var result = PartitionRead()
        (result.highWatermark, result.lastStable, result.replica) = (replica.highWatermark, replica.lastStableOffset, replica)
        // A consumer can be ahead of the high watermark that a follower knows (KIP-392). It waits, as at the end of the log.
        let limit =
            switch self.limit {
            case .logEnd: replica.log.endOffset
            case .highWatermark: result.highWatermark
            case .lastStable: result.lastStable
            }
        if self.limit == .logEnd { result.follows = (position.offset, position.highWatermark, limit) }
        if let divergence = replica.divergence(from: position) {
            (result.divergence, result.logStart) = (divergence, replica.log.startOffset)
            return result
        }
        do throws(LogReadError) {
            let read = try replica.log.read(
                from: position.offset, limit: limit, countMax: min(position.bytesMax, budget), wholeFirst: isFirst, access,
                asksBucket: self.limit != .logEnd, scratch: scratch)
            if self.limit == .lastStable { result.aborted = try abortedTransactions(in: read, replica, access) }
            (result.logStart, result.region, result.ahead) = (read.startOffset, read.region, read.ahead)
            (result.count, result.availableCount, result.isFromBucket) = (read.count, read.availableCount, read.isFromBucket)
            if access == .mayBlock { result.ahead?.begin() }
            return result
        } catch {
            if case .storage(.file(let error)) = error, error.kind == .wouldBlock { return nil }
            if case .storage(.inBucket) = error {
                guard self.limit != .logEnd else { return PartitionRead(.movedToBucket) }
                (result.logStart, result.awaited, result.isFromBucket) = (replica.log.startOffset, position.offset, true)
                return result
            }
            log(error, replica, position)
            return PartitionRead(PartitionError(error))
        }
    }

    private func log(_ failure: LogReadError, _ replica: Partition, _ position: ReadPosition) {
        switch failure {
        case .offsetOutOfRange, .storage(.closed): break
        case .damaged(let damage, let path):
            logger.error(
                "fetch", "the log is damaged",
                [
                    ("partition", "\(replica.id)"), ("file", path), ("position", "\(damage.bytes.lowerBound)"),
                    ("offset", "\(position.offset)"), ("until", "\(damage.offsets.upperBound)"),
                    ("reason", damage.cause.description),
                ])
        case .storage(let error):
            logger.error("fetch", "cannot read the log", [("partition", "\(replica.id)"), ("reason", "\(error)")])
        }
    }

    private func abortedTransactions(
        in read: LogRead, _ replica: Partition, _ access: DiskAccess
    ) throws(LogReadError) -> [AbortedTransaction] {
        do {
            return try replica.log.abortedTransactions(in: read, mayWait: access == .mayBlock)
        } catch {
            throw .storage(error)
        }
    }
}

// MARK: Finding the replica

extension PartitionReader.Source {
    /// Finds the replica to read. A client that `mayUseFollower` reads from a follower, too, and is sent to one in its `rack` (KIP-392).
    package init(
        _ index: Int32, of topic: TopicView?, _ position: ReadPosition, mayUseFollower: Bool, rack: String, _ context: LoopContext
    ) {
        do throws(PartitionError) {
            let replica = try context.replica(index, of: topic)
            let leaderEpoch = replica.leaderEpoch
            guard let epoch = leaderEpoch ?? (mayUseFollower ? replica.follower?.epoch : nil) else { throw .notLeader }
            try epoch.check(position.leaderEpoch)
            guard leaderEpoch != nil, !rack.isEmpty, let nearer = replica.follower(in: rack, holding: position.offset, context)
            else {
                self = .replica(replica, position)
                return
            }
            var result = PartitionRead(withoutRecordsOf: replica)
            result.nearerReplica = nearer
            self = .known(result)
        } catch {
            var result = PartitionRead(error)
            if error == .notLeader || error == .formerLeaderEpoch {
                result.leader = topic?.image.partitions[index].map { ($0.leader, $0.leaderEpoch) }
            }
            self = .known(result)
        }
    }
}

extension Partition {
    /// Returns the epoch and offset up to which the log of a client can agree with this one; nil if they agree (KIP-595).
    package func divergence(from position: ReadPosition) -> (epoch: LeaderEpoch, end: Offset)? {
        guard position.lastEpoch.rawValue >= 0 else { return nil }
        return divergence(of: position.lastEpoch, before: position.offset).map { ($0.epoch, $0.end) }
    }

    /// Returns an in-sync follower in `rack`; nil if the client should read from this leader.
    fileprivate func follower(in rack: String, holding offset: Offset, _ context: LoopContext) -> NodeId? {
        guard context.node.configuration["replica.selector.class"]?.hasSuffix("RackAwareReplicaSelector") ?? false else {
            return nil
        }
        let view = context.view
        guard view.image.brokers[context.node.nodeId]?.rack != rack else { return nil }
        return leader?.followersHolding(offset).first { view.eligibleEpoch(of: $0) != nil && view.image.brokers[$0]?.rack == rack }
    }
}
