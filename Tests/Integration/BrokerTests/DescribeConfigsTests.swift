// Compares DescribeConfigs responses with those recorded from a Kafka cluster, entry by entry.

import Bytes
import KafkaProtocol
import Testing

@Suite struct DescribeConfigsTests {
    private func recordedResults(_ file: String, _ version: Int16) throws -> [DescribeConfigsResponse
        .DescribeConfigsResult]
    {
        var reader = ByteReader(ByteSlice(try Golden.bytes("wire/\(file)")))
        _ = try ResponseHeader(from: &reader, version: ApiKey.describeConfigs.responseHeaderVersion(version))
        return try DescribeConfigsResponse(checking: &reader, version: version).results
    }

    private func recordedRequest(_ file: String, _ version: Int16) throws -> DescribeConfigsRequest {
        var reader = ByteReader(ByteSlice(try Golden.bytes("wire/\(file)")))
        _ = try RequestHeader(from: &reader)
        return try DescribeConfigsRequest(checking: &reader, version: version)
    }

    /// Formats each entry without its documentation, whose wording differs from Kafka's.
    private func formatted(_ result: DescribeConfigsResponse.DescribeConfigsResult) -> [String] {
        // Skip the Martlet-specific setting.
        result.configs.filter { !$0.name.hasSuffix("durability") }.map { entry in
            let synonyms = entry.synonyms.map { "\($0.name)=\($0.value ?? "null")@\($0.source)" }
            return "\(entry.name)=\(entry.value ?? "null") from \(entry.configSource) type \(entry.configType)"
                + "\(entry.readOnly ? " read-only" : "")\(entry.isSensitive ? " sensitive" : "") \(synonyms)"
        }.sorted()
    }

    @Test(
        arguments: [
            ("32-DescribeConfigs-v2-%-05.bin", 2), ("32-DescribeConfigs-v4-%-01.bin", 4),
            ("32-DescribeConfigs-v4-%-02.bin", 4),
            ("32-DescribeConfigs-v1-%-05.bin", 1), ("32-DescribeConfigs-v3-%-03.bin", 3),
            ("32-DescribeConfigs-v4-%-05.bin", 4), ("32-DescribeConfigs-v3-%-05.bin", 3),
        ] as [(String, Int16)])
    func `responses match Kafka's entry by entry`(file: String, version: Int16) throws {
        let settings = [
            "node.id": "1", "min.insync.replicas": "1", "group.consumer.heartbeat.interval.ms": "1000",
            "group.consumer.min.heartbeat.interval.ms": "500", "group.share.heartbeat.interval.ms": "1000",
            "group.share.min.heartbeat.interval.ms": "500",
        ]
        try withBroker(settings) { broker in
            let peer = try Peer(port: broker.port)
            for name in ["c1", "kp-p"] { try peer.create(name) }
            try peer.create("csmall", ["max.message.bytes": "600"])
            let change = IncrementalAlterConfigsRequest {
                $0.resources = [
                    IncrementalAlterConfigsRequest.AlterConfigsResource {
                        $0.resourceType = 32
                        $0.resourceName = "jshare"
                        $0.configs = [
                            IncrementalAlterConfigsRequest.AlterableConfig {
                                $0.name = "share.auto.offset.reset"
                                $0.value = "earliest"
                            }
                        ]
                    }
                ]
            }
            #expect(try peer.call(change, version: 1).responses[0].errorCode == .none)
            let expected = try recordedResults(file.replacing("%", with: "res"), version)
            let actual = try peer.call(try recordedRequest(file.replacing("%", with: "req"), version), version: version)
                .results
            #expect(actual.map(\.errorCode) == expected.map(\.errorCode))
            #expect(actual.map(\.errorMessage) == expected.map(\.errorMessage))
            for (left, right) in zip(actual, expected) { #expect(formatted(left) == formatted(right)) }
        }
    }
}
