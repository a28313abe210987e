// Tests follower log truncation, including below the log start offset, and its races with appends and syncs.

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

@Suite struct PartitionTruncationTests {
    /// Returns a log that starts at offset 5 and has two unsynced records of epoch 3.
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

    /// Returns the next batch that a leader in epoch 7 would send to a follower with `log`.
    private static func next(of log: PartitionLog) throws -> ReplicatedBatches {
        var builder = RecordBatchBuilder()
        builder.append(timestamp: Timestamp(milliseconds: 1), key: nil, value: ByteSlice([3]))
        var batch = try #require(RecordBatch(try builder.finish()))
        batch.assignOffset(log.endOffset, epoch: LeaderEpoch(7))
        return ReplicatedBatches(
            batches: [batch], epoch: LeaderEpoch(7), highWatermark: log.endOffset, startOffset: log.startOffset)
    }

    private struct TruncatedLogState {
        var start: Offset
        var end: Offset
        var epochs: LeaderEpoch?
        var highWatermark: Offset
    }

    /// Truncates the test log to `target`, or empties it and restarts it there. Returns the resulting state.
    private static func stateAfterTruncation(at target: Int64, isRestart: Bool = false) throws -> TruncatedLogState? {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero, onRoll: { _ in }, onSyncDue: { _ in })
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
            partition.becomeFollower(NodeId(2), epoch: LeaderEpoch(7), on: loop)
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
        return TruncatedLogState(
            start: log.startOffset, end: log.endOffset, epochs: log.epochs.latest,
            highWatermark: partition.highWatermark)
    }

    @Test func `the high watermark stays between the log start and end offsets`() throws {
        #expect(try Self.stateAfterTruncation(at: 7)?.highWatermark == Offset(5))
        #expect(try Self.stateAfterTruncation(at: 3)?.highWatermark == Offset(3))
        #expect(try Self.stateAfterTruncation(at: 100, isRestart: true)?.highWatermark == Offset(100))
    }

    @Test func `truncating below the first segment leaves an empty log at the target offset`() throws {
        let state = try #require(try Self.stateAfterTruncation(at: 3))
        #expect(state.start == Offset(3) && state.end == Offset(3) && state.epochs == nil)
    }

    @Test func `a follower with a sync policy reports its position only when fully synced`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let syncRequests = Mutex(0)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero, onRoll: { _ in }, onSyncDue: { _ in syncRequests.withLock { $0 += 1 } })
        partition.setSyncPolicy(SyncPolicy(maxRecords: 1))
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        // The records from a previous leader or an earlier run have not been synced yet.
        partition.becomeFollower(NodeId(2), epoch: LeaderEpoch(7), on: real.environment.loops[0])
        #expect(partition.position(in: LeaderEpoch(7)) == nil)
        #expect(syncRequests.withLock { $0 } == 1)
        try log.sync()
        #expect(partition.position(in: LeaderEpoch(7))?.offset == log.endOffset)
        #expect(syncRequests.withLock { $0 } == 1)
    }

    @Test func `a sync from before a truncation does not commit later appends`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero, onRoll: { _ in }, onSyncDue: { _ in })
        partition.setSyncPolicy(SyncPolicy(maxRecords: 1))
        try log.sync()
        let oldRecoveryPoint = log.recoveryPoint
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
            partition.becomeLeader(
                as: NodeId(1), epoch: LeaderEpoch(8), image: state, minimumInSync: 1, at: loop.now, on: loop)
            partition.append(
                AppendRequest(batch, acks: -1) { progress in
                    if case .parked = progress { inbox.put(false) } else { inbox.put(true) }
                }, on: loop)
        }
        #expect(inbox.first() == false)
        // The completion of the sync from before the truncation arrives only now.
        partition.completeSynced(upTo: oldRecoveryPoint)
        #expect(log.endOffset == oldRecoveryPoint && partition.highWatermark == Offset(6) && inbox.values == [false])
        try log.sync()
        partition.completeSynced(upTo: oldRecoveryPoint)
        #expect(partition.highWatermark == oldRecoveryPoint && inbox.values == [false, true])
    }

    @Test func `the log cannot be truncated while a follower append is in progress`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: Offset(7), onRoll: { _ in }, onSyncDue: { _ in })
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = SteppingLoop(real.environment.loops[0])
        let fetched = try Self.next(of: log)
        let truncate: @Sendable (PartitionLog) throws(StorageError) -> Void = { log throws(StorageError) in
            _ = try log.truncate(to: Offset(6))
        }
        let inbox = Inbox<Bool?>()
        loop.post {
            partition.becomeFollower(NodeId(2), epoch: LeaderEpoch(7), on: loop)
            partition.replicate(fetched, on: loop) { _ in inbox.put(nil) }
            // The batch is written but not yet published.
            inbox.put(try? partition.withLaneIfIdle(appendingOn: loop, body: truncate))
        }
        inbox.wait { $0.count == 2 }
        #expect(inbox.values == [false, nil] && log.endOffset == Offset(8))
        partition.resign()
        #expect(try partition.withLaneIfIdle(appendingOn: loop, body: truncate))
        #expect(log.endOffset == Offset(6) && partition.highWatermark == Offset(6))
    }

    @Test func `a closed lane admits the waiting writers but no later one`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero, onRoll: { _ in }, onSyncDue: { _ in })
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = real.environment.loops[0]
        let (early, late) = (try Self.next(of: log).batches[0], try Self.next(of: log).batches[0])
        let state = LeaderState(partitionEpoch: 0, replicas: [NodeId(1)], inSync: [NodeId(1)], isRecovering: false)
        let lead: @Sendable (LeaderEpoch) -> Void = {
            partition.becomeLeader(as: NodeId(1), epoch: $0, image: state, minimumInSync: 1, at: loop.now, on: loop)
        }
        let ends = Inbox<Offset>()
        loop.post {
            lead(LeaderEpoch(8))
            partition.append(AppendRequest(early, acks: 1) { _ in }, on: loop)
            partition.closeLane(on: loop) {
                ends.put(log.endOffset)
                partition.append(AppendRequest(late, acks: 1) { _ in }, on: loop)
                lead(LeaderEpoch(9))
                loop.runNext { ends.put(log.endOffset) }
            }
        }
        ends.wait { $0.count == 2 }
        #expect(ends.values == [Offset(8), Offset(8)] && log.epochs.latest == LeaderEpoch(8))
        #expect(try !partition.rollIfIdle(appendingOn: loop))
    }

    @Test func `an append completes if the follower resigns just before waiting for a sync`() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("martlet-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let log = try Self.log(in: root)
        let partition = Partition(
            id: TopicPartition("t", 0), topicId: .zero, log: log, directory: DirectoryHealth(root),
            highWatermark: .zero, onRoll: { _ in }, onSyncDue: { _ in })
        partition.setSyncPolicy(SyncPolicy(maxRecords: 1))
        let real = try RealEnvironment.make(loopCount: 1, poolThreads: 1)
        real.start()
        defer {
            real.stop()
            real.join()
        }
        let loop = real.environment.loops[0]
        let fetched = try Self.next(of: log)
        let inbox = Inbox<FollowerResult>()
        loop.post {
            partition.becomeFollower(NodeId(2), epoch: LeaderEpoch(7), on: loop)
            // Simulate topic deletion while the follower applies the high watermark that came with the batch.
            _ = partition.watch(above: partition.highWatermark) { partition.resign() }
            partition.replicate(fetched, on: loop) { inbox.put($0) }
        }
        let result = inbox.first()
        guard case .outdated = result else {
            Issue.record("\(String(describing: result))")
            return
        }
    }

    @Test func `a failed truncation also fails the operations queued behind it`() throws {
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
        let fetched = try Self.next(of: log)
        let inbox = Inbox<FollowerResult>()
        let recordResult: @Sendable (FollowerResult) -> Void = { inbox.put($0) }
        loop.post {
            partition.becomeFollower(NodeId(2), epoch: LeaderEpoch(7), on: loop)
            // The disk fails just before the truncation.
            let target: @Sendable (PartitionLog) -> Offset = { _ in
                try? FileManager.default.removeItem(atPath: root)
                directory.fail(.closed)
                return Offset(6)
            }
            partition.truncate(
                to: target, in: LeaderEpoch(7), pool: pool, on: loop, checkpoint: {}, completion: recordResult)
            partition.replicate(fetched, on: loop, completion: recordResult)
        }
        inbox.wait { $0.count == 2 }
        let failed = inbox.values.count { if case .failed = $0 { true } else { false } }
        #expect(failed == 2 && log.needsTruncationRetry)
    }

    @Test func `truncating within the log keeps the earlier records`() throws {
        let state = try #require(try Self.stateAfterTruncation(at: 6))
        #expect(state.start == Offset(5) && state.end == Offset(6) && state.epochs == LeaderEpoch(3))
    }
}
