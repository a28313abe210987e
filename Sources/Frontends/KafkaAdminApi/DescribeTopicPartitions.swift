// DescribeTopicPartitions (KIP-966): describes topics in name order, including their eligible leader replicas.
// Responses are paginated by partition count, with a cursor that points to the next page.

import Basics
import ClusterImage
import Configuration
import KafkaApi
import KafkaProtocol
import ReplicaManagement

enum DescribeTopicPartitionsHandler {
    private typealias Response = DescribeTopicPartitionsResponse

    static func handle(_ request: DescribeTopicPartitionsRequest, call: Call) {
        let describesAllTopics = request.topics.isEmpty
        if let cursor = request.cursor,
            cursor.partitionIndex < 0
                || !(describesAllTopics || request.topics.contains { $0.name == cursor.topicName })
        {
            return call.respond(
                Response { $0.topics = request.topics.map { errorEntry($0.name, code: .invalidRequest) } })
        }
        let names =
            describesAllTopics ? Array(call.shard.view.image.topicIds.keys) : Array(Set(request.topics.map(\.name)))
        let first = request.cursor?.topicName ?? ""
        let requested = names.filter { $0 >= first }.sorted()
        var remaining = max(1, min(call.shard.limits.maxDescribedPartitions, Int(request.responsePartitionLimit)))
        var response = Response()
        for name in requested {
            let start = name == first ? request.cursor?.partitionIndex ?? 0 : 0
            guard remaining > 0 else {
                response.nextCursor = Response.Cursor { $0.topicName = name }
                break
            }
            guard let topic = call.shard.view.topic(name) else {
                let isLegal = TopicName.validationError(for: name) == nil
                var entry = errorEntry(name, code: isLegal ? .unknownTopicOrPartition : .invalidTopicException)
                entry.topicAuthorizedOperations = AuthorizedOperations.topic
                response.topics.append(entry)
                continue
            }
            let partitions = topic.image.sortedPartitions.filter { $0.index >= start }
            response.topics.append(
                describe(topic, partitions: partitions.prefix(remaining), image: call.shard.view.image))
            if partitions.count > remaining {
                response.nextCursor = Response.Cursor {
                    $0.topicName = name
                    $0.partitionIndex = partitions[remaining].index
                }
                break
            }
            remaining -= partitions.count
        }
        call.respond(response)
    }

    private static func errorEntry(_ name: String, code: ErrorCode) -> Response.DescribeTopicPartitionsResponseTopic {
        Response.DescribeTopicPartitionsResponseTopic {
            $0.name = name
            $0.errorCode = code
            $0.isInternal = TopicName.isInternal(name)
        }
    }

    private static func describe(
        _ topic: TopicView, partitions: ArraySlice<(index: Int32, image: PartitionImage)>, image: ClusterImage
    ) -> Response.DescribeTopicPartitionsResponseTopic {
        Response.DescribeTopicPartitionsResponseTopic {
            $0.name = topic.name
            $0.topicId = topic.id
            $0.isInternal = TopicName.isInternal(topic.name)
            $0.topicAuthorizedOperations = AuthorizedOperations.topic
            $0.partitions = partitions.map { index, partition in
                let hasLeader = image.isUnfenced(partition.leader)
                return Response.DescribeTopicPartitionsResponsePartition {
                    $0.partitionIndex = index
                    $0.leaderId = hasLeader ? partition.leader.rawValue : -1
                    $0.leaderEpoch = partition.leaderEpoch.rawValue
                    $0.replicaNodes = partition.replicas.map(\.rawValue)
                    $0.isrNodes = partition.inSync.map(\.rawValue)
                    $0.eligibleLeaderReplicas = partition.eligibleLeaders.map(\.rawValue)
                    $0.lastKnownElr = partition.lastKnownEligible.map(\.rawValue)
                    $0.offlineReplicas = image.offlineReplicas(of: partition).map(\.rawValue)
                }
            }
        }
    }
}
