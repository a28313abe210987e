// A follower's log that departs from its leader's before it begins.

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

@Suite struct PartitionCutTests {
    /// A log that begins at 5 and has two records of epoch 3, which are not synced.
    private static func log(in root: String) throws -> PartitionLog {
        try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: root, fileSystem: RealFileSystem(),
            configuration: LogConfiguration(), isClean: true, recoveryPoint: .zero)
        let log = try loader.load()
        try log.truncateFully(startingAt: Offset(5))
        for value in [UInt8(1), 2] {
            var builder = RecordBatchBuilder()
            builder.append(timestamp: Timestamp(milliseconds: 1), key: nil, value: ByteSlice([value]))
            var plan = log.plan(
                [try #require(RecordBatch(try builder.finish()))], epoch: LeaderEpoch(3), at: Instant(nanoseconds: 0))
            try log.write(&plan)
            log.publish(plan)
        }
        return log
    }

    /// What a leader of epoch 7 gives to a follower with `log`.
    private static func next(of log: PartitionLog) throws -> ReplicatedBatches {
        var builder = RecordBatchBuilder()
        builder.append(timestamp: Timestamp(milliseconds: 1), key: nil, value: ByteSlice([3]))
        var batch = try #require(RecordBatch(try builder.finish()))
        batch.assignOffset(log.endOffset, epoch: LeaderEpoch(7))
        return ReplicatedBatches(
            batches: [batch], epoch: LeaderEpoch(7), highWatermark: log.endOffset, startOffset: log.startOffset)
    }

    private struct CutLog {
        var start: Offset
        var end: Offset
        var epochs: LeaderEpoch?
        var highWatermark: Offset
    }

    /// Truncates that log to `target`, or restarts it there. Returns its state afterwards.
    private static func cut(at target: Int64, isRestart: Bool = false) throws -> CutLog? {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero,
            onRoll: { _ in }, onSyncDue: { _ in })
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = real.environment.loops[0]
        let pool = real.environment.pool
        let inbox = Inbox<FollowerResult>()
        loop.post {
            partition.follow(NodeId(2), epoch: LeaderEpoch(7), on: loop)
            let completion = { @Sendable (outcome: FollowerResult) in
                inbox.put(outcome)
            }
            let epoch = LeaderEpoch(7)
            if isRestart {
                partition.truncateFully(
                    startingAt: Offset(target), in: epoch, pool: pool, on: loop, checkpoint: {}, completion: completion)
            } else {
                partition.truncate(
                    to: { _ in Offset(target) }, in: epoch, pool: pool, on: loop, checkpoint: {}, completion: completion
                )
            }
        }
        guard case .done = inbox.first() else { return nil }
        return CutLog(
            start: log.startOffset, end: log.endOffset, epochs: log.epochs.latest,
            highWatermark: partition.highWatermark)
    }

    @Test func `the high watermark lies between log start and log end, whatever the checkpoint says`() throws {
        #expect(try Self.cut(at: 7)?.highWatermark == Offset(5))
        #expect(try Self.cut(at: 3)?.highWatermark == Offset(3))
        #expect(try Self.cut(at: 100, isRestart: true)?.highWatermark == Offset(100))
    }

    @Test func `a log that is cut below its first segment begins anew there, empty`() throws {
        let left = try #require(try Self.cut(at: 3))
        #expect(left.start == Offset(3) && left.end == Offset(3) && left.epochs == nil)
    }

