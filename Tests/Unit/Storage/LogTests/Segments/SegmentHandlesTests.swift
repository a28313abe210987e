import Basics
import Bytes
import Environment
import Log
import Reactor
import Synchronization
import Testing

/// Wraps the real file system and runs a hook the first time a given file is opened.
private final class OpenHookFileSystem: FileSystem {
    private let real = RealFileSystem()
    private let hook = Mutex<(path: String, body: @Sendable () -> Void)?>(nil)

    func setHook(opening path: String, _ body: @escaping @Sendable () -> Void) { hook.withLock { $0 = (path, body) } }

    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        let due = hook.withLock { hook -> (@Sendable () -> Void)? in
            guard let known = hook, known.path == path else { return nil }
            hook = nil
            return known.body
        }
        due?()
        return try real.open(path, mode: mode)
    }

    func createDirectory(_ path: String) throws(FileError) { try real.createDirectory(path) }
    func entries(_ path: String) throws(FileError) -> [DirectoryEntry] { try real.entries(path) }
    func attributes(_ path: String) throws(FileError) -> FileAttributes? { try real.attributes(path) }
    func rename(_ source: String, to target: String) throws(FileError) { try real.rename(source, to: target) }
    func remove(_ path: String) throws(FileError) { try real.remove(path) }
    func syncDirectory(_ path: String) throws(FileError) { try real.syncDirectory(path) }
    func disk(_ path: String) throws(FileError) -> (any Disk)? { nil }
    func lock(_ path: String) throws(FileError) -> any FileLock { try real.lock(path) }
    func space(_ path: String) throws(FileError) -> (total: Int, free: Int) { try real.space(path) }
}

@Suite struct SegmentHandlesTests {
    /// A log of many segments, one record each.
    private static func make(_ directory: Directory, _ handles: SegmentHandles, count: Int) throws -> PartitionLog {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 100
        let log = try openLog(directory.path, configuration, handles: handles).log
        for number in 0..<count { _ = try log.append([try makeBatch(["value \(number)"])]) }
        return log
    }

    @Test func `no more sealed segments are open than allowed, and all can be read`() throws {
        let directory = Directory()
        let handles = SegmentHandles(limit: 3)
        let log = try Self.make(directory, handles, count: 20)
        #expect(log.view.segments.count == 20)
        try log.sync()
        #expect(handles.count <= 3)
        let expected = (0..<20).map { "value \($0)" }
        #expect(try readAll(log) == expected)
        #expect(handles.count <= 3)
        #expect(try readAll(log) == expected)
    }

    @Test func `unsynced segments stay open`() throws {
        let directory = Directory()
        let handles = SegmentHandles(limit: 1)
        let log = try Self.make(directory, handles, count: 5)
        #expect(handles.count == 0)
        #expect(log.view.segments.dropLast().allSatisfy { !$0.mayClose })
        try log.sync()
        #expect(log.view.segments.dropLast().allSatisfy { $0.mayClose })
        #expect(handles.count == 1)
    }

    @Test func `a clean start opens no sealed segment`() throws {
        let directory = Directory()
        let log = try Self.make(directory, SegmentHandles(limit: 100), count: 10)
        try log.close()
        let handles = SegmentHandles(limit: 100)
        var configuration = LogConfiguration()
        configuration.segmentBytes = 100
        let opened = try openLog(
            directory.path, configuration, recoveryPoint: log.endOffset, handles: handles
        ).log
        #expect(opened.view.segments.count == 10)
        #expect(handles.count == 0)
        #expect(try readAll(opened).count == 10)
    }

    @Test func `segments are deleted without being opened, and open files stay readable`() throws {
        let directory = Directory()
        let handles = SegmentHandles(limit: 1)
        let log = try Self.make(directory, handles, count: 10)
        try log.sync()
        let view = log.view
        let file = try view.segments[0].file()
        log.advanceStart(to: Offset(8))
        #expect(try !log.removeBelowStart().isEmpty)
        #expect(handles.count <= 1)
        #expect(try file.read(at: 0, count: view.segments[0].sealedSize).count == view.segments[0].sealedSize)
        #expect(throws: StorageError.closed) { try view.segments[1].file() }
        #expect(try readAll(log, from: Offset(8)) == ["value 8", "value 9"])
    }

    @Test func `a read that races with a deletion retries`() throws {
        let directory = Directory()
        let files = OpenHookFileSystem()
        var configuration = LogConfiguration()
        configuration.segmentBytes = 100
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: directory.path, fileSystem: files,
            configuration: configuration, isClean: true, recoveryPoint: .zero, handles: SegmentHandles(limit: 1))
        let log = try loader.load()
        for number in 0..<10 { _ = try log.append([try makeBatch(["value \(number)"], timestamp: Int64(number))]) }
        try log.sync()
        _ = try log.view.segments[8].file()
        // Delete the first segments while the search opens the one with the timestamp.
        files.setHook(opening: log.view.segments[2].path(.timeIndex)) {
            log.advanceStart(to: Offset(5))
            _ = try? log.removeBelowStart()
        }
        let found = try log.firstOffset(atOrAfter: Timestamp(milliseconds: 2), limit: log.endOffset)
        #expect(found?.offset == Offset(5))
        #expect(log.view.segments[0].base == Offset(5))
    }

    @Test func `deallocated segments free their handle slots`() throws {
        let handles = SegmentHandles(limit: 2)
        do {
            let directory = Directory()
            let log = try Self.make(directory, handles, count: 5)
            try log.sync()
        }
        let directory = Directory()
        let log = try Self.make(directory, handles, count: 5)
        try log.sync()
        #expect(handles.count == 2)
        #expect(try readAll(log).count == 5)
    }
}
