// Tests that the copy made during a log directory move is realigned after the source log is truncated or its start
// offset advances.

import Basics
import Bytes
import Environment
import Foundation
import Log
import Partitions
import Reactor
import Records
import Testing

@Suite struct PartitionMovingTests {
    private static func log(_ directory: String) throws -> PartitionLog {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: directory, fileSystem: RealFileSystem(),
            configuration: LogConfiguration(), isClean: true, recoveryPoint: .zero)
        return try loader.load()
    }

    /// Appends a record for each epoch.
    private static func append(_ epochs: [Int32], to log: PartitionLog) throws {
        for epoch in epochs {
            var builder = RecordBatchBuilder()
            builder.append(timestamp: Timestamp(milliseconds: 1), key: nil, value: ByteSlice([UInt8(epoch)]))
            let batch = try #require(RecordBatch(try builder.finish()))
            var plan = log.plan([batch], epoch: LeaderEpoch(epoch), at: Instant(nanoseconds: 0))
            try log.write(&plan)
            log.publish(plan)
        }
    }

    /// Runs `body` with a replica and a copy of its log, which have one record for each entry in `epochs` and `copied`
    /// respectively.
    private static func withLogAndCopy(
        _ epochs: [Int32], copied: [Int32], _ body: (Partition, PartitionLog) throws -> Void
    ) throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let (log, copy) = (try log(root + "/log"), try log(root + "/copy"))
        try append(epochs, to: log)
        try append(copied, to: copy)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero, onRoll: { _ in }, onSyncDue: { _ in })
        try body(partition, copy)
    }

    @Test func `a copy that is a prefix of the log is unchanged`() throws {
        for copied in [[], [0], [0, 0, 2]] as [[Int32]] {
            try Self.withLogAndCopy([0, 0, 2, 2], copied: copied) { partition, copy in
                let isChanged = try partition.reconcileFutureReplica(copy)
                #expect(!isChanged && copy.endOffset == Offset(Int64(copied.count)))
            }
        }
    }

    @Test func `a diverging copy is truncated to the common prefix`() throws {
        try Self.withLogAndCopy([0, 0, 3, 3], copied: [0, 0, 1, 1, 2]) { partition, copy in
            var steps = 0
            while try partition.reconcileFutureReplica(copy) { steps += 1 }
            #expect(copy.endOffset == Offset(2) && steps > 0)
        }
    }

    @Test func `a copy longer than the log is truncated to the log end offset`() throws {
        try Self.withLogAndCopy([0, 0], copied: [0, 0, 0, 0]) { partition, copy in
            let isChanged = try partition.reconcileFutureReplica(copy)
            #expect(isChanged && copy.endOffset == Offset(2))
        }
    }

    @Test func `a copy with only deleted records restarts at the log start offset`() throws {
        try Self.withLogAndCopy([0, 0, 0, 0, 0], copied: [0, 0]) { partition, copy in
            partition.log.advanceStart(to: Offset(4))
            let isChanged = try partition.reconcileFutureReplica(copy)
            #expect(isChanged && copy.startOffset == Offset(4) && copy.endOffset == Offset(4))
        }
    }
}