    @Test func `a follower that must sync tells where it stands when all that it has is synced`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let due = Mutex(0)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero,
            onRoll: { _ in }, onSyncDue: { _ in due.withLock { $0 += 1 } })
        partition.setSyncPolicy(SyncPolicy(maxRecords: 1))
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        // What a former leader gave, or a former life: nobody has synced it yet.
        partition.follow(NodeId(2), epoch: LeaderEpoch(7), on: real.environment.loops[0])
        #expect(partition.position(in: LeaderEpoch(7)) == nil)
        #expect(due.withLock { $0 } == 1)
        try log.sync()
        #expect(partition.position(in: LeaderEpoch(7))?.offset == log.endOffset)
        #expect(due.withLock { $0 } == 1)
    }

    @Test func `a sync from before a truncation does not commit what was appended after it`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero,
            onRoll: { _ in }, onSyncDue: { _ in })
        partition.setSyncPolicy(SyncPolicy(maxRecords: 1))
        try log.sync()
        let former = log.recoveryPoint
        _ = try log.truncate(to: Offset(6))
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = real.environment.loops[0]
        let batch = try Self.next(of: log).batches[0]
        let inbox = Inbox<Bool>()
        loop.post {
            let state = LeaderState(partitionEpoch: 0, replicas: [NodeId(1)], inSync: [NodeId(1)], isRecovering: false)
            partition.lead(as: NodeId(1), epoch: LeaderEpoch(8), image: state, minimumInSync: 1, at: loop.now, on: loop)
            partition.append(
                AppendRequest(batch, acks: -1) { progress in
                    if case .parked = progress { inbox.put(false) } else { inbox.put(true) }
                }, on: loop)
        }
        #expect(inbox.first() == false)
        // The thread that synced the truncated records comes only now.
        partition.completeSynced(upTo: former)
        #expect(log.endOffset == former && partition.highWatermark == Offset(6) && inbox.values == [false])
        try log.sync()
        partition.completeSynced(upTo: former)
        #expect(partition.highWatermark == former && inbox.values == [false, true])
    }

    @Test func `nothing changes the end of a log while a follower appends to it`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: Offset(7),
            onRoll: { _ in }, onSyncDue: { _ in })
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = SteppingLoop(real.environment.loops[0])
        let given = try Self.next(of: log)
        let truncate: @Sendable (PartitionLog) throws(StorageError) -> Void = { log throws(StorageError) in
            _ = try log.truncate(to: Offset(6))
        }
        let inbox = Inbox<Bool?>()
        loop.post {
            partition.follow(NodeId(2), epoch: LeaderEpoch(7), on: loop)
            partition.replicate(given, on: loop) { _ in inbox.put(nil) }
            // The batch is written, and not published yet.
            inbox.put(try? partition.changeIfIdle(appendingOn: loop, body: truncate))
        }
        inbox.wait { $0.count == 2 }
        #expect(inbox.values == [false, nil] && log.endOffset == Offset(8))
        partition.resign()
        #expect(try partition.changeIfIdle(appendingOn: loop, body: truncate))
        #expect(log.endOffset == Offset(6) && partition.highWatermark == Offset(6))
    }

    @Test func `an append is answered when the role ends just before it would wait for a sync`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero,
            onRoll: { _ in }, onSyncDue: { _ in })
        partition.setSyncPolicy(SyncPolicy(maxRecords: 1))
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = real.environment.loops[0]
        let given = try Self.next(of: log)
        let inbox = Inbox<FollowerResult>()
        loop.post {
            partition.follow(NodeId(2), epoch: LeaderEpoch(7), on: loop)
            // The topic is deleted while the follower takes the high watermark that came with the batch.
            _ = partition.watch(above: partition.highWatermark) { partition.resign() }
            partition.replicate(given, on: loop) { inbox.put($0) }
        }
        let result = inbox.first()
        guard case .outdated = result else {
            Issue.record("\(String(describing: result))")
            return
        }
    }

    @Test func `who waits for a log that stays cut in part is told that it failed`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        let log = try Self.log(in: root)
        let directory = DirectoryHealth(root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: directory, highWatermark: .zero,
            onRoll: { _ in }, onSyncDue: { _ in })
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = real.environment.loops[0]
        let pool = real.environment.pool
        let given = try Self.next(of: log)
        let inbox = Inbox<FollowerResult>()
        let note: @Sendable (FollowerResult) -> Void = { inbox.put($0) }
        loop.post {
            partition.follow(NodeId(2), epoch: LeaderEpoch(7), on: loop)
            // The disk goes away just before the cut.
            let target: @Sendable (PartitionLog) -> Offset = { _ in
                try? FileManager.default.removeItem(atPath: root)
                directory.fail(.closed)
                return Offset(6)
            }
            partition.truncate(to: target, in: LeaderEpoch(7), pool: pool, on: loop, checkpoint: {}, completion: note)
            partition.replicate(given, on: loop, completion: note)
        }
        inbox.wait { $0.count == 2 }
        let failed = inbox.values.count { if case .failed = $0 { true } else { false } }
        #expect(failed == 2 && log.needsTruncationRetry)
    }

    @Test func `one that is cut within keeps what lies before`() throws {
        let left = try #require(try Self.cut(at: 6))
        #expect(left.start == Offset(5) && left.end == Offset(6) && left.epochs == LeaderEpoch(3))
    }
}
