// Which batches an event loop validates by itself, and which it leaves to the pool.

import Basics
import Bytes
import ClusterImage
import Configuration
import DataPath
import Records
import ReplicaManagement
import Testing

@Suite struct BriefValidationTests {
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

    private static let words = ByteSlice((0..<60_000).map { UInt8(truncatingIfNeeded: $0 * $0 >> 7) })

    @Test(arguments: CompressionType.allCases)
    func `the usual batches are validated at once`(compression: CompressionType) throws {
        #expect(try validator().validateAlone(batch(Self.words, compression)) != nil)
    }

    @Test(arguments: [CompressionType.gzip, .lz4, .zstd])
    func `a small batch that expands to megabytes is left to the pool, which takes it`(compression: CompressionType)
        throws
    {
        let records = try batch(ByteSlice([UInt8](repeating: 0, count: 20 << 20)), compression)
        #expect(try validator().validateAlone(records) == nil)
        #expect(try validator().validate(records).header.recordCount == 1)
    }

    @Test func `what must be compressed anew is left to the pool if it is long`() throws {
        let anew = try validator(["compression.type": "gzip"])
        let noise = ByteSlice((0..<200_000).map { UInt8(truncatingIfNeeded: $0 &* $0 >> 9) })
        #expect(try anew.validateAlone(batch(noise, .none)) == nil)
        #expect(try anew.validateAlone(batch(noise, .zstd)) == nil)
        #expect(try anew.validateAlone(batch(Self.words, .zstd))?.header.compressionId == CompressionType.gzip.rawValue)
    }

    @Test func `of many compressed batches in one request the later ones are left to the pool`() throws {
        var budget = ProduceBatchValidator.maxInlineBytes
        let validator = try validator()
        let records = try batch(Self.words, .lz4)
        let atOnce = try (0..<100).count { _ in try validator.validateInline(records, budget: &budget) != nil }
        #expect(atOnce == 1 + ProduceBatchValidator.maxInlineBytes / Self.words.count)
        #expect(try validator.validateInline(batch(Self.words, .none), budget: &budget) != nil)
    }
}

extension ProduceBatchValidator {
    /// As the only batch of a request.
    fileprivate func validateAlone(_ records: ByteSlice) throws -> RecordBatch? {
        var budget = ProduceBatchValidator.maxInlineBytes
        return try validateInline(records, budget: &budget)
    }
}
