// The high watermarks of partitions, from this broker or from the brokers that lead them.

import Basics
import ClusterImage
import Environment
import Metadata
import Replicas
import Replication
import Serving
import WireProtocol

extension Shard {
    /// `then` gets an offset or an error for each partition.
    func findEndOffsets(
        of partitions: [TopicPartition], then: @escaping ([TopicPartition: Result<Int64, PartitionError>]) -> Void
    ) {
        var results: [TopicPartition: Result<Int64, PartitionError>] = [:]
        var elsewhere: [NodeId: [TopicPartition]] = [:]
        for partition in partitions {
            let topic = view.topic(partition.topic)
            if let replica = topic?.replicas[partition.partition], replica.leader != nil {
                results[partition] = .success(replica.highWatermark.rawValue)
            } else if let leader = topic?.image.partitions[partition.partition]?.leader, leader != .none {
                elsewhere[leader, default: []].append(partition)
            } else {
                results[partition] = .failure(PartitionError(code: topic == nil ? .unknownTopicOrPartition : .leaderNotAvailable))
            }
        }
        guard !elsewhere.isEmpty else { return then(results) }
        var remaining = elsewhere.count
        for (leader, asked) in elsewhere.sorted(by: { $0.key < $1.key }) {
            findEndOffsets(of: asked, at: leader) { found in
                for partition in asked {
                    results[partition] = found[partition] ?? .failure(PartitionError(code: .leaderNotAvailable))
                }
                remaining -= 1
                if remaining == 0 { then(results) }
            }
        }
    }

    private func findEndOffsets(
        of partitions: [TopicPartition], at leader: NodeId,
        then: @escaping ([TopicPartition: Result<Int64, PartitionError>]) -> Void
    ) {
        guard let endpoint = replicas.interBrokerEndpoint(of: leader) else { return loop.runNext { then([:]) } }
        let request = ListOffsetsRequest {
            $0.replicaId = -1
            $0.topics = Dictionary(grouping: partitions, by: \.topic).sorted { $0.key < $1.key }.map { topic, partitions in
                ListOffsetsRequest.ListOffsetsTopic {
                    $0.name = topic
                    $0.partitions = partitions.map { partition in
                        ListOffsetsRequest.ListOffsetsPartition {
                            $0.partitionIndex = partition.partition
                            $0.currentLeaderEpoch = -1
                            $0.timestamp = -1
                        }
                    }
                }
            }
        }
        let address = SocketAddress(host: endpoint.host, port: endpoint.port)
        nodePeers.send(request, to: address, .replicas, timeout: .seconds(10)) { result in
            var found: [TopicPartition: Result<Int64, PartitionError>] = [:]
            for topic in (try? result.get())?.topics ?? [] {
                for partition in topic.partitions {
                    found[TopicPartition(topic.name, partition.partitionIndex)] =
                        partition.errorCode.isError
                        ? .failure(PartitionError(code: partition.errorCode)) : .success(partition.offset)
                }
            }
            then(found)
        }
    }
}
