// ListOffsets: the offsets of timestamps, and of special values such as the earliest and latest offset. A search by timestamp
// reads old segments. The pool repeats it if some data is not in memory or is compressed, and does it alone for many partitions.

import Basics
import ClusterImage
import Environment
import Log
import Metadata
import Replicas
import Replication
import WireProtocol

enum ListOffsetsHandler {
    /// The most searches in logs that an event loop does for one request.
    private static let briefSearchesMax = 16

    static func handle(_ request: ListOffsetsRequest, _ call: Call) {
        let search = search(request, call)
        if search.searchCount <= briefSearchesMax, let response = search.run(.memoryOnly) { return call.answer(response) }
        call.runOnPool({ search.run(.mayBlock) }) { response in call.answer(response ?? ListOffsetsResponse()) }
    }

    /// Returns what to search in each partition, or the result if it is known without a search.
    private static func search(_ request: ListOffsetsRequest, _ call: Call) -> OffsetSearch {
        let repeated = repeatedPartitions(request)
        return OffsetSearch(
            topics: request.topics.map { topic in
                let view = call.shard.view.topic(topic.name)
                let lookups = topic.partitions.map { partition in
                    repeated.contains(TopicPartition(topic.name, partition.partitionIndex))
                        ? failed(partition.partitionIndex, .invalidRequest)
                        : lookup(partition, view, call, ofAnyReplica: request.replicaId == anyReplica)
                }
                return (topic.name, lookups)
            }, isCommittedOnly: request.isolationLevel == 1, isReplica: request.replicaId >= 0 || request.replicaId == anyReplica,
            logger: call.shard.logger)
    }

    private static func repeatedPartitions(_ request: ListOffsetsRequest) -> Set<TopicPartition> {
        var (seen, repeated): (Set<TopicPartition>, Set<TopicPartition>) = ([], [])
        for topic in request.topics {
            for partition in topic.partitions {
                let id = TopicPartition(topic.name, partition.partitionIndex)
                if !seen.insert(id).inserted { repeated.insert(id) }
            }
        }
        return repeated
    }

    private static func failed(_ index: Int32, _ code: ErrorCode) -> OffsetSearch.PartitionSearch {
        .result(OffsetSearch.failed(index, code))
    }

    /// Replica id of clients that accept the log of any replica, not only of the leader.
    private static let anyReplica: Int32 = -2

    private static func lookup(
        _ requested: ListOffsetsRequest.ListOffsetsPartition, _ topic: TopicView?, _ call: Call, ofAnyReplica: Bool
    ) -> OffsetSearch.PartitionSearch {
        let index = requested.partitionIndex
        let (replica, leader): (Partition, PartitionLeader)
        do throws(PartitionError) {
            replica = try call.shard.replica(index, of: topic)
            if ofAnyReplica, call.shard.replicas.local.isRefilled(replica.id) { return failed(index, .kafkaStorageError) }
            if ofAnyReplica { return .log(index, replica, nil, timestamp: requested.timestamp, pendingError: nil) }
            leader = try replica.leader(knownIn: requested.currentLeaderEpoch)
        } catch {
            return failed(index, error.code)
        }
        if requested.timestamp < 0,
            OffsetSearch.SpecialTimestamp(rawValue: requested.timestamp).map({ call.version < $0.since }) ?? true
        {
            return failed(index, .unsupportedVersion)
        }
        // A new leader cannot know yet whether the records of earlier epochs are committed. Its high watermark could be lower
        // than the one that clients have seen (KIP-207).
        let isCurrent = replica.highWatermark >= leader.epochStart
        let error: ErrorCode? = isCurrent ? nil : call.version >= 5 ? .offsetNotAvailable : .leaderNotAvailable
        return .log(index, replica, leader.epoch, timestamp: requested.timestamp, pendingError: error)
    }
}

/// A search in the logs of all requested partitions. Any thread may run it.
private struct OffsetSearch: Sendable {
    typealias Result = ListOffsetsResponse.ListOffsetsPartitionResponse

    enum PartitionSearch: Sendable {
        case result(Result)
        /// A partition to search, with the epoch in which this node leads it. `pendingError` is the error for offsets that
        /// depend on the high watermark, while a new leader does not know it.
        case log(Int32, Partition, LeaderEpoch?, timestamp: Int64, pendingError: ErrorCode?)
    }

