// Tests a log on a failing disk. A partial write is truncated before the next write, however many attempts that takes,
// a dead disk takes the log directory offline, and recovery writes unsynced data again.

import Basics
import Bytes
import Environment
import Foundation
import Log
import Reactor
import Records
import Synchronization
import TestKit
import Testing

final class ReportedStorageErrors: Sendable {
    private let reasons = Mutex<[StorageError]>([])

    var all: [StorageError] { reasons.withLock { $0 } }

    func add(_ reason: StorageError) { reasons.withLock { $0.append(reason) } }
}

/// How many of the next calls fail, by operation.
private final class Failures: Sendable {
    private let left = Mutex<[String: (count: Int, kind: FileError.Kind)]>([:])
    private let observer = Mutex<(@Sendable (String) -> Void)?>(nil)

    /// The paths and byte ranges of the successful writes.
    let writes = Mutex<[(path: String, range: Range<Int>)]>([])

    /// Calls `action` before each operation.
    func observe(_ action: @escaping @Sendable (String) -> Void) { observer.withLock { $0 = action } }

    func fail(_ operation: String, _ kind: FileError.Kind, count: Int = 1) {
        left.withLock { $0[operation] = (count, kind) }
    }

    func throwIfInjected(_ operation: String, _ path: String) throws(FileError) {
        observer.withLock { $0 }?(operation)
        let kind = left.withLock { left -> FileError.Kind? in
            guard let entry = left[operation], entry.count > 0 else { return nil }
            left[operation]?.count -= 1
            return entry.kind
        }
        if let kind { throw FileError(kind, operation: operation, path: path) }
    }
}

extension Failures: Disk {
    func sync() throws(FileError) { try throwIfInjected("sync", "disk") }
}

private struct FailingFileSystem: FileSystem {
    private let real = RealFileSystem()
    let failures: Failures
    var hasDisk = false

    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        try failures.throwIfInjected(mode == .read ? "openForReading" : "open", path)
        return FailingFile(try real.open(path, mode: mode), failures)
    }
    func createDirectory(_ path: String) throws(FileError) {
        try failures.throwIfInjected("mkdir", path)
        try real.createDirectory(path)
    }
    func entries(_ path: String) throws(FileError) -> [DirectoryEntry] { try real.entries(path) }
    func attributes(_ path: String) throws(FileError) -> FileAttributes? { try real.attributes(path) }
    func rename(_ source: String, to target: String) throws(FileError) {
        try failures.throwIfInjected("rename", source)
        try real.rename(source, to: target)
    }
    func remove(_ path: String) throws(FileError) {
        try failures.throwIfInjected("remove", path)
        try real.remove(path)
    }
    func syncDirectory(_ path: String) throws(FileError) {
        try failures.throwIfInjected("syncDirectory", path)
        try real.syncDirectory(path)
    }
    func disk(_ path: String) throws(FileError) -> (any Disk)? { hasDisk ? failures : nil }
    func lock(_ path: String) throws(FileError) -> any FileLock { try real.lock(path) }
    func space(_ path: String) throws(FileError) -> (total: Int, free: Int) { try real.space(path) }
}

private final class FailingFile: File {
    private let real: any File
    private let failures: Failures

    init(_ real: any File, _ failures: Failures) {
        self.real = real
        self.failures = failures
    }

    var path: String { real.path }
    var source: any FileSource { real.source }
    func size() throws(FileError) -> Int { try real.size() }
    func read(at position: Int, count: Int) throws(FileError) -> ByteSlice { try real.read(at: position, count: count) }
    func write(_ slices: [ByteSlice], at position: Int) throws(FileError) {
        do throws(FileError) {
            try failures.throwIfInjected("write", path)
        } catch {
            // Simulate a partial write.
            try real.write(slices.prefix(1).map { $0.prefix(max(0, $0.count - 1)) }, at: position)
            throw error
        }
        try real.write(slices, at: position)
        failures.writes.withLock { $0.append((path, position..<slices.reduce(position) { $0 + $1.count })) }
    }
    func sync() throws(FileError) {
        try failures.throwIfInjected("sync", path)
        try real.sync()
    }
    func truncate(to size: Int) throws(FileError) {
        try failures.throwIfInjected("truncate", path)
        try real.truncate(to: size)
    }
    func mapping(count: Int) throws(FileError) -> any FileMapping { try real.mapping(count: count) }
    func willNeed(_ range: Range<Int>) {}
}

