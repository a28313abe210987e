// Topics with Martlet features never get a replica on a broker that would ignore those features.

import Basics
import ClusterImage
import Controller
import KafkaProtocol
import Testing

@Suite struct ReplicaRequirementsTests {
    private static let topics: [(name: String, settings: [String: String], needsMartlet: Bool)] = [
        ("plain", [:], false), ("payments", ["martlet.dedup.window.ms": "60000"], true),
        ("__delayed-2030-01-01", [:], true), ("jobs", ["martlet.queue": "true"], true),
    ]

    /// Creates a cluster with the topic on broker 1, which runs Martlet. Broker 2 registers without Martlet's features,
    /// as Apache Kafka does.
    private func mixedCluster(topic: String, settings: [String: String]) throws -> ReplicatedCluster {
        var cluster = try ReplicatedCluster(brokers: 1)
        try cluster.create([[1]], settings, named: topic)
        let kafka = BrokerDescription(
            id: NodeId(2), incarnation: .zero, endpoints: [], rack: nil, directories: [], features: [])
        cluster.commit(cluster.controller.register(kafka, epoch: cluster.controller.image.endOffset))
        cluster.commit(cluster.controller.unfence(NodeId(2)))
        return cluster
    }

    @Test(arguments: topics)
    func `only ordinary topics move to Apache Kafka`(name: String, settings: [String: String], needsMartlet: Bool)
        throws
    {
        var cluster = try mixedCluster(topic: name, settings: settings)
        #expect(cluster.reassign([2]) == (needsMartlet ? ErrorCode.invalidReplicaAssignment : .none))
    }

    @Test func `new partitions of a deduplicated topic stay on Martlet`() throws {
        var cluster = try mixedCluster(topic: "payments", settings: ["martlet.dedup.window.ms": "60000"])
        let growth = CreatePartitionsRequest.CreatePartitionsTopic {
            $0.name = "payments"
            $0.count = 5
            $0.assignments = nil
        }
        cluster.commit(cluster.controller.createPartitions(CreatePartitionsRequest { $0.topics = [growth] }).records)
        for index in Int32(0)..<5 { #expect(try cluster.partition(index).replicas == ids(1)) }
    }
}
