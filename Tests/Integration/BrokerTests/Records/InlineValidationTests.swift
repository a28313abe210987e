// Tests which produced batches are validated inline on the event loop and which are offloaded to the thread pool.

import Basics
import Bytes
import ClusterImage
import Configuration
import DataPath
import Records
import ReplicaManagement
import Testing

@Suite struct InlineValidationTests {
    private func validator(_ settings: [String: String] = [:]) throws -> ProduceBatchValidator {
        let configuration = TopicConfiguration(
            topic: settings, brokerDynamic: [:], clusterDynamic: [:], node: try NodeConfiguration([]))
        let topic = TopicView(
            image: TopicImage(name: "t", id: Uuid(high: 1, low: 1)), configuration: configuration, replicas: [:])
        return ProduceBatchValidator(
            topic, partition: 0, allowsZstd: true, now: Timestamp(milliseconds: now()))
    }

    private func batch(_ value: ByteSlice, _ compression: CompressionType) throws -> ByteSlice {
        var builder = RecordBatchBuilder()
        builder.append(timestamp: Timestamp(milliseconds: now()), key: text("k"), value: value)
        return try builder.finish(compression)
    }

    private static let payload = ByteSlice((0..<60_000).map { UInt8(truncatingIfNeeded: $0 * $0 >> 7) })

    @Test(arguments: CompressionType.allCases)
    func `typical batches are validated inline`(compression: CompressionType) throws {
        #expect(try validator().validateAlone(batch(Self.payload, compression)) != nil)
    }

    @Test(arguments: [CompressionType.gzip, .lz4, .zstd])
    func `a small batch that expands to megabytes is offloaded and accepted`(compression: CompressionType)
        throws
    {
        let records = try batch(ByteSlice([UInt8](repeating: 0, count: 20 << 20)), compression)
        #expect(try validator().validateAlone(records) == nil)
        #expect(try validator().validate(records).header.recordCount == 1)
    }

    @Test func `a large batch that needs recompression is offloaded`() throws {
        let recompressing = try validator(["compression.type": "gzip"])
        let noise = ByteSlice((0..<200_000).map { UInt8(truncatingIfNeeded: $0 &* $0 >> 9) })
        #expect(try recompressing.validateAlone(batch(noise, .none)) == nil)
        #expect(try recompressing.validateAlone(batch(noise, .zstd)) == nil)
        #expect(
            try recompressing.validateAlone(batch(Self.payload, .zstd))?.header.compressionId
                == CompressionType.gzip.rawValue)
    }

    @Test func `compressed batches beyond a request's inline budget are offloaded`() throws {
        var budget = ProduceBatchValidator.maxInlineBytes
        let validator = try validator()
        let records = try batch(Self.payload, .lz4)
        let inlineCount = try (0..<100).count { _ in try validator.validateInline(records, budget: &budget) != nil }
        #expect(inlineCount == 1 + ProduceBatchValidator.maxInlineBytes / Self.payload.count)
        #expect(try validator.validateInline(batch(Self.payload, .none), budget: &budget) != nil)
    }
}

extension ProduceBatchValidator {
    /// Validates a batch with the full inline budget, as if it were the only one in its request.
    fileprivate func validateAlone(_ records: ByteSlice) throws -> RecordBatch? {
        var budget = ProduceBatchValidator.maxInlineBytes
        return try validateInline(records, budget: &budget)
    }
}