@Suite struct FailingFileTests {
    private let directory = Directory()
    private let failures = Failures()

    private func open(isClean: Bool = false, recoveryPoint: Offset = .zero) throws -> PartitionLog {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 300
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: directory.path,
            fileSystem: FailingFileSystem(failures: failures), configuration: configuration, isClean: isClean,
            recoveryPoint: recoveryPoint)
        return try loader.load()
    }

    /// Like Linux, the file system reports the error to only one of the two syncs.
    @Test(arguments: [true, false]) func `a sync that overlaps a failing one also fails`(isWholeDisk: Bool) throws {
        let files = DirectoryFileSystem(
            FailingFileSystem(failures: failures, hasDisk: true), health: DirectoryHealth(directory.path))
        let disk = try #require(try files.disk(directory.path))
        let file = try files.open(directory.path + "/file", mode: .create)
        let errors = ReportedStorageErrors()
        let sync: @Sendable () -> Void = {
            do throws(FileError) {
                if isWholeDisk { try disk.sync() } else { try file.sync() }
            } catch {
                errors.add(.file(error))
            }
        }
        let second = DispatchGroup()
        second.enter()
        failures.observe { [failures] _ in
            failures.observe { _ in }
            Thread.detachNewThread {
                sync()
                second.leave()
            }
            // Gives the second sync the chance to overtake this one.
            _ = second.wait(timeout: .now() + .milliseconds(200))
            failures.fail("sync", .notSynced)
        }
        sync()
        second.wait()
        #expect(errors.all.count == 2)
    }

    /// Plans, writes and publishes an append, as the broker does. Returns whether it succeeded.
    private func append(_ values: [[String]], to log: PartitionLog) throws -> Bool {
        var plan = log.plan(try values.map { try makeBatch($0) }, epoch: LeaderEpoch(0), at: Instant(nanoseconds: 0))
        do {
            try log.write(&plan)
        } catch {
            log.rollBack(plan)
            return false
        }
        log.publish(plan)
        return true
    }

    @Test(
        arguments: ["open", "write", "truncate", "mkdir", "rename", "remove", "openForReading"],
        [FileError.Kind.inputOutput, .readOnly, .noSpace, .tooManyOpenFiles, .notPermitted, .other])
    func `only a change that fails on a dead disk takes the directory offline`(
        operation: String, kind: FileError.Kind
    ) throws {
        let health = DirectoryHealth(directory.path)
        let files = DirectoryFileSystem(FailingFileSystem(failures: failures), health: health)
        let path = directory.path + "/file"
        failures.fail(operation, kind)
        #expect(throws: FileError.self) {
            let file = try files.open(path, mode: .create)
            try file.write(ByteSlice([1, 2]), at: 0)
            try file.truncate(to: 1)
            _ = try files.open(path, mode: .read)
            try files.createDirectory(path + "-directory")
            try files.rename(path, to: path + "-renamed")
            try files.remove(path + "-renamed")
        }
        #expect(health.isOffline == (operation != "openForReading" && [.inputOutput, .readOnly].contains(kind)))
    }

    /// Writes five records to three segments, syncs the first three records, and forgets the writes.
    private func writePartlySyncedLog() throws -> PartitionLog {
        let log = try open()
        for number in 0..<5 {
            #expect(try append([[String(repeating: "x", count: 70)]], to: log))
            if number == 2 { try log.sync() }
        }
        #expect(log.view.segments.map(\.base) == [Offset(0), Offset(2), Offset(4)])
        failures.writes.withLock { $0 = [] }
        return log
    }

    private func takeWrites(to suffix: String) -> [Range<Int>] {
        failures.writes.withLock { writes in
            defer { writes.removeAll { $0.path.hasSuffix(suffix) } }
            return writes.filter { $0.path.hasSuffix(suffix) }.map(\.range)
        }
    }

    @Test func `recovery rewrites exactly the batches above the recovery point, and their snapshots`() throws {
        let size = try writePartlySyncedLog().view.activeSize
        let log = try open(recoveryPoint: Offset(3))
        #expect(takeWrites(to: ".log") == [size..<2 * size, 0..<size])
        #expect(takeWrites(to: "02.snapshot").count == 1)
        #expect(log.recoveryPoint == Offset(3) && log.endOffset == Offset(5))
        _ = try log.truncate(to: Offset(4))
        try log.close()
        _ = try open(isClean: true)
        #expect(takeWrites(to: ".log").isEmpty)
    }

    @Test func `a log opens if a full disk prevents the rewrite, and is not synced until it succeeds`() throws {
        let size = try writePartlySyncedLog().view.activeSize
        failures.fail("write", .noSpace, count: .max)
        let log = try open(recoveryPoint: Offset(3))
        #expect(try readAll(log).count == 5)
        #expect(throws: StorageError.self) { try log.sync() }
        #expect(log.recoveryPoint == Offset(3))
        failures.fail("write", .noSpace, count: 0)
        try log.sync()
        #expect(takeWrites(to: ".log") == [size..<2 * size, 0..<size])
        #expect(log.recoveryPoint == Offset(5))
    }

    @Test func `rebuilt indexes are not trusted after their sync has failed`() throws {
        try writePartlySyncedLog().close()
        try FileManager.default.removeItem(atPath: directory.path + "/00000000000000000000.timeindex")
        failures.fail("sync", .notSynced)
        #expect(throws: StorageError.self) { try open(isClean: true) }
        _ = takeWrites(to: "00.timeindex")
        _ = try open(isClean: true)
        #expect(takeWrites(to: "00.timeindex").count == 1)
        _ = try open(isClean: true)
        #expect(takeWrites(to: "00.timeindex").isEmpty)
    }

    @Test func `a failed rollback is retried and blocks writes until it succeeds`() throws {
        let log = try open()
        #expect(try append([["a"]], to: log))
        failures.fail("write", .noSpace)
        failures.fail("truncate", .noSpace, count: 2)
        #expect(try !append([["b"]], to: log))
        #expect(try log.view.active.file().size() > log.view.activeSize)
        #expect(try !append([["c"]], to: log))
        #expect(log.endOffset == Offset(1))
        #expect(try append([["d"]], to: log))
        #expect(try log.view.active.file().size() == log.view.activeSize)
        #expect(try readAll(log) == ["a", "d"])
    }

    @Test(arguments: ["open", "write", "remove"])
    func `a roll that fails leaves the log as it was, and the next one succeeds`(operation: String) throws {
        let log = try open()
        let long = String(repeating: "x", count: 200)
        #expect(try append([[long]], to: log))
        failures.fail(operation == "remove" ? "write" : operation, .noSpace)
        if operation == "remove" { failures.fail("remove", .noSpace) }
        #expect(try !append([["b" + long], ["c" + long]], to: log))
        #expect(log.endOffset == Offset(1) && log.view.segments.count == 1)
        #expect(try append([["d" + long], ["e" + long]], to: log))
        #expect(log.view.segments.count == 3)
        #expect(try readAll(log) == [long, "d" + long, "e" + long])
        #expect(try readAll(try open()) == [long, "d" + long, "e" + long])
    }

    @Test func `a segment created by a failed write is removed before the next write`() throws {
        let log = try open()
        let long = String(repeating: "x", count: 200)
        #expect(try append([["a"]], to: log))
        failures.fail("write", .noSpace)
        failures.fail("remove", .noSpace, count: 3)
        #expect(try !append([["b" + long]], to: log))
        #expect(try !append([["c"]], to: log))
        #expect(try append([["d"], ["e"]], to: log))
        #expect(log.view.segments.count == 1)
        let again = try open()
        #expect(again.endOffset == Offset(3))
        #expect(try readAll(again) == ["a", "d", "e"])
    }

    @Test func `retention computed before a full truncation deletes no new records`() throws {
        let log = try open()
        let long = String(repeating: "x", count: 200)
        for value in ["a", "b", "c", "d"] { #expect(try append([[value + long]], to: log)) }
        let now = Timestamp(milliseconds: .max)
        // The timestamps of all segments are known then, so that the next call needs no file.
        #expect(try log.expiry(now: now, highWatermark: log.endOffset) != nil)
        let found = Mutex<PartitionLog.Expiry?>(nil)
        failures.observe { operation in
            guard operation == "remove" else { return }
            let expiry = try? log.expiry(now: now, highWatermark: log.endOffset)
            found.withLock { $0 = $0 ?? expiry }
        }
        try log.truncateFully(startingAt: Offset(1))
        let expiry = try #require(found.withLock { $0 })
        for value in ["e", "f", "g"] { #expect(try append([[value + long]], to: log)) }
        #expect(expiry.startOffset > log.startOffset)
        #expect(try !log.advanceStart(for: expiry))
        #expect(log.startOffset == Offset(1))
    }

    @Test func `retention keeps a segment that rolls during the check, despite older timestamps`() throws {
        let earlier = try open()
        let long = String(repeating: "x", count: 200)
        let now: Int64 = 1_000_000
        _ = try earlier.append([try makeBatch([long], timestamp: 1)])
        _ = try earlier.append([try makeBatch([long], timestamp: now)])
        try earlier.close()
        let log = try open(isClean: true, recoveryPoint: earlier.endOffset)
        log.configuration.retentionMilliseconds = 1000
        let appends = Mutex(1)
        // The check opens the time index of the first segment.
        failures.observe { operation in
            let isDue = appends.withLock { appends in
                defer { if operation == "openForReading" { appends = 0 } }
                return operation == "openForReading" && appends > 0
            }
            if isDue { _ = try? log.append([makeBatch([long], timestamp: 1)]) }
        }
        let expiry = try log.expiry(now: Timestamp(milliseconds: now), highWatermark: Offset(3))
        #expect(log.view.segments.count == 3)
        #expect(expiry?.startOffset == Offset(1))
    }

    @Test func `truncating all unsynced records resets the unsynced counters`() throws {
        let log = try open()
        #expect(try append([["a"]], to: log))
        try log.sync()
        #expect(try append([["b"]], to: log))
        #expect(log.unsyncedBytes > 0 && log.unsyncedSince == Instant(nanoseconds: 0))
        _ = try log.truncate(to: Offset(1))
        #expect(log.unsyncedBytes == 0 && log.unsyncedSince == nil)
        let batch = try makeBatch(["c"])
        var plan = log.plan([batch], epoch: LeaderEpoch(0), at: Instant(nanoseconds: 5))
        try log.write(&plan)
        log.publish(plan)
        #expect(log.unsyncedBytes == batch.bytes.count && log.unsyncedSince == Instant(nanoseconds: 5))
    }

    @Test func `a log is closed while a sync writes the same files`() throws {
        let log = try open()
        for number in 0..<40 {
            log.beginEpoch(LeaderEpoch(Int32(number)))
            #expect(try append([["a"]], to: log))
            let synced = Inbox<Bool>()
            Thread.detachNewThread { synced.put((try? log.sync()) != nil) }
            try log.close()
            #expect(synced.first() == true)
        }
        #expect(try LeaderEpochs(reading: directory.path, fileSystem: RealFileSystem()) == log.epochs)
    }

    @Test func `closing fails while a partial write remains`() throws {
        let log = try open()
        #expect(try append([["a"]], to: log))
        failures.fail("write", .noSpace)
        failures.fail("truncate", .inputOutput, count: 2)
        #expect(try !append([["b"]], to: log))
        #expect(throws: StorageError.self) { try log.close() }
        try log.close()
        #expect(try log.view.active.file().size() == log.view.activeSize)
    }

    @Test(arguments: ["remove", "truncate", "open"])
    func `a partly truncated log rejects close and append until truncation is retried`(operation: String) throws {
        let log = try open()
        let long = String(repeating: "x", count: 100)
        for value in ["a", "b", "c", "d", "e"] { #expect(try append([[value + long]], to: log)) }
        #expect(log.view.segments.count > 2)
        failures.fail(operation, .inputOutput)
        #expect(throws: StorageError.self) { try log.truncate(to: Offset(1)) }
        #expect(log.needsTruncationRetry && log.endOffset == Offset(1))
        #expect(throws: StorageError.self) { try log.close() }
        #expect(throws: StorageError.self) { try log.rollActive() }
        #expect(try !append([["x" + long]], to: log))
        #expect(try log.truncate(to: log.endOffset) == Offset(1))
        #expect(!log.needsTruncationRetry)
        #expect(try append([["f"]], to: log))
        #expect(try readAll(log) == ["a" + long, "f"])
        #expect(try readAll(try open()) == ["a" + long, "f"])
    }

    @Test func `a snapshot that cannot be written fails the sync, and the next sync succeeds`() throws {
        let log = try open()
        let long = String(repeating: "x", count: 200)
        #expect(try append([[long], [long]], to: log))
        failures.fail("open", .noSpace)
        #expect(throws: StorageError.self) { try log.sync() }
        #expect(log.recoveryPoint == Offset(0))
        try log.sync()
        #expect(log.recoveryPoint == Offset(2))
    }

    @Test func `a sync while an append is published covers the leader epochs of all its records`() throws {
        let log = try open()
        let long = String(repeating: "x", count: 200)
        let batches = try (0..<4).map { index in
            var batch = try makeBatch([long])
            batch.assignOffset(Offset(Int64(index)), epoch: LeaderEpoch(Int32(index + 1)))
            return batch
        }
        var plan = log.planReplicated(batches, at: Instant(nanoseconds: 0))
        try log.write(&plan)
        // The indexes of each segment that ends are written while the next ones are not published yet.
        let points = Mutex<[Offset]>([])
        failures.observe { operation in
            guard operation == "open", points.withLock({ $0.last }) != log.endOffset, log.endOffset > .zero else {
                return
            }
            points.withLock { $0.append(log.endOffset) }
            try? log.syncSealed()
        }
        log.publish(plan)
        failures.observe { _ in }
        #expect(points.withLock { $0 } == [Offset(1), Offset(2)] && log.recoveryPoint == Offset(2))
        // The process ends here, before another sync.
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: directory.path, fileSystem: RealFileSystem(),
            configuration: LogConfiguration(), isClean: false, recoveryPoint: log.recoveryPoint)
        #expect(try loader.load().epochs == log.epochs)
    }

    @Test func `records can be synced even without disk space for a snapshot`() throws {
        let log = try open()
        let long = String(repeating: "x", count: 200)
        #expect(try append([[long], [long]], to: log))
        failures.fail("open", .noSpace)
        try log.syncRecordsAtLeast()
        #expect(log.recoveryPoint == Offset(0))
        failures.fail("open", .noSpace)
        failures.fail("sync", .notSynced)
        #expect(throws: StorageError.self) { try log.syncRecordsAtLeast() }
    }

    @Test(arguments: ["sync", "syncDirectory"])
    func `the first failed sync takes the directory offline and stops its I/O`(operation: String) throws {
        let reported = ReportedStorageErrors()
        let logs = try LogDirectory(directory.path, fileSystem: FailingFileSystem(failures: failures))
        logs.health.onFailure { reported.add($0) }
        let id = TopicPartition("t", 0)
        try logs.createPartitions([id], topicId: Uuid(high: 0, low: 9))
        var loader = LogLoader(
            partition: id, directory: logs.directory(of: id), fileSystem: logs.fileSystem,
            configuration: LogConfiguration(), isClean: false, recoveryPoint: .zero)
        let log = try loader.load()
        #expect(try append([["a"]], to: log))
        failures.fail(operation, .notSynced)
        #expect(throws: StorageError.self) { try log.sync() }
        #expect(logs.health.isOffline && reported.all.count == 1)
        #expect(throws: StorageError.self) { try log.sync() }
        #expect(try !append([["b"]], to: log))
        #expect(throws: StorageError.self) { try logs.write { LogDirectory.Checkpoints() } }
        #expect(log.recoveryPoint == Offset(0))
    }
}
