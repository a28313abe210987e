// Tests that the active segment's indexes stay out of memory, that crash recovery resumes at a checkpoint, and that
// unchanged checkpoints are not rewritten.

import Basics
import Bytes
import Environment
import Log
import Reactor
import Records
import Synchronization
import TestKit
import Testing

/// A log with an index entry for every batch, and one record per batch.
private final class IndexedLog {
    let directory = Directory()
    let files = ReadCountingFileSystem()
    var configuration = LogConfiguration()

    init() { configuration.indexIntervalBytes = 0 }

    func open(isClean: Bool = false, recoveryPoint: Int64 = 0, handles: SegmentHandles? = nil) throws -> PartitionLog {
        _ = files.takeLogBytes()
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: directory.path, fileSystem: files,
            configuration: configuration, isClean: isClean, recoveryPoint: Offset(recoveryPoint), unsynced: .present,
            handles: handles)
        return try loader.load()
    }

    func file(_ name: String) throws -> any File { try files.open(directory.path + "/" + name, mode: .update) }

    func flipByte(of name: String, at position: Int) throws {
        let file = try file(name)
        try file.write(ByteSlice([try file.read(at: position, count: 1)[0] ^ 1]), at: position)
    }
}

extension PartitionLog {
    fileprivate func appendNumbers(_ count: Int, epoch: Int32 = 0) throws {
        let first = endOffset.rawValue
        _ = try append(
            (first..<first + Int64(count)).map { try makeBatch(["\($0)"], timestamp: 1000 + $0) }, epoch: epoch)
    }

    fileprivate func checkpointRecovery() throws {
        let prepared = try #require(try prepareRecoveryCheckpoint())
        try syncFiles(of: prepared)
        try commit(prepared)
    }

    fileprivate func expectLookups() throws {
        for offset in stride(from: 0, to: endOffset.rawValue, by: 97) {
            let found = try batches(from: Offset(offset), maxBytes: 1)
            #expect(found.first?.header.baseOffset == Offset(offset))
        }
    }
}

private let segmentName = "00000000000000000000"
/// Two indexes, each with less than a block of unwritten entries and 32 written ones.
private let maxTailEntries = 2 * (512 + 32)

@Suite struct RecoveryCheckpointTests {
    @Test func aSegmentWithoutIndexFilesGetsItsAbortedTransactionsBack() throws {
        let disk = IndexedLog()
        disk.configuration.segmentBytes = 1024
        let log = try disk.open()
        _ = try log.append([makeTransactional(["a"], (1, 0, 0)), makeMarker((1, 0), isCommit: false)], epoch: 0)
        try log.appendNumbers(50)
        let openStart = log.endOffset
        _ = try log.append([makeTransactional(["b"], (2, 0, 0))], epoch: 0)
        try log.close()
        for suffix in [".index", ".timeindex", ".txnindex"] {
            try disk.files.remove(disk.directory.path + "/" + segmentName + suffix)
        }
        let loaded = try disk.open(isClean: true, recoveryPoint: log.endOffset.rawValue)
        #expect(try loaded.abortedTransactions(in: .zero..<loaded.endOffset).map(\.firstOffset) == [.zero])
        #expect(loaded.view.segments.count > 2 && loaded.firstUnstableOffset == openStart)
    }

    @Test(arguments: [true, false]) func aScanDoesNotReopenATransactionWhoseMarkerWasCompacted(isClean: Bool) throws {
        let disk = IndexedLog()
        let log = try disk.open()
        _ = try log.append([makeTransactional(["a"], (1, 0, 0))], epoch: 0)
        try log.rollActive()
        _ = try log.append([makeTransactional(["still open"], (2, 0, 0))], epoch: 0)
        let name = SegmentFiles.name(Offset(1), kind: .log)
        let sizeWithoutMarker = try disk.file(name).size()
        _ = try log.append([makeMarker((1, 0), isCommit: true)], epoch: 0)
        try log.rollActive()
        try log.close()
        try disk.file(name).truncate(to: sizeWithoutMarker)
        try disk.files.remove(disk.directory.path + "/" + SegmentFiles.name(Offset(1), kind: .offsetIndex))
        #expect(try disk.open(isClean: isClean, recoveryPoint: 3).firstUnstableOffset == Offset(1))
    }

