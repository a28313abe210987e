// ListOffsets: the offsets of timestamps, and of special values such as the earliest and latest offset. `OffsetSearch` finds them.

import Authorization
import Basics
import Environment
import Operations
import Peers
import Replicas
import WireProtocol

enum ListOffsetsHandler {
    private typealias Requested = ListOffsetsRequest.ListOffsetsPartition
    private typealias Responded = ListOffsetsResponse.ListOffsetsPartitionResponse

    /// Replica id of clients that accept the log of any replica, not only of the leader.
    private static let anyReplica: Int32 = -2

    private static let timeoutKey = "remote.list.offsets.request.timeout.ms"

    static func handle(_ request: ListOffsetsRequest, _ call: Call) {
        let (context, ofAnyReplica) = (call.shard.context, request.replicaId == anyReplica)
        let isReplica = request.replicaId >= 0 || ofAnyReplica
        var search = OffsetSearch(limit: isReplica ? .logEnd : request.isolationLevel == 1 ? .lastStable : .highWatermark, context)
        let repeated = repeatedPartitions(request)
        for topic in request.topics {
            let view = context.view.topic(topic.name)
            for partition in topic.partitions {
                let isRepeated = repeated.contains(TopicPartition(topic.name, partition.partitionIndex))
                var target = isRepeated ? nil : target(partition.timestamp, ofAnyReplica ? .max : call.version)
                if case .beginning = target, !(call.access?.isNode() ?? true) { target = nil }
                let epoch = ofAnyReplica ? nil : LeaderEpoch(partition.currentLeaderEpoch)
                // What cannot be searched has the errors of the partition first.
                search.add(target ?? .nothing, in: partition.partitionIndex, of: view, epoch: epoch, context)
            }
        }
        let timeout = request.timeoutMs > 0 ? Int(request.timeoutMs) : context.replicas.dynamicInt(timeoutKey)
        search.run(for: call, on: call.loop, until: call.loop.now + .milliseconds(Int64(timeout))) { results in
            var results = results[...]
            let topics = request.topics.map { topic in
                ListOffsetsResponse.ListOffsetsTopicResponse {
                    $0.name = topic.name
                    $0.partitions = topic.partitions.map { partition in
                        var responded = responded(partition, results.removeFirst(), ofAnyReplica ? nil : call.version)
                        if repeated.contains(TopicPartition(topic.name, partition.partitionIndex)) {
                            responded.errorCode = .invalidRequest
                        }
                        return responded
                    }
                }
            }
            call.answer(ListOffsetsResponse { $0.topics = topics })
        }
    }

    /// What a timestamp stands for; nil for a special value that `version` does not have.
    private static func target(_ timestamp: Int64, _ version: Int16) -> OffsetSearch.Target? {
        switch (timestamp, version) {
        case (0..., _): .time(Timestamp(milliseconds: timestamp))
        case (-1, _): .end
        case (-2, _): .start
        case (-3, 7...): .greatestTime
        case (-4, 8...): .localStart
        case (-5, 9...): .lastUploaded
        case (-6, 11...): .firstPending
        case (LogEdge.flushToBucket.rawValue, 9...): .flushToBucket
        case (LogEdge.firstBeginning.rawValue, 9...): .beginning(skipsUploaded: false)
        case (LogEdge.lastBeginning.rawValue, 9...): .beginning(skipsUploaded: true)
        default: nil
        }
    }

    /// `version` is nil for a client that may ask for anything.
    private static func responded(
        _ requested: Requested, _ result: Result<OffsetSearch.Found, PartitionError>, _ version: Int16?
    ) -> Responded {
        Responded {
            $0.partitionIndex = requested.partitionIndex
            switch result {
            case .failure(.highWatermarkUnknown) where version ?? .max < 5: $0.errorCode = .leaderNotAvailable
            case .failure(let error): $0.errorCode = error.code
            case .success(let found):
                if let version, target(requested.timestamp, version) == nil { $0.errorCode = .unsupportedVersion }
                ($0.timestamp, $0.offset, $0.leaderEpoch) = (found.time.milliseconds, found.offset.rawValue, found.epoch.rawValue)
                $0.beginning = found.beginning
            }
        }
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
}
