// Tests client quota changes: validation, records and DescribeClientQuotas results.

import Basics
import ClusterImage
import Controller
import KafkaProtocol
import Testing

@Suite struct QuotaTests {
    private typealias Names = [(String, String?)]

    private var cluster: ReplicatedCluster

    init() throws { cluster = try ReplicatedCluster(brokers: 1) }

    private func request(
        _ entries: [(Names, [(String, Double?)])], validateOnly: Bool = false
    ) -> AlterClientQuotasRequest {
        AlterClientQuotasRequest {
            $0.validateOnly = validateOnly
            $0.entries = entries.map { names, values in
                AlterClientQuotasRequest.EntryData {
                    $0.entity = names.map { type, name in
                        AlterClientQuotasRequest.EntityData {
                            $0.entityType = type
                            $0.entityName = name
                        }
                    }
                    $0.ops = values.map { key, value in
                        AlterClientQuotasRequest.OpData {
                            $0.key = key
                            $0.value = value ?? 0
                            $0.remove = value == nil
                        }
                    }
                }
            }
        }
    }

    /// Applies the request and returns the error codes and the number of records.
    private mutating func alter(_ request: AlterClientQuotasRequest) -> (errors: [ErrorCode], count: Int) {
        let decision = cluster.controller.alterQuotas(request)
        cluster.commit(decision.records)
        return (decision.response.entries.map(\.errorCode), decision.records.count)
    }

    /// Runs `body` with a quota that allows up to `max` partitions per call. Returns the requested partition counts and
    /// the error codes.
    private static func withQuota(_ max: Int, _ body: (PartitionQuota) -> [ErrorCode]) -> (
        counts: [Int], errors: [ErrorCode]
    ) {
        var counts: [Int] = []
        let errors = body { count in
            counts.append(count)
            return count <= max
        }
        return (counts, errors)
    }

    @Test mutating func `only valid partition creations and deletions count toward the quota`() {
        func topic(_ name: String, _ count: Int32) -> CreateTopicsRequest.CreatableTopic {
            CreateTopicsRequest.CreatableTopic {
                $0.name = name
                $0.numPartitions = count
                $0.replicationFactor = 1
            }
        }
        let creation = CreateTopicsRequest { $0.topics = [topic("a", 3), topic("b", 5), topic("/", 1), topic("c", 1)] }
        var result = Self.withQuota(3) { quota in
            let decision = cluster.controller.createTopics(creation, quota: quota)
            cluster.commit(decision.records)
            return decision.response.topics.map(\.errorCode)
        }
        #expect(result == ([3, 5, 1], [.none, .throttlingQuotaExceeded, .invalidTopicException, .none]))
        #expect(cluster.controller.image.topic(named: "b") == nil)

        let growth = CreatePartitionsRequest {
            $0.topics = ["a", "b", "c"].map { name in
                CreatePartitionsRequest.CreatePartitionsTopic {
                    $0.name = name
                    $0.count = 5
                    $0.assignments = nil
                }
            }
        }
        result = Self.withQuota(3) {
            cluster.controller.createPartitions(growth, quota: $0).response.results.map(\.errorCode)
        }
        #expect(result == ([2, 4], [.none, .unknownTopicOrPartition, .throttlingQuotaExceeded]))

        let deletion = DeleteTopicsRequest { $0.topicNames = ["a", "b", "c"] }
        result = Self.withQuota(1) { quota in
            let decision = cluster.controller.deleteTopics(deletion, quota: quota)
            #expect(decision.records.count == 1)
            return decision.response.responses.map(\.errorCode)
        }
        #expect(result == ([3, 1], [.throttlingQuotaExceeded, .unknownTopicOrPartition, .none]))
    }

    @Test mutating func `only changed quotas produce records`() {
        let limits: [(String, Double?)] = [("producer_byte_rate", 100), ("request_percentage", 12.5)]
        #expect(alter(request([([("user", "a")], limits)], validateOnly: true)) == ([.none], 0))
        #expect(alter(request([([("user", "a")], limits), ([("user", nil)], limits)])) == ([.none, .none], 4))
        #expect(alter(request([([("user", "a")], limits)])) == ([.none], 0))
        #expect(
            alter(request([([("user", "a")], [("producer_byte_rate", nil), ("consumer_byte_rate", nil)])])) == (
                [.none], 1
            ))
        #expect(cluster.controller.image.quotas[QuotaEntity(user: "a")] == ["request_percentage": 12.5])
        #expect(
            cluster.controller.image.quotas[QuotaEntity(user: nil)] == [
                "producer_byte_rate": 100, "request_percentage": 12.5,
            ])
    }

    @Test mutating func `an invalid quota fails only its own entity`() {
        let valid: [(String, Double?)] = [("consumer_byte_rate", 1)]
        let invalid: [(Names, [(String, Double?)])] = [
            ([], valid), ([("user", "")], valid), ([("group", "a")], valid),
            ([("ip", "10.0.0.1"), ("user", "a")], valid),
            ([("ip", "10.0.0.1")], valid), ([("ip", "nowhere")], [("connection_creation_rate", 1)]),
            ([("user", "a")], [("connection_creation_rate", 1)]), ([("user", "b")], [("consumer_byte_rate", 0)]),
            ([("user", "c")], [("consumer_byte_rate", .nan)]), ([("user", "d")], [("consumer_byte_rate", 1.5)]),
            ([("user", "e")], [("consumer_byte_rate", 1e30)]), ([("user", "f")], valid + valid),
            ([("ip", nil)], [("connection_creation_rate", 3e9)]),
        ]
        for entry in invalid {
            let result = alter(
                request([entry, ([("client-id", "good")], [("consumer_byte_rate", 7)])], validateOnly: true))
            #expect(result.errors == [.invalidRequest, .none], "\(entry)")
        }
        #expect(alter(request([([("user", "a")], valid), ([("user", "a")], valid)])) == ([.invalidRequest], 0))
        #expect(alter(request([([("ip", "::1")], [("connection_creation_rate", 5)])])) == ([.none], 1))
    }
}
