// AlterReplicaLogDirs (KIP-113): starts folder moves of this broker's replicas. The response says whether the moves
// have started; DescribeLogDirs shows their progress. A request that names the replica's present log directory cancels
// its move.

import Basics
import ClusterImage
import KafkaApi
import KafkaProtocol
import ReplicaManagement

enum AlterReplicaLogDirsHandler {
    private typealias Topic = AlterReplicaLogDirsResponse.AlterReplicaLogDirTopicResult
    private typealias Partition = AlterReplicaLogDirsResponse.AlterReplicaLogDirPartitionResult

    static func handle(_ request: AlterReplicaLogDirsRequest, call: Call) {
        let replicas = call.shard.replicas
        let image = call.shard.view.image
        call.runOnPool({ begin(request, replicas: replicas.local, image: image) }) { response in
            replicas.startPendingDirectoryMoves()
            call.respond(response)
        }
    }

    private static func begin(
        _ request: AlterReplicaLogDirsRequest, replicas: LocalReplicas, image: ClusterImage
    ) -> AlterReplicaLogDirsResponse {
        let results = request.dirs.flatMap { directory in
            directory.topics.map { topic in
                Topic {
                    $0.topicName = topic.name
                    $0.partitions = topic.partitions.map { index in
                        let code = replicas.futures.beginMove(of: TopicPartition(topic.name, index), to: directory.path)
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
