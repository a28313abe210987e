// ListOffsets: the offsets of timestamps, and of special values such as the earliest and latest offset. `OffsetSearch`
// finds them.

import Authorization
import Basics
import Configuration
import DataPath
import Environment
import KafkaProtocol
import Peers
import ReplicaManagement

enum ListOffsetsHandler {
    private typealias Requested = ListOffsetsRequest.ListOffsetsPartition
    private typealias PartitionResponse = ListOffsetsResponse.ListOffsetsPartitionResponse

    /// Replica ID of clients that accept the log of any replica, not only of the leader.
    private static let anyReplica: Int32 = -2

    private static let timeoutKey = BrokerKeys.remoteListOffsetsRequestTimeoutMs

    static func handle(_ request: ListOffsetsRequest, call: Call) {
        let context = call.shard.context
        let ofAnyReplica = request.replicaId == anyReplica
        let isReplica = request.replicaId >= 0 || ofAnyReplica
        var search = OffsetSearch(
            limit: isReplica ? .logEnd : request.isolationLevel == 1 ? .lastStable : .highWatermark, context: context)
        let repeated = repeatedPartitions(request)
        for topic in request.topics {
            let view = context.view.topic(topic.name)
            for partition in topic.partitions {
                let isRepeated = repeated.contains(TopicPartition(topic.name, partition.partitionIndex))
                var target = isRepeated ? nil : target(partition.timestamp, version: ofAnyReplica ? .max : call.version)
                if case .beginning = target, !(call.access?.isNode() ?? true) { target = nil }
                let epoch = ofAnyReplica ? nil : LeaderEpoch(partition.currentLeaderEpoch)
                // Add invalid targets too, so that partition errors take precedence over UNSUPPORTED_VERSION.
                search.add(target ?? .nothing, in: partition.partitionIndex, of: view, epoch: epoch, context: context)
            }
        }
        let timeout = request.timeoutMs > 0 ? Int(request.timeoutMs) : context.replicas.setting(timeoutKey)
        search.run(for: call, on: call.loop, until: call.loop.now + .milliseconds(Int64(timeout))) { results in
            var results = results[...]
            let topics = request.topics.map { topic in
                ListOffsetsResponse.ListOffsetsTopicResponse {
                    $0.name = topic.name
                    $0.partitions = topic.partitions.map { partition in
                        var responded = responded(
                            partition, result: results.removeFirst(), version: ofAnyReplica ? nil : call.version)
                        if repeated.contains(TopicPartition(topic.name, partition.partitionIndex)) {
                            responded.errorCode = .invalidRequest
                        }
                        return responded
                    }
                }
            }
            call.respond(ListOffsetsResponse { $0.topics = topics })
        }
    }

    /// Maps a request timestamp to a search target; nil for a special value that `version` does not support.
    private static func target(_ timestamp: Int64, version: Int16) -> OffsetSearch.Target? {
        switch (timestamp, version) {
        case (0..., _): .time(Timestamp(milliseconds: timestamp))
        case (-1, _): .end
        case (-2, _): .start
        case (-3, 7...): .maxTimestamp
        case (-4, 8...): .localStart
        case (-5, 9...): .lastUploaded
        case (-6, 11...): .firstPending
        case (LogEdge.flushToBucket.rawValue, 9...): .flushToBucket
        case (LogEdge.firstBeginning.rawValue, 9...): .beginning(skipsUploaded: false)
        case (LogEdge.lastBeginning.rawValue, 9...): .beginning(skipsUploaded: true)
        default: nil
        }
    }

    /// `version` is nil for a client that is exempt from version checks.
    private static func responded(
        _ requested: Requested, result: Result<OffsetSearch.Found, PartitionError>, version: Int16?
    ) -> PartitionResponse {
        PartitionResponse {
            $0.partitionIndex = requested.partitionIndex
            switch result {
            case .failure(.highWatermarkUnknown) where version ?? .max < 5: $0.errorCode = .leaderNotAvailable
            case .failure(let error): $0.errorCode = error.code
            case .success(let found):
                if let version, target(requested.timestamp, version: version) == nil {
                    $0.errorCode = .unsupportedVersion
                }
                $0.timestamp = found.time.milliseconds
                $0.offset = found.offset.rawValue
                $0.leaderEpoch = found.epoch.rawValue
                $0.beginning = found.beginning
            }
        }
    }

    private static func repeatedPartitions(_ request: ListOffsetsRequest) -> Set<TopicPartition> {
        var seen: Set<TopicPartition> = []
        var repeated: Set<TopicPartition> = []
        for topic in request.topics {
            for partition in topic.partitions {
                let id = TopicPartition(topic.name, partition.partitionIndex)
                if !seen.insert(id).inserted { repeated.insert(id) }
            }
        }
        return repeated
    }
}
