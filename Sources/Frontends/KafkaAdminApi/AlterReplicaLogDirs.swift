// AlterReplicaLogDirs (KIP-113): moves this broker's replicas between log directories. The response only reports
// whether each move has started; DescribeLogDirs shows the progress. Naming a replica's current directory cancels its
// move.

import Basics
import ClusterImage
import Environment
import KafkaApi
import KafkaProtocol
import ReplicaManagement

/// Starts the moves one after another, each on the queue of its disks. Owner: the event loop of the connection.
final class AlterReplicaLogDirsOperation {
    private typealias Topic = AlterReplicaLogDirsResponse.AlterReplicaLogDirTopicResult
    private typealias Partition = AlterReplicaLogDirsResponse.AlterReplicaLogDirPartitionResult

    private let call: Call
    private let moves: [(id: TopicPartition, path: String)]
    /// The results so far, in the order of `moves`.
    private var codes: [ErrorCode] = []

    static func handle(_ request: AlterReplicaLogDirsRequest, call: Call) {
        AlterReplicaLogDirsOperation(request, call: call).startNextMove()
    }

    private init(_ request: AlterReplicaLogDirsRequest, call: Call) {
        self.call = call
        moves = request.dirs.flatMap { directory in
            directory.topics.flatMap { topic in
                topic.partitions.map { (TopicPartition(topic.name, $0), directory.path) }
            }
        }
    }

    private func startNextMove() {
        let futures = call.shard.replicas.local.futures
        for (id, path) in moves[codes.count...] {
            if let queue = futures.queue(moving: id, to: path) {
                return call.run(on: queue, { futures.beginMove(of: id, to: path) }) { [self] code in
                    codes.append(code)
                    startNextMove()
                }
            }
            codes.append(.kafkaStorageError)
        }
        call.shard.replicas.startPendingDirectoryMoves()
        respond()
    }

    private func respond() {
        let image = call.shard.view.image
        let results = zip(moves, codes).map { move, code in
            let isKnown = image.topic(named: move.id.topic)?.partitions[move.id.partition] != nil
            let partition = Partition {
                $0.partitionIndex = move.id.partition
                $0.errorCode = code == .replicaNotAvailable && !isKnown ? .unknownTopicOrPartition : code
            }
            return Topic {
                $0.topicName = move.id.topic
                $0.partitions = [partition]
            }
        }
        // Merge the results into one entry per topic, even if its partitions move to different directories.
        var response = AlterReplicaLogDirsResponse()
        response.results.append(results, by: \.topicName) { $0.partitions += $1.partitions }
        call.respond(response)
    }
}
