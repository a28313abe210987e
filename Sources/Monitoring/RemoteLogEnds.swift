// Asks the leaders on other nodes for the first offsets and the high watermarks of their partitions, by ListOffsets.

import Basics
import ClusterImage
import Environment
import Metadata
import Replicas
import WireProtocol

enum RemoteLogEnds {
    struct Bounds: Sendable {
        /// Nil if the leader has not said it: then the log counts as complete.
        var start: Offset?
        var end: Offset
    }

    /// A leader that responds later is left out of this sample.
    private static let timeout: Duration = .seconds(2)

    /// The timestamps by which ListOffsets asks for the first offset and for the end.
    private enum Edge: Int64, CaseIterable {
        case start = -2
        case end = -1
    }

    /// Calls `completion`, on any thread, with the bounds of those partitions whose leader has responded.
    static func fetch(
        _ partitions: Set<TopicPartition>, _ replicas: ReplicaService,
        completion: @escaping @Sendable ([TopicPartition: Bounds]) -> Void
    ) {
        let image = replicas.image
        let byLeader = Dictionary(grouping: partitions.sorted()) { partition in
            image.topic(named: partition.topic)?.partitions[partition.partition]?.leader ?? .none
        }
        let requests = byLeader.sorted { $0.key < $1.key }.flatMap { leader, partitions in
            replicas.interBrokerEndpoint(of: leader).map { endpoint in
                Edge.allCases.map { (SocketAddress(host: endpoint.host, port: endpoint.port), $0, request(partitions, $0)) }
            } ?? []
        }
        guard !requests.isEmpty, let controllerClient = replicas.node.controllerClient else { return completion([:]) }
        let collected = ResultCollector<(edge: Edge, offsets: [TopicPartition: Offset])>(count: requests.count)
        controllerClient.confinement.post {
            for (index, (address, edge, request)) in requests.enumerated() {
                controllerClient.value.peers.send(request, to: address, .replicas, timeout: timeout) { result in
                    guard let all = collected.set((edge, offsets(try? result.get())), at: index) else { return }
                    completion(bounds(all))
                }
            }
        }
    }

    private static func bounds(_ found: [(edge: Edge, offsets: [TopicPartition: Offset])]) -> [TopicPartition: Bounds] {
        var bounds: [TopicPartition: Bounds] = [:]
        for (edge, offsets) in found where edge == .end {
            for (partition, offset) in offsets { bounds[partition] = Bounds(end: offset) }
        }
        for (edge, offsets) in found where edge == .start {
            for (partition, offset) in offsets { bounds[partition]?.start = offset }
        }
        return bounds
    }

    private static func request(_ partitions: [TopicPartition], _ edge: Edge) -> ListOffsetsRequest {
        ListOffsetsRequest {
            $0.replicaId = -1
            $0.topics = Dictionary(grouping: partitions, by: \.topic).sorted { $0.key < $1.key }.map { topic, partitions in
                ListOffsetsRequest.ListOffsetsTopic {
                    $0.name = topic
                    $0.partitions = partitions.map { partition in
                        ListOffsetsRequest.ListOffsetsPartition {
                            $0.partitionIndex = partition.partition
                            $0.timestamp = edge.rawValue
                        }
                    }
                }
            }
        }
    }

    private static func offsets(_ response: ListOffsetsResponse?) -> [TopicPartition: Offset] {
        var offsets: [TopicPartition: Offset] = [:]
        for topic in response?.topics ?? [] {
            for partition in topic.partitions where !partition.errorCode.isError && partition.offset >= 0 {
                offsets[TopicPartition(topic.name, partition.partitionIndex)] = Offset(partition.offset)
            }
        }
        return offsets
    }
}
