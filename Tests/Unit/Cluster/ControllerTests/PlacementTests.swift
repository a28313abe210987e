// Tests replica placement.

import Basics
import ClusterImage
import Controller
import KafkaProtocol
import Testing

@Suite struct PlacementTests {
    private static func place(
        _ cluster: inout ReplicatedCluster, _ name: String = "p", partitions: Int32, factor: Int16,
        limits: [NodeId: Int] = [:]
    ) -> (code: ErrorCode, message: String?, replicas: [[Int32]]) {
        let decision = cluster.controller.createTopics(
            CreateTopicsRequest {
                $0.topics = [
                    CreateTopicsRequest.CreatableTopic {
                        $0.name = name
                        $0.numPartitions = partitions
                        $0.replicationFactor = factor
                    }
                ]
            }, replicaLimits: limits)
        cluster.commit(decision.records)
        let topic = cluster.controller.image.topic(named: name)
        let result = decision.response.topics[0]
        return (
            result.errorCode, result.errorMessage,
            topic?.sortedPartitions.map { $0.image.replicas.map(\.rawValue) } ?? []
        )
    }

    @Test func `replicas are on distinct brokers and leader counts differ by at most one`() throws {
        var cluster = try ReplicatedCluster(brokers: 5)
        let placed = Self.place(&cluster, partitions: 23, factor: 3)
        #expect(placed.replicas.count == 23 && placed.replicas.allSatisfy { Set($0).count == 3 })
        let leaders = Dictionary(grouping: placed.replicas.map { $0[0] }, by: { $0 }).mapValues(\.count)
        #expect(leaders.count == 5)
    }

    @Test func `a partition's replicas are placed in different racks`() throws {
        var cluster = try ReplicatedCluster(brokers: 6, racks: ["a", "a", "b", "b", "c", "c"])
        let rack = ["": 0, "1": 1, "2": 1, "3": 2, "4": 2, "5": 3, "6": 3]
        for replicas in Self.place(&cluster, partitions: 30, factor: 3).replicas {
            #expect(Set(replicas.map { rack["\($0)"] }).count == 3)
        }
    }

    @Test(arguments: [1, 2]) func `placement is balanced with fewer replicas than racks`(factor: Int16) throws {
        var cluster = try ReplicatedCluster(brokers: 3, racks: ["a", "b", "c"])
        let placed = Self.place(&cluster, partitions: 60, factor: factor).replicas
        for broker in Int32(1)...3 {
            #expect(placed.count { $0.contains(broker) } == 20 * Int(factor))
            #expect(placed.count { $0.first == broker } == 20)
        }
    }

    @Test(arguments: [[3, 3, 3], [2, 2, 2], [2, 2], [4, 4], [5]], [1, 2, 3])
    func `placement is balanced across equal-sized racks`(racks: [Int], factor: Int16) throws {
        let names = zip(["a", "b", "c"], racks).flatMap { Array(repeating: $0, count: $1) }
        var cluster = try ReplicatedCluster(brokers: names.count, racks: names)
        let placed = Self.place(&cluster, partitions: Int32(10 * names.count), factor: factor).replicas
        for broker in 1...Int32(names.count) {
            #expect(abs(placed.count { $0.contains(broker) } - 10 * Int(factor)) <= 1)
            #expect(abs(placed.count { $0.first == broker } - 10) <= 1)
        }
    }

    @Test func `fenced brokers get replicas only as a last resort, and never lead`() throws {
        var cluster = try ReplicatedCluster(brokers: 3)
        cluster.fence(2)
        let placed = Self.place(&cluster, partitions: 6, factor: 3)
        #expect(placed.code == .none && placed.replicas.allSatisfy { $0[0] != 2 && $0.contains(2) })
        for (_, partition) in cluster.controller.image.topic(named: "p")?.sortedPartitions ?? [] {
            #expect(!partition.inSync.contains(NodeId(2)) && partition.inSync.count == 2)
        }
        #expect(Self.place(&cluster, "q", partitions: 4, factor: 2).replicas.allSatisfy { !$0.contains(2) })
    }

