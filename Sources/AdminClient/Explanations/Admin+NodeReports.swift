// Reports of single brokers: their log directories and metrics.

package import Basics
package import Client
import WireProtocol

/// A replica in a log directory of a broker.
package struct ReplicaSize: Hashable, Sendable {
    package var partition: TopicPartition
    package var bytes: Int64
}

/// A log directory of a broker.
package struct BrokerFolder: Hashable, Sendable {
    package var path: String
    /// The error of an offline directory, or nil.
    package var failure: ClientError?
    /// Free space. Nil if the broker does not report it.
    package var usableBytes: Int64?
    /// The size of the disk. Nil if the broker does not report it.
    package var totalBytes: Int64?
    /// Only the replicas of the requested partitions.
    package var replicas: [ReplicaSize]
}

/// The report of a broker about itself.
package struct NodeReport: Hashable, Sendable {
    package var node: NodeId
    package var folders: [BrokerFolder] = []
    /// The metrics as `cluster metrics` prints them. Empty for brokers of Apache Kafka.
    package var metrics: [ConfigEntry] = []
    /// Why the broker did not respond, or nil.
    package var failure: ClientError?
}

extension Admin {
    /// Requests the log directories and metrics of each node. The results are in the order of `nodes`.
    package func nodeReports(_ nodes: [NodeId], completion: @escaping ([NodeReport]) -> Void) {
        guard !nodes.isEmpty else { return completion([]) }
        var reports = nodes.map { NodeReport(node: $0) }
        var missing = nodes.count * 2
        let note = { (change: () -> Void) in
            change()
            missing -= 1
            if missing == 0 { completion(reports) }
        }
        for (index, node) in nodes.enumerated() {
            folders(of: node, holding: []) { result in
                note {
                    switch result {
                    case .success(let folders): reports[index].folders = folders
                    case .failure(let error): reports[index].failure = error
                    }
                }
            }
            describeConfigs(.metrics(node)) { result in
                note { reports[index].metrics = (try? result.get()) ?? [] }
            }
        }
    }

    /// Returns the sizes of the topics' partitions on their leaders. Partitions whose leader does not respond are left out.
    package func sizes(of topics: [TopicInfo], completion: @escaping ([ReplicaSize]) -> Void) {
        var led: [NodeId: [TopicPartition]] = [:]
        for topic in topics {
            for partition in topic.partitions where partition.leader != .none {
                led[partition.leader, default: []].append(TopicPartition(topic.name, partition.partition))
            }
        }
        gather(led.sorted { $0.key < $1.key }, completion: completion) { led, done in
            folders(of: led.key, holding: led.value) { result in done(((try? result.get()) ?? []).flatMap(\.replicas)) }
        }
    }

    /// Returns the log directories of a broker with their replicas of `partitions`.
    private func folders(
        of node: NodeId, holding partitions: [TopicPartition], completion: @escaping ResultHandler<[BrokerFolder]>
    ) {
        let request = DescribeLogDirsRequest {
            $0.topics = byTopic(partitions).map { topic in
                DescribeLogDirsRequest.DescribableLogDirTopic {
                    $0.topic = topic.topic
                    $0.partitions = topic.numbers
                }
            }
        }
        send(request, to: .node(node), completion: completion) { response throws(ClientError) in
            try response.errorCode.check("broker \(node)")
            return response.results.map(BrokerFolder.init)
        }
    }
}

extension BrokerFolder {
    fileprivate init(_ folder: DescribeLogDirsResponse.DescribeLogDirsResult) {
        self.init(
            path: folder.logDir, failure: Admin.error(folder.errorCode, folder.logDir, nil),
            usableBytes: folder.usableBytes < 0 ? nil : folder.usableBytes,
            totalBytes: folder.totalBytes < 0 ? nil : folder.totalBytes,
            replicas: folder.topics.flatMap { topic in
                // A future replica (a folder move in progress) is not a second replica.
                topic.partitions.filter { !$0.isFutureKey }.map {
                    ReplicaSize(partition: TopicPartition(topic.name, $0.partitionIndex), bytes: $0.partitionSize)
                }
            })
    }
}
