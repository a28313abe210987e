// Tests the user-visible cluster events derived from the metadata log.

import Basics
import Bytes
import ClusterImage
import Environment
import Foundation
import KafkaProtocol
import Log
import MetadataService
import Reactor
import Records
import Testing

@Suite struct ClusterEventTests {
    private static func record(_ record: MetadataRecord) -> PlainRecord {
        PlainRecord(key: nil, value: record.encoded(version: 0).array)
    }

    @Test func `an idle cluster's events stay visible behind hours of no-op records`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
        var loader = LogLoader(
            partition: TopicPartition("__cluster_metadata", 0), directory: root, fileSystem: RealFileSystem(),
            configuration: LogConfiguration(), isClean: true, recoveryPoint: .zero)
        let log = try loader.load()
        // A no-op record twice a second, for eight hours.
        let topic = Self.record(.topic(TopicRecord { $0.name = "orders" }))
        let noOp = Self.record(.noOp(NoOpRecord()))
        let batches = (0..<Int64(57_600)).map { offset in
            RecordBatch(
                plain: [offset == 0 ? topic : noOp], at: Offset(offset), epoch: LeaderEpoch(0),
                timestamp: Timestamp(milliseconds: offset * 500), isControl: false)
        }
        var plan = log.planReplicated(batches, at: Instant(nanoseconds: 0))
        try log.write(&plan)
        log.publish(plan)
        let events = ClusterEventReader(log).recentEvents(10, image: ClusterImage(clusterId: "c"))
        #expect(events.map(\.kind) == ["topic-created"] && events.first?.subjects == ["orders"])
    }
}