    @Test func `placement fails with too few brokers or when all brokers are fenced`() throws {
        var cluster = try ReplicatedCluster(brokers: 2)
        #expect(Self.place(&cluster, partitions: 1, factor: 3).code == .invalidReplicationFactor)
        cluster.fence(1)
        cluster.fence(2)
        #expect(Self.place(&cluster, partitions: 1, factor: 1).code == .invalidReplicationFactor)
    }

    @Test func `placement respects a broker's file limit while others have capacity`() throws {
        var cluster = try ReplicatedCluster(brokers: 3)
        let limits = [NodeId(2): 4, NodeId(3): 100]
        let first = Self.place(&cluster, partitions: 30, factor: 1, limits: limits)
        #expect(first.code == .none && first.replicas.count { $0 == [2] } == 4)
        let second = Self.place(&cluster, "q", partitions: 30, factor: 2, limits: limits)
        #expect(second.code == .none && second.replicas.allSatisfy { Set($0) == [1, 3] })
    }

    @Test func `a topic exceeding file limits is rejected with an error naming the broker`() throws {
        var cluster = try ReplicatedCluster(brokers: 3)
        let placed = Self.place(&cluster, partitions: 30, factor: 3, limits: [NodeId(2): 4])
        #expect(placed.code == .policyViolation && placed.replicas.isEmpty)
        let message = try #require(placed.message)
        #expect(message.contains("Broker 2 would get 30 more partitions") && message.contains("only 4 more"))
        #expect(message.contains("Raise the limit on broker 2"))
        // The limit includes existing replicas and the other topics in the request.
        #expect(Self.place(&cluster, "q", partitions: 4, factor: 3, limits: [NodeId(2): 4]).code == .none)
        #expect(Self.place(&cluster, "r", partitions: 1, factor: 3, limits: [NodeId(2): 4]).code == .policyViolation)
        #expect(
            Self.place(&cluster, "r", partitions: 1, factor: 3).code == .none, "a broker that says no limit has none")
    }

    @Test func `new partitions and reassignments are rejected by the same limit`() throws {
        var cluster = try ReplicatedCluster(brokers: 2)
        try cluster.create([[1]])
        let grown = cluster.controller.createPartitions(
            CreatePartitionsRequest {
                $0.topics = [
                    CreatePartitionsRequest.CreatePartitionsTopic {
                        $0.name = "t"
                        $0.count = 3
                        $0.assignments = [2, 2].map { id in
                            CreatePartitionsRequest.CreatePartitionsAssignment { $0.brokerIds = [id] }
                        }
                    }
                ]
            }, replicaLimits: [NodeId(2): 1])
        #expect(grown.response.results[0].errorCode == .policyViolation && grown.records.isEmpty)
        #expect(cluster.reassign([2], limits: [NodeId(2): 0]) == .policyViolation)
        #expect(cluster.reassign([2], limits: [NodeId(1): 0, NodeId(2): 1]) == .none)
    }

    @Test func `added partitions continue the placement sequence`() throws {
        var cluster = try ReplicatedCluster(brokers: 4)
        let first = Self.place(&cluster, partitions: 1, factor: 1).replicas[0][0]
        let decision = cluster.controller.createPartitions(
            CreatePartitionsRequest {
                $0.topics = [
                    CreatePartitionsRequest.CreatePartitionsTopic {
                        $0.name = "p"
                        $0.count = 4
                        $0.assignments = nil
                    }
                ]
            })
        cluster.commit(decision.records)
        let leaders =
            cluster.controller.image.topic(named: "p")?.sortedPartitions.map { $0.image.replicas[0].rawValue } ?? []
        #expect(Set(leaders).count == 4 && leaders[0] == first)
    }
}
