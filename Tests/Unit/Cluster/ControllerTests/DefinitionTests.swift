// Tests AMQP definition changes: preconditions, queue topics, and nodes that would drop definitions.

import Basics
import ClusterImage
import Configuration
import Controller
import KafkaProtocol
import Testing

extension ReplicatedCluster {
    @discardableResult
    fileprivate mutating func define(_ changes: (ConfigurationChange.Operation, String, String?)..., topic: String = "")
        -> ResourceResult
    {
        let resource = ResourceChange(
            type: DiagnosticRpc.amqp.rawValue, name: topic,
            changes: changes.map { ConfigurationChange(key: $1, operation: $0, value: $2) }, replacesAll: false)
        let decision = controller.alterAmqpDefinitions(resource, replicaLimits: [:])
        commit(decision.records + controller.guestPolicyRecords(for: decision.records))
        return decision.response
    }

    @discardableResult
    fileprivate mutating func declare(_ topic: String) -> ResourceResult {
        define(
            (.set, QueueConfiguration.declarationKey, "table"), (.set, QueueConfiguration.queueKey, "true"),
            topic: topic)
    }
}

@Suite struct DefinitionTests {
    @Test func `the first declare wins, and a delete applies only to the version its broker saw`() throws {
        var cluster = try ReplicatedCluster()
        cluster.define((.append, "k", "first"))
        cluster.define((.append, "k", "second"))
        cluster.define((.subtract, "k", "second"))
        #expect(cluster.controller.image.amqpDefinition("k") == "first")
        cluster.define((.subtract, "k", "first"), (.append, "k", "third"))
        #expect(cluster.controller.image.amqpDefinition("k") == "third")
        #expect(
            cluster.define((.delete, "k", nil), (.set, "long", String(repeating: "x", count: 40_000))).code
                == .invalidConfig)
        #expect(cluster.controller.image.amqpDefinition("k") == "third")
        cluster.define((.delete, "k", nil))
        #expect(!cluster.controller.image.hasAmqpDefinitions)
    }

    @Test func `clients cannot alter the groups that store definitions`() throws {
        let change = ResourceChange(
            type: 32, name: MetadataKeyValueStore.amqpDefinitions.shard(for: "k"), changes: [], replacesAll: true)
        #expect(
            try ReplicatedCluster().controller.alterConfigurations([change], validateOnly: false).response[0].code
                == .invalidRequest)
    }

    @Test(arguments: [(1, 1, nil), (5, 3, "2")] as [(Int, Int, String?)])
    func `a queue is replicated when there are enough nodes`(brokers: Int, replicas: Int, minInSync: String?) throws {
        var cluster = try ReplicatedCluster(brokers: brokers)
        #expect(cluster.declare("queue.a.b").code == .none && cluster.declare("queue.a_b").code == .none)
        let settings = cluster.controller.image.configuration(.topic, name: "queue.a_b")
        #expect(cluster.controller.image.topic(named: "queue.a_b")?.partitions[0]?.replicas.count == replicas)
        #expect(settings["min.insync.replicas"] == minInSync && (settings["durability"] == "fsync") == (replicas == 1))
    }

    @Test(arguments: [[:], ["default.replication.factor": "3"]], [false, true])
    func `a queue declared while a broker is stopping or stopped gets all its replicas`(
        settings: [String: String], isStopped: Bool
    )
        throws
    {
        var cluster = try ReplicatedCluster(settings)
        cluster.shutDown(3)
        if isStopped { cluster.commit(cluster.controller.fenceAfterShutdown(NodeId(3))) }
        #expect(cluster.declare("queue.q").code == .none)
        let partition = try #require(cluster.controller.image.topic(named: "queue.q")?.partitions[0])
        #expect(partition.replicas.sorted() == ids(1, 2, 3))
        #expect(partition.inSync.sorted() == ids(1, 2))
    }

    @Test func `a stale leader cannot delete a queue`() throws {
        var cluster = try ReplicatedCluster()
        cluster.declare("queue.q")
        let topic = try #require(cluster.controller.image.topic(named: "queue.q"))
        cluster.fence(try #require(topic.partitions[0]).leader.rawValue)
        cluster.define((.subtract, StoredDefinitions.deleteTopicKey, "\(topic.id) 0"))
        #expect(cluster.controller.image.topics[topic.id] != nil)
        cluster.define((.subtract, StoredDefinitions.deleteTopicKey, "\(topic.id) 1"))
        #expect(cluster.controller.image.topics[topic.id] == nil)
    }

    @Test func `with an Apache Kafka voter, declares fail and deletes succeed`() throws {
        var cluster = try ReplicatedCluster()
        cluster.define((.set, "k", "v"))
        cluster.commit([
            VersionedRecord(.registerController(RegisterControllerRecord { $0.controllerId = 7 }), version: 0)
        ])
        cluster.controller.blockedFeatures = BlockedFeatures(
            cluster.controller.image, voters: [NodeId(1), NodeId(7)], local: NodeId(1), software: [NodeId(7): .kafka])
        for rejected in [cluster.define((.append, "other", "v")), cluster.declare("queue.q")] {
            #expect(rejected.message?.contains("until node 7 of Apache Kafka votes no more") == true)
        }
        #expect(cluster.define((.subtract, "k", "v")).code == .none && !cluster.controller.image.hasAmqpDefinitions)
    }
}
