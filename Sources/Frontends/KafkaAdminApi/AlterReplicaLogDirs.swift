// AlterReplicaLogDirs (KIP-113): moves this broker's replicas between log directories. The response only reports
// whether each move has started; DescribeLogDirs shows the progress. Naming a replica's current directory cancels its
// move.

import Basics
import ClusterImage
import Environment
import KafkaApi
import KafkaProtocol
import ReplicaManagement

enum AlterReplicaLogDirsHandler {
    private typealias Topic = AlterReplicaLogDirsResponse.AlterReplicaLogDirTopicResult
    private typealias Partition = AlterReplicaLogDirsResponse.AlterReplicaLogDirPartitionResult

    static func handle(_ request: AlterReplicaLogDirsRequest, call: Call) {
        let replicas = call.shard.replicas
        let image = call.shard.view.image
        call.runOnPool(for: .logChanges, { startMoves(request, replicas: replicas.local, image: image) }) { response in
            replicas.startPendingDirectoryMoves()
            call.respond(response)
        }
    }

    /// Registers each move with `replicas.futures`, which manages future replicas: the copies being built in their
    /// destination directories. Runs on the thread pool.
    private static func startMoves(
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
        // Merge the results into one entry per topic, even if its partitions move to different directories.
        var response = AlterReplicaLogDirsResponse()
        response.results.append(results, by: \.topicName) { $0.partitions += $1.partitions }
        return response
    }
}
