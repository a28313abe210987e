// Log test helpers: temporary directories, batch builders and recorded data directories.

import Basics
import Bytes
import Environment
import Foundation
import Log
import Reactor
import RecordedData
import Records
import Testing

/// A temporary directory that is removed when the test ends.
final class Directory {
    let path: String

    init() {
        path = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        try? FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    /// Unpacks a recorded data directory here and returns its path.
    func unpack(_ archive: String) throws -> String {
        try Recorded.unpack(archive, to: path)
        return path + "/data"
    }
}

func makeBatch(
    _ values: [String], timestamp: Int64 = 1_000, producer: (id: Int64, epoch: Int16, sequence: Int32)? = nil
) throws -> RecordBatch {
    var builder = RecordBatchBuilder()
    if let producer {
        builder.producerId = producer.id
        builder.producerEpoch = producer.epoch
        builder.baseSequence = producer.sequence
    }
    for value in values {
        builder.append(
            timestamp: Timestamp(milliseconds: timestamp), key: nil, value: ByteSlice(Array(value.utf8)))
    }
    return try #require(RecordBatch(try builder.finish()))
}

func openLog(
    _ directory: String, _ configuration: LogConfiguration = LogConfiguration(), isClean: Bool = true,
    startOffset: Offset = .zero, recoveryPoint: Offset = .zero, unsynced: UnsyncedWrites = .uncertain,
    handles: SegmentHandles? = nil
) throws -> (log: PartitionLog, recovery: LogRecovery) {
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    var loader = LogLoader(
        partition: TopicPartition("t", 0), directory: directory, fileSystem: RealFileSystem(),
        configuration: configuration, isClean: isClean, recoveryPoint: recoveryPoint, unsynced: unsynced,
        handles: handles)
    let log = try loader.load(startOffset: startOffset)
    return (log, loader.recovery)
}

extension PartitionLog {
    /// Plans, writes and publishes an append, as the broker does.
    func append(_ batches: [RecordBatch], epoch: Int32 = 0) throws -> [Outcome] {
        var plan = plan(batches, epoch: LeaderEpoch(epoch), at: Instant(nanoseconds: 0))
        try write(&plan)
        publish(plan)
        return batches.indices.map(plan.outcome)
    }
}

/// Values of a whole log from `offset` on, read as fetches do, at most `maxCount` bytes at a time.
func readAll(_ log: PartitionLog, from offset: Offset = .zero, maxCount: Int = 1 << 20) throws -> [String] {
    var values: [String] = []
    var next = offset
    while next < log.endOffset {
        let read = try log.read(from: next, limit: log.endOffset, maxBytes: maxCount, minOneBatch: true)
        let region = try #require(read.region)
        let file = try #require(region.source as? any File)
        let bytes = try file.read(at: region.position, count: region.count)
        for batch in RecordBatchSequence(bytes) {
            #expect(batch.hasValidChecksum)
            for (at, record) in try batch.plainRecords() where at >= next {
                #expect(at == next)
                values.append(String(decoding: record.value ?? [], as: UTF8.self))
                next = at + 1
            }
        }
    }
    return values
}
