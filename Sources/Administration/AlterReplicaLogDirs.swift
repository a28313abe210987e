// AlterReplicaLogDirs (KIP-113): starts folder moves of this broker's replicas. The response says whether the moves have
// started; DescribeLogDirs shows their progress. A request that names the replica's present log directory cancels its move.

import Basics
import ClusterImage
import Replicas
import Serving
import WireProtocol

enum AlterReplicaLogDirsHandler {
    private typealias Topic = AlterReplicaLogDirsResponse.AlterReplicaLogDirTopicResult
    private typealias Partition = AlterReplicaLogDirsResponse.AlterReplicaLogDirPartitionResult

    static func handle(_ request: AlterReplicaLogDirsRequest, _ call: Call) {
        let replicas = call.shard.replicas
        let image = call.shard.view.image
        call.runOnPool({ begin(request, replicas.local, image) }) { response in
            replicas.startPendingFolderMoves()
            call.answer(response)
        }
    }

    private static func begin(
        _ request: AlterReplicaLogDirsRequest, _ replicas: LocalReplicas, _ image: ClusterImage
    ) -> AlterReplicaLogDirsResponse {
        let results = request.dirs.flatMap { folder in
            folder.topics.map { topic in
                Topic {
                    $0.topicName = topic.name
                    $0.partitions = topic.partitions.map { index in
                        let code = replicas.beginMove(of: TopicPartition(topic.name, index), to: folder.path)
                        let isKnown = image.topic(named: topic.name)?.partitions[index] != nil
                        return Partition {
                            $0.partitionIndex = index
                            $0.errorCode = code == .replicaNotAvailable && !isKnown ? .unknownTopicOrPartition : code
                        }
                    }
                }
            }
        }
        // The response has one entry for each topic, whichever log directories the request names for its partitions.
        var response = AlterReplicaLogDirsResponse()
        response.results.append(results, by: \.topicName) { $0.partitions += $1.partitions }
        return response
    }
}
