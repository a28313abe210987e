// Tests file descriptor usage: idle sealed segments hold none, and recovery of many segments needs few.

import Basics
import Bytes
import Environment
import Log
import Reactor
import Synchronization
import Testing

/// The files that are open, and the most that were open at once.
private final class OpenCount: Sendable {
    private let state = Mutex((now: 0, most: 0))

    var now: Int { state.withLock { $0.now } }
    var most: Int { state.withLock { $0.most } }

    func add(_ change: Int) {
        state.withLock { state in
            state.now += change
            state.most = max(state.most, state.now)
        }
    }
}

/// Wraps the real file system and counts open files.
private final class CountingFileSystem: FileSystem {
    private let real = RealFileSystem()
    let count = OpenCount()

    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        CountedFile(try real.open(path, mode: mode), count)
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

private final class CountedFile: File {
    private let real: any File
    private let count: OpenCount

    init(_ real: any File, _ count: OpenCount) {
        self.real = real
        self.count = count
        count.add(1)
    }

    deinit { count.add(-1) }

    var path: String { real.path }
    func size() throws(FileError) -> Int { try real.size() }
    func read(at position: Int, count: Int) throws(FileError) -> ByteSlice { try real.read(at: position, count: count) }
    func write(_ slices: [ByteSlice], at position: Int) throws(FileError) { try real.write(slices, at: position) }
    func sync() throws(FileError) { try real.sync() }
    func truncate(to size: Int) throws(FileError) { try real.truncate(to: size) }
    func mapping(count: Int) throws(FileError) -> any FileMapping { try real.mapping(count: count) }
    func willNeed(_ range: Range<Int>) { real.willNeed(range) }
}

@Suite struct OpenFilesTests {
    private let directory = Directory()
    private let files = CountingFileSystem()

    /// A log with a segment for each record.
    private func open(_ handles: SegmentHandles, isClean: Bool = true, recoveryPoint: Offset = .zero) throws
        -> PartitionLog
    {
        var configuration = LogConfiguration()
        configuration.segmentBytes = 100
        var loader = LogLoader(
            partition: TopicPartition("t", 0), directory: directory.path, fileSystem: files,
            configuration: configuration, isClean: isClean, recoveryPoint: recoveryPoint, handles: handles)
        return try loader.load()
    }

    private func append(_ range: Range<Int>, to log: PartitionLog) throws {
        for number in range { _ = try log.append([try makeBatch(["value \(number)"])]) }
    }

    @Test func `a sealed segment that nobody reads holds no file open`() throws {
        let handles = SegmentHandles(limit: 100)
        let log = try open(handles)
        try append(0..<10, to: log)
        #expect(log.hasUnsyncedSealed && files.count.now == 10)
        handles.closeUnused()
        handles.closeUnused()
        #expect(files.count.now == 10, "an error of what is not synced is told to who has the file open")
        try log.sync()
        #expect(!log.hasUnsyncedSealed)
        handles.closeUnused()
        let read = try log.read(from: Offset(3), limit: log.endOffset, maxBytes: 1000, minOneBatch: true)
        handles.closeUnused()
        // The active one, and the one that was read.
        #expect(files.count.now == 2 && handles.count == 1)
        handles.closeUnused()
        #expect(files.count.now == 2 && handles.count == 0, "what is being sent stays open")
        let region = try #require(read.region)
        #expect(try (region.source as? any File)?.read(at: region.position, count: region.count).count == region.count)
        #expect(try readAll(log) == (0..<10).map { "value \($0)" })
        handles.closeAll()
        #expect(files.count.now == 2 && handles.count == 0)
    }

    @Test func `the compaction lag check keeps no sealed segment open`() throws {
        let handles = SegmentHandles(limit: 100)
        let log = try open(handles)
        try append(0..<10, to: log)
        try log.sync()
        var configuration = log.configuration
        configuration.isCompacted = true
        configuration.compactionLagMaxMilliseconds = 1_000
        log.configuration = configuration
        handles.closeAll()
        #expect(files.count.now == 1)
        for _ in 0..<3 {
            let range = try log.cleanableRange(stable: log.endOffset, now: Timestamp(milliseconds: 1_000_000))
            #expect(range.isOverdue)
            #expect(files.count.now == 1)
        }
    }

    @Test func `hundreds of segments that a crash left are scanned with few open files`() throws {
        try append(0..<300, to: try open(SegmentHandles(limit: 1000)))
        #expect(files.count.most > 300 && files.count.now == 0)
        let before = files.count.most
        let handles = SegmentHandles(limit: 10)
        let log = try open(handles, isClean: false)
        #expect(files.count.now <= 20 && files.count.most == before)
        #expect(log.view.segments.count == 300)
        #expect(try readAll(log) == (0..<300).map { "value \($0)" })
        try log.syncSealed()
        handles.closeAll()
        #expect(!log.hasUnsyncedSealed && files.count.now == 1)
    }
}
