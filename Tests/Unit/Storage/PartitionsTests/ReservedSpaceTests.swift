// Tests the accounting of disk space that appends reserve before writing.

import Basics
import Bytes
import Environment
import Foundation
import Log
import Partitions
import Reactor
import Records
import Synchronization
import TestKit
import Testing

@Suite struct ReservedSpaceTests {
    private static let free = 1_000_000

    private static func batch(sequence: Int32) throws -> RecordBatch {
        var builder = RecordBatchBuilder()
        builder.producerId = 7
        builder.producerEpoch = 0
        builder.baseSequence = sequence
        builder.append(timestamp: Timestamp(milliseconds: 1), key: nil, value: ByteSlice([1]))
        return try #require(RecordBatch(try builder.finish()))
    }

    @Test func `rejected and duplicate batches consume no free space`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: root, fileSystem: RealFileSystem(),
            configuration: LogConfiguration(), isClean: true, recoveryPoint: .zero)
        let directory = DirectoryHealth(root)
        directory.recordMeasurement(free: Self.free, limits: SpaceLimits(total: 1 << 40, reserve: 1000, throttle: 1000))
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: try loader.load(), directory: directory,
            highWatermark: .zero, onRoll: { _ in }, onSyncDue: { _ in })
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = real.environment.loops[0]

        func append(sequence: Int32, acks: Int16 = 1) throws -> AppendResult? {
            let inbox = Inbox<AppendResult>()
            let batch = try Self.batch(sequence: sequence)
            loop.post {
                partition.append(
                    AppendRequest(batch, acks: acks) { progress in
                        if case .done(let result) = progress { inbox.put(result) }
                    }, on: loop)
            }
            return inbox.first()
        }
        var used: Int { Self.free - directory.freeBytes.load(ordering: .relaxed) }

        guard case .rejected(.notLeader) = try append(sequence: 0) else { throw Unexpected() }
        #expect(used == 0)
        loop.post {
            partition.becomeLeader(
                as: NodeId(1), epoch: LeaderEpoch(1),
                image: LeaderState(
                    partitionEpoch: 0, replicas: [NodeId(1), NodeId(2)], inSync: [NodeId(1)], isRecovering: false),
                minimumInSync: 2, at: loop.now, on: loop)
        }
        guard case .rejected(.notEnoughReplicas) = try append(sequence: 0, acks: -1) else { throw Unexpected() }
        #expect(used == 0)
        guard case .appended = try append(sequence: 0) else { throw Unexpected() }
        let size = try Self.batch(sequence: 0).bytes.count
        #expect(used == size)
        guard case .duplicate = try append(sequence: 0) else { throw Unexpected() }
        guard case .rejected(.outOfOrderSequence) = try append(sequence: 9) else { throw Unexpected() }
        #expect(used == size)
    }
}

private struct Unexpected: Error {}