    @Test func aTruncationProceedsIfTheDiskHasNoSpaceForTheRecoveryPoint() throws {
        let disk = IndexedLog()
        let log = try disk.open()
        try log.appendNumbers(10)
        try log.sync()
        let end = try log.truncate(to: Offset(4)) { () throws(StorageError) in
            throw .file(FileError(.noSpace, operation: "write", path: "checkpoint"))
        }
        #expect(end == Offset(4) && !log.needsTruncationRetry)
    }

    @Test func onlyTheTailOfAnIndexIsInMemory() throws {
        let disk = IndexedLog()
        let log = try disk.open()
        try log.appendNumbers(3000)
        #expect(log.view.active.indexTailCount <= maxTailEntries)
        #expect(try disk.file(segmentName + ".index").size() == 5 * 512 * OffsetIndex.entrySize)
        try log.expectLookups()
        let rebuilt = try disk.open()
        #expect(rebuilt.view.active.indexTailCount <= maxTailEntries)
        try rebuilt.expectLookups()
        try rebuilt.close()
        let reopened = try disk.open(isClean: true)
        #expect(reopened.view.active.indexTailCount == 2 * 32)
        try reopened.expectLookups()
        #expect(try reopened.truncate(to: Offset(1500)) == Offset(1500))
        try reopened.expectLookups()
    }

    @Test func mappingsOfActiveIndexesAreMadeOffTheEventLoopAndReleased() throws {
        let disk = IndexedLog()
        let handles = SegmentHandles(limit: 4)
        let log = try disk.open(handles: handles)
        try log.appendNumbers(1100)
        func isReadInline(_ offset: Int64) -> Bool {
            let read = try? log.read(
                from: Offset(offset), limit: log.endOffset, maxBytes: 100, minOneBatch: true, access: .memoryOnly)
            return read != nil
        }
        #expect(isReadInline(1000) && !isReadInline(5) && handles.count == 0)
        try log.expectLookups()
        #expect(isReadInline(5) && handles.count == 1)
        handles.closeAll()
        #expect(isReadInline(1000) && !isReadInline(5))
    }

    @Test func anIndexThatCannotBeWrittenStaysBoundedAndCorrect() throws {
        let disk = IndexedLog()
        let log = try disk.open()
        try log.appendNumbers(600)
        disk.files.failsIndexWrites.store(true, ordering: .relaxed)
        try log.appendNumbers(6000)
        #expect(log.view.active.indexTailCount < 2 * 4096)
        try log.rollActive()
        try log.expectLookups()
        let restarted = try disk.open()
        #expect(restarted.view.segments[0].indexTailCount < 2 * 4096)
        try restarted.expectLookups()
    }

    @Test func recoveryReadsOnlyTheBatchesAfterTheCheckpoint() throws {
        let disk = IndexedLog()
        let log = try disk.open()
        try log.appendNumbers(500)
        try log.appendNumbers(500, epoch: 3)
        try log.checkpointRecovery()
        let size = log.size
        try log.appendNumbers(600, epoch: 4)
        let recovered = try disk.open(recoveryPoint: 1000)
        #expect(disk.files.takeLogBytes() == log.size - size + BatchHeader.size)
        #expect(recovered.epochs == log.epochs && recovered.fingerprint == log.fingerprint)
        try recovered.expectLookups()
        try recovered.close()
        var check = LogCheck(
            disk.directory.path, fileSystem: disk.files, isBrokerRunning: false, isClean: true, recoveryPoint: .zero)
        #expect(try check.run().findings.isEmpty)
        #expect(try disk.file(segmentName + ".index").size() == 1599 * OffsetIndex.entrySize)
    }