    /// Values that stand for an offset instead of a timestamp.
    enum SpecialTimestamp: Int64 {
        case latest = -1
        case earliest = -2
        /// The record with the greatest timestamp (KIP-734).
        case maxTimestamp = -3
        /// The first offset that is kept locally (KIP-405).
        case earliestLocal = -4
        /// The last offset in remote storage (KIP-1005).
        case latestTiered = -5
        /// The first offset that waits to be copied there (KIP-1023).
        case earliestPending = -6

        /// The first version of ListOffsets that has this value.
        var since: Int16 {
            switch self {
            case .latest, .earliest: 1
            case .maxTimestamp: 7
            case .earliestLocal: 8
            case .latestTiered: 9
            case .earliestPending: 11
            }
        }
    }

    let topics: [(name: String, partitions: [PartitionSearch])]
    let isCommittedOnly: Bool
    /// Whether the request is from a follower, or accepts any replica: then it may read up to the log end offset.
    let isReplica: Bool
    let logger: Logger

    /// The number of partitions whose records must be read.
    var searchCount: Int {
        topics.lazy.flatMap(\.partitions).count { search in
            guard case .log(_, _, _, let timestamp, _) = search else { return false }
            return timestamp >= 0 || timestamp == SpecialTimestamp.maxTimestamp.rawValue
        }
    }

    static func failed(_ index: Int32, _ code: ErrorCode) -> Result {
        Result {
            $0.partitionIndex = index
            $0.errorCode = code
        }
    }

    /// Returns the response; nil if some data is not in memory and `access` forbids to wait for the disk.
    func run(_ access: DiskAccess) -> ListOffsetsResponse? {
        var response = ListOffsetsResponse()
        for topic in topics {
            var results: [Result] = []
            for lookup in topic.partitions {
                guard let result = result(of: lookup, access) else { return nil }
                results.append(result)
            }
            response.topics.append(
                ListOffsetsResponse.ListOffsetsTopicResponse {
                    $0.name = topic.name
                    $0.partitions = results
                })
        }
        return response
    }

    private func result(of lookup: PartitionSearch, _ access: DiskAccess) -> Result? {
        guard case .log(let index, let replica, let epoch, let timestamp, let pendingError) = lookup else {
            if case .result(let result) = lookup { return result }
            return nil
        }
        do {
            let found = try find(timestamp, replica, access)
            let isSearch = timestamp >= 0 || timestamp == SpecialTimestamp.maxTimestamp.rawValue
            let dependsOnHighWatermark = timestamp == SpecialTimestamp.latest.rawValue || (isSearch && found == nil)
            if let pendingError, dependsOnHighWatermark, !isReplica { return OffsetSearch.failed(index, pendingError) }
            return Result {
                $0.partitionIndex = index
                $0.timestamp = found?.timestamp.milliseconds ?? -1
                $0.offset = found?.offset.rawValue ?? -1
                let known = timestamp == SpecialTimestamp.latest.rawValue ? epoch : nil
                $0.leaderEpoch = (known ?? found.flatMap { replica.log.epochs.epoch(at: $0.offset) })?.rawValue ?? -1
            }
        } catch .file(let error) where error.kind == .wouldBlock {
            return nil
        } catch {
            logger.error("log", "cannot search the log for an offset", [("partition", "\(replica.id)"), ("reason", "\(error)")])
            if case .corrupt = error { return OffsetSearch.failed(index, .corruptMessage) }
            return OffsetSearch.failed(index, .kafkaStorageError)
        }
    }

    private func find(
        _ timestamp: Int64, _ replica: Partition, _ access: DiskAccess
    ) throws(StorageError) -> TimestampedOffset? {
        let limit = isReplica ? replica.log.endOffset : isCommittedOnly ? replica.lastStableOffset : replica.highWatermark
        let start = replica.log.startOffset
        guard timestamp < 0 else {
            return try replica.log.firstOffset(atOrAfter: Timestamp(milliseconds: timestamp), limit: limit, access)
        }
        switch SpecialTimestamp(rawValue: timestamp) {
        case .latest: return TimestampedOffset(timestamp: .none, offset: limit)
        case .earliest, .earliestLocal: return TimestampedOffset(timestamp: .none, offset: start)
        case .maxTimestamp: return try replica.log.maxTimestamp(limit: limit, access)
        case .latestTiered, .earliestPending, nil: return nil
        }
    }
}
