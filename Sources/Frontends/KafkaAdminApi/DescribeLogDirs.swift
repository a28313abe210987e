// DescribeLogDirs: the log directories of this node, the partitions in them, and the free space. The pool collects
// this, since it may wait for the disks.

import Basics
import Environment
import KafkaApi
import KafkaProtocol
import Log
import MetadataService
import Partitions
import ReplicaManagement

enum DescribeLogDirsHandler {
    static func handle(_ request: DescribeLogDirsRequest, call: Call) {
        let wanted = request.topics.map { topics in
            Set(topics.flatMap { topic in topic.partitions.map { TopicPartition(topic.topic, $0) } })
        }
        let replicas = call.shard.replicas
        let loop = call.loop
        let confinedCall = Confined(call, to: loop)
        replicas.node.environment.pool.run {
            let results = describe(replicas.local, wanted: wanted)
            loop.post { confinedCall.value.respond(DescribeLogDirsResponse { $0.results = results }) }
        }
    }

    /// Describes a log directory that is offline.
    private static func failed(_ path: String) -> DescribeLogDirsResponse.DescribeLogDirsResult {
        DescribeLogDirsResponse.DescribeLogDirsResult {
            $0.logDir = path
            $0.errorCode = .kafkaStorageError
        }
    }

    /// A log of a partition: that of its replica, or of the future replica in another log directory.
    private struct Entry {
        var id: TopicPartition
        var log: PartitionLog
        var directory: LogDirectory
        /// Offsets between the end of this log and the offset that it has to reach.
        var lag: Int64
        var isFuture: Bool
    }

    private static func entries(_ replicas: LocalReplicas, wanted: Set<TopicPartition>?) -> [Entry] {
        let current = replicas.all().map { entry in
            let lag = max(0, entry.partition.highWatermark - entry.partition.log.endOffset)
            return Entry(id: entry.id, log: entry.partition.log, directory: entry.folder, lag: lag, isFuture: false)
        }
        let futures = replicas.futures.moving.compactMap { id -> Entry? in
            guard let future = replicas.futures.future(of: id)?.future else { return nil }
            let lag = future.replica.log.endOffset - future.log.endOffset
            return Entry(id: id, log: future.log, directory: future.logDirectory, lag: lag, isFuture: true)
        }
        return (current + futures).filter { wanted?.contains($0.id) ?? true }.sorted { $0.id < $1.id }
    }

    private static func describe(
        _ replicas: LocalReplicas, wanted: Set<TopicPartition>?
    ) -> [DescribeLogDirsResponse.DescribeLogDirsResult] {
        let all = entries(replicas, wanted: wanted)
        let unopened = replicas.unopened.map { failed($0) }
        return unopened
            + replicas.directories.map { directory in
                guard !directory.health.isOffline else { return failed(directory.path) }
                return DescribeLogDirsResponse.DescribeLogDirsResult {
                    $0.logDir = directory.path
                    $0.isCordoned = replicas.isCordoned(directory)
                    if let space = try? directory.fileSystem.space(directory.path) {
                        $0.totalBytes = Int64(space.total)
                        $0.usableBytes = Int64(space.free)
                    } else {
                        $0.errorCode = .kafkaStorageError
                    }
                    for entry in all where entry.directory === directory {
                        let partition = DescribeLogDirsResponse.DescribeLogDirsPartition {
                            $0.partitionIndex = entry.id.partition
                            $0.partitionSize = Int64(entry.log.size)
                            $0.offsetLag = entry.lag
                            $0.isFutureKey = entry.isFuture
                        }
                        if $0.topics.last?.name == entry.id.topic {
                            $0.topics[$0.topics.count - 1].partitions.append(partition)
                        } else {
                            $0.topics.append(
                                DescribeLogDirsResponse.DescribeLogDirsTopic {
                                    $0.name = entry.id.topic
                                    $0.partitions = [partition]
                                })
                        }
                    }
                }
            }
    }
}