    @Test func allCachedBatchesOfAProducerSurviveButNoPlannedOne() throws {
        let disk = IndexedLog()
        let log = try disk.open()
        func batch(_ sequence: Int32) throws -> RecordBatch { try makeBatch(["v"], producer: (7, 0, sequence)) }
        _ = try log.append((0..<5).map(batch))
        let plan = log.plan([try batch(5)], epoch: LeaderEpoch(0), at: Instant(nanoseconds: 0))
        try log.checkpointRecovery()
        log.rollBack(plan)
        let recovered = try disk.open(recoveryPoint: 5)
        #expect(disk.files.takeLogBytes() == BatchHeader.size)
        #expect(recovered.producers.producers[7]?.batches.map(\.firstSequence) == [0, 1, 2, 3, 4])
    }

    @Test(arguments: ["index", "timeindex", "short index", "checkpoint", "epochs", "last batch", "recovery point"])
    func aCheckpointThatDoesNotMatchCausesAFullScan(change: String) throws {
        let disk = IndexedLog()
        let log = try disk.open()
        try log.appendNumbers(200, epoch: 2)
        let lastPosition = log.size
        try log.appendNumbers(1, epoch: 2)
        try log.checkpointRecovery()
        let index = try disk.file(segmentName + ".index").read(at: 0, count: 1 << 16)
        switch change {
        case "index": try disk.flipByte(of: segmentName + ".index", at: 807)
        case "timeindex": try disk.flipByte(of: segmentName + ".timeindex", at: 1211)
        case "short index": try disk.file(segmentName + ".index").truncate(to: 804)
        case "checkpoint": try disk.flipByte(of: "recovery-checkpoint", at: 40)
        case "epochs": try disk.file(LeaderEpochs.fileName).truncate(to: 0)
        // An older release has replaced the batch with one of another leader.
        case "last batch": try disk.flipByte(of: segmentName + ".log", at: lastPosition + 15)
        default: break
        }
        let recovered = try disk.open(recoveryPoint: change == "recovery point" ? 200 : 201)
        #expect(disk.files.takeLogBytes() >= log.size)
        try recovered.close()
        #expect(try disk.file(segmentName + ".index").read(at: 0, count: 1 << 16) == index)
    }

