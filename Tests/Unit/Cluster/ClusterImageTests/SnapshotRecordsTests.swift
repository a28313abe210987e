// Tests that converting an image to snapshot records is lossless, for random images and for snapshots written by Kafka.

import Basics
import Bytes
import ClusterImage
import Environment
import Foundation
import KafkaProtocol
import Log
import Reactor
import RecordedData
import Records
import Testing

@Suite struct SnapshotRecordsTests {
    @Test func `replaying an image's snapshot records reproduces the image`() throws {
        for seed in UInt64(1)...300 {
            var records = RandomRecords(seed: seed)
            var image = ClusterImage(clusterId: "c")
            // At this `metadata.version`, every record field is encoded.
            let level = FeatureLevelRecord {
                $0.name = "metadata.version"
                $0.featureLevel = 33
            }
            image.replay(.featureLevel(level), at: .none)
            for offset in 0..<Int64(60) { image.replay(records.next(), at: Offset(offset)) }
            #expect(try rebuilt(image) == image, "seed \(seed)")
        }
    }

    @Test func `records of an open transaction are not in the image`() {
        var image = ClusterImage(clusterId: "c")
        image.replay(.beginTransaction(BeginTransactionRecord()), at: .zero)
        image.replay(.topic(TopicRecord { $0.name = "t" }), at: Offset(1))
        #expect(image.isInTransaction && image.topic(named: "t") == nil)
        image.replay(.abortTransaction(AbortTransactionRecord()), at: Offset(2))
        #expect(image.records.isEmpty)
    }

    @Test(arguments: ["data-clean", "data-crashed", "metadata-cluster"])
    func `Kafka snapshots round-trip`(_ archive: String) throws {
        let directory = try GoldenDirectory(archive)
        let formatted = "/00000000000000000000-0000000000.checkpoint"
        let snapshots = try directory.files(".checkpoint").filter { !$0.hasSuffix(formatted) }
        #expect(snapshots.count >= 2)
        for path in snapshots {
            var image = ClusterImage(clusterId: "c")
            let records = try directory.records(in: path)
            for record in records { image.replay(record.record, at: .none) }
            #expect(try rebuilt(image) == image, "\(path)")
            let written = image.records.map(sorted)
            let read = records.map(sorted)
            #expect(written.count == read.count && written.allSatisfy(read.contains), "\(path)")
        }
    }

    @Test func `a Kafka snapshot plus the log tail equals a full log replay`() throws {
        let directory = try GoldenDirectory("metadata-cluster")
        let log = try directory.batches(in: try #require(try directory.files(".log").first))
        var fullReplay = ClusterImage(clusterId: "c")
        var compared = 0
        let snapshots = try directory.files(".checkpoint").map { path in
            (end: try #require(Int64(path.split(separator: "/").last?.prefix(20) ?? "")), path: path)
        }.filter { $0.end > 0 }
        for batch in log where !batch.header.isControl {
            let passed =
                fullReplay.endOffset.rawValue...max(fullReplay.endOffset.rawValue, batch.header.baseOffset.rawValue)
            for (end, path) in snapshots where passed.contains(end) {
                var image = ClusterImage(clusterId: "c")
                for record in try directory.records(in: path) { image.replay(record.record, at: .none) }
                let isSame = image.records.map(sorted) == fullReplay.records.map(sorted)
                #expect(isSame, "\(path)")
                compared += 1
            }
            for (offset, record) in try batch.plainRecords() {
                fullReplay.replay(try MetadataRecord(decoding: ByteSlice(record.value ?? [])), at: offset)
            }
        }
        #expect(compared == snapshots.count)
    }

    @Test func `quotas from a Kafka snapshot apply`() throws {
        let directory = try GoldenDirectory("metadata-cluster")
        var image = ClusterImage(clusterId: "c")
        for record in try directory.records(in: try #require(try directory.files("1510-0000000003.checkpoint").first)) {
            image.replay(record.record, at: .none)
        }
        func limit(_ kind: QuotaKind, _ user: String, _ id: String) -> Double? {
            image.quotas.match(kind, client: QuotaClient(user: user, clientId: id))?.limit
        }
        #expect(
            limit(.produce, "u1", "c") == 1 && limit(.produce, "u1", "d") == 1_000_000
                && limit(.produce, "u2", "c") == nil)
        #expect(limit(.request, "u0", "c") == 55.5 && limit(.fetch, "u0", "c") == 2_000_000)
        #expect(
            image.quotas.connectionRate(of: "127.0.0.9") == 10 && image.quotas.connectionRate(of: "127.0.0.8") == nil)
    }
}

/// Rebuilds an image by encoding, decoding and replaying its snapshot records.
private func rebuilt(_ image: ClusterImage) throws -> ClusterImage {
    var copy = ClusterImage(clusterId: image.clusterId)
    for record in image.records {
        let bytes = record.record.encoded(version: record.version)
        copy.replay(try MetadataRecord(decoding: bytes), at: .none)
    }
    copy.skip(to: image.endOffset)
    return copy
}

/// Normalizes a record by sorting its unordered lists.
private func sorted(_ record: VersionedRecord) -> VersionedRecord {
    if case .clientQuota(var quota) = record.record {
        quota.entity.sort { $0.entityType > $1.entityType }
        return VersionedRecord(.clientQuota(quota), version: record.version)
    }
    guard case .registerBroker(var broker) = record.record else { return record }
    broker.features.sort { $0.name < $1.name }
    broker.endPoints.sort { $0.name < $1.name }
    return VersionedRecord(.registerBroker(broker), version: record.version)
}

/// A temporary directory with Kafka metadata files unpacked from a recorded archive.
private struct GoldenDirectory {
    let path: String

    init(_ archive: String) throws {
        path = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        try Recorded.unpack(archive, to: path, members: "*__cluster_metadata-0*")
    }

    func files(_ suffix: String) throws -> [String] {
        try FileManager.default.subpathsOfDirectory(atPath: path).filter { $0.hasSuffix(suffix) }.sorted()
            .map { path + "/" + $0 }
    }

    func batches(in path: String) throws -> [RecordBatch] {
        let file = try RealFileSystem().open(path, mode: .read)
        var scanner = SegmentScanner(file, offset: .zero, fileSize: try file.size())
        var batches: [RecordBatch] = []
        while let batch = try scanner.next() { batches.append(batch) }
        #expect(scanner.cause == nil)
        return batches
    }

    func records(in path: String) throws -> [VersionedRecord] {
        try batches(in: path).filter { !$0.header.isControl }.flatMap { try $0.plainRecords() }.map { _, record in
            let bytes = ByteSlice(record.value ?? [])
            return VersionedRecord(
                try MetadataRecord(decoding: bytes), version: MetadataRecord.version(of: bytes) ?? -1)
        }
    }
}
