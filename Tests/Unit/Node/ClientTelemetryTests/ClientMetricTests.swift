// Tests decoding metrics from recorded PushTelemetry requests and rejecting malformed payloads.

import Bytes
import ClientTelemetry
import KafkaProtocol
import RecordedData
import Records
import Testing

@Suite struct ClientMetricTests {
    /// Returns the decompressed metrics payload of a recorded request.
    private static func payload(_ number: String) throws -> ByteSlice {
        var reader = ByteReader(ByteSlice(try Recorded.bytes("wire/72-PushTelemetry-v0-req-\(number).bin")))
        _ = try RequestHeader(from: &reader)
        let request = try PushTelemetryRequest(checking: &reader, version: 0)
        return try CompressionType.zstd.decompress(request.metrics, limit: 1 << 20)
    }

    @Test func `decodes librdkafka and Java client metrics`() throws {
        let small = try ClientMetric.decodeAll(in: try Self.payload("01"), maxCount: 500)
        #expect(small.count == 16)
        #expect(small.allSatisfy { $0.name.hasPrefix("org.apache.kafka.producer.") && $0.value >= 0 })
        #expect(small.contains { $0.name.hasSuffix("node.request.latency.avg") && $0.labels.hasPrefix("node.id=\"") })
        let large = try ClientMetric.decodeAll(in: try Self.payload("02"), maxCount: 500)
        #expect(large.count > 100 && Set(large.map(\.name)).count > 50)
        #expect(
            large.contains { $0.name.hasSuffix("topic.byte.total") && $0.labels.contains("topic=") && $0.value > 0 })
    }

    @Test func `decodes at most maxCount metrics`() throws {
        #expect(try ClientMetric.decodeAll(in: try Self.payload("02"), maxCount: 7).count == 7)
    }

    @Test func `rejects truncated and invalid payloads`() throws {
        let whole = try Self.payload("01")
        for count in stride(from: 1, to: whole.count, by: 97) {
            #expect(throws: DecodeError.self) { try ClientMetric.decodeAll(in: whole.prefix(count), maxCount: 500) }
        }
        #expect(throws: DecodeError.self) {
            try ClientMetric.decodeAll(in: ByteSlice("no metrics".utf8), maxCount: 500)
        }
    }
}