    @Test func damageBelowTheCheckpointIsFoundWhenItIsRead() throws {
        let disk = IndexedLog()
        let log = try disk.open()
        try log.appendNumbers(100)
        try log.checkpointRecovery()
        try disk.flipByte(of: segmentName + ".log", at: 65)
        let recovered = try disk.open(recoveryPoint: 100)
        #expect(throws: LogReadError.self) {
            try recovered.read(from: .zero, limit: recovered.endOffset, maxBytes: 100, minOneBatch: true)
        }
        #expect(try readAll(recovered, from: Offset(1)).count == 99)
    }

    @Test func aTruncationOfUnsyncedRecordsCheckpointsTheNewEndFirst() throws {
        let disk = IndexedLog()
        let log = try disk.open()
        try log.appendNumbers(100)
        let size = log.size
        var saved: (end: Offset, size: Int?)?
        _ = try log.truncate(to: Offset(50)) { () throws(StorageError) in
            saved = (log.endOffset, try? disk.file(segmentName + ".log").size())
        }
        #expect(saved?.end == Offset(50) && saved?.size == size)
    }

    @Test func aTruncationLowersTheRecoveryPointFirstAndCancelsCheckpoints() throws {
        let disk = IndexedLog()
        let log = try disk.open()
        try log.appendNumbers(100)
        try log.checkpointRecovery()
        let prepared = try #require(try log.prepareRecoveryCheckpoint())
        let size = log.size
        var saved: (point: Offset, size: Int?)?
        _ = try log.truncate(to: Offset(50)) { () throws(StorageError) in
            saved = (log.recoveryPoint, try? disk.file(segmentName + ".log").size())
        }
        #expect(saved?.point == Offset(50) && saved?.size == size)
        try log.appendNumbers(100)
        try log.sync()
        try log.commit(prepared)
        #expect(disk.files.isMissing(disk.directory.path + "/recovery-checkpoint"))
    }

    @Test(arguments: [3000, 3050] as [Int64], [true, false])
    func aTruncationAboveTheCheckpointResumesThere(end: Int64, hasSpace: Bool) throws {
        let disk = IndexedLog()
        let log = try disk.open()
        try log.appendNumbers(3000)
        try log.checkpointRecovery()
        try log.appendNumbers(1200)
        _ = disk.files.takeLogBytes()
        disk.files.failsIndexWrites.store(!hasSpace, ordering: .relaxed)
        #expect(try log.truncate(to: Offset(end)) == Offset(end))
        let hasResumed = disk.files.takeLogBytes() < log.size / 10
        #expect(hasResumed == hasSpace)
        disk.files.failsIndexWrites.store(false, ordering: .relaxed)
        _ = try log.append([try makeBatch(["moves the positions of the next batches"])], epoch: 1)
        try log.appendNumbers(300, epoch: 1)
        try log.expectLookups()
        try log.close()
        var check = LogCheck(
            disk.directory.path, fileSystem: disk.files, isBrokerRunning: false, isClean: true, recoveryPoint: .zero)
        #expect(try check.run().findings.isEmpty)
        try disk.open(recoveryPoint: log.endOffset.rawValue).expectLookups()
    }

    @Test func manyLogsShareOneSyncPerSweepAndIdleLogsNeedNone() throws {
        let temporary = Directory()
        let files = RecordingFiles(RealFileSystem())
        let directory = try LogDirectory(temporary.path, fileSystem: files)
        let logs = try (0..<10).map { (index: Int32) in
            let id = TopicPartition("t", index)
            try files.createDirectory(directory.directory(of: id))
            var loader = LogLoader(
                partition: id, directory: directory.directory(of: id), fileSystem: directory.fileSystem,
                configuration: LogConfiguration(), isClean: true, recoveryPoint: .zero)
            let log = try loader.load()
            try log.appendNumbers(1)
            try log.sync()
            _ = try log.append([try makeBatch([String(repeating: "x", count: 70_000)])])
            return log
        }
        var checkpointer = RecoveryCheckpointer(directory)
        var saveCount = 0
        files.takeCalls()
        for _ in 0..<18 { try checkpointer.runRound(logs) { () throws(StorageError) in saveCount += 1 } }
        let waits = files.takeCalls().filter { if case .writeback = $0 { false } else { true } }
        #expect(waits == Array(repeating: .awaitWriteback, count: logs.count) + [.syncDisk] && saveCount == 1)
        #expect(logs.allSatisfy { $0.recoveryPoint == Offset(2) && $0.bytesSinceRecoveryCheckpoint == 0 })
    }

    @Test func onlyChangedCheckpointsAreWritten() throws {
        let temporary = Directory()
        let files = RecordingFiles(RealFileSystem())
        let directory = try LogDirectory(temporary.path, fileSystem: files)
        var checkpoints = LogDirectory.Checkpoints()
        var collectCount = 0
        func writtenFiles(at seconds: Int64, version: Int?) throws -> [String] {
            files.takeCalls()
            try directory.write(at: Timestamp(milliseconds: seconds * 1000), version: version) {
                collectCount += 1
                return checkpoints
            }
            return files.takeCalls().compactMap { call in
                guard case .sync(let path) = call else { return nil }
                return String(path.dropFirst(temporary.path.count + 1))
            }
        }
        #expect(try writtenFiles(at: 1000, version: 1).count == 3)
        #expect(try writtenFiles(at: 1005, version: 1).isEmpty && collectCount == 1)
        #expect(try writtenFiles(at: 1010, version: nil).isEmpty)
        checkpoints.highWatermarks[TopicPartition("t", 0)] = Offset(1)
        #expect(try writtenFiles(at: 1015, version: 1) == ["replication-offset-checkpoint.tmp"])
        // Startup takes this file's modification time as the time when the node last ran.
        #expect(try writtenFiles(at: 1600, version: 1) == ["recovery-point-offset-checkpoint.tmp"])
    }
}
