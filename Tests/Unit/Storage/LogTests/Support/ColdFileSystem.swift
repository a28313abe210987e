// Wraps the real file system with a simulated page cache that only blocking reads fill, and counts cache misses.

import Bytes
import Environment
import Reactor
import Synchronization

final class ColdFileSystem: FileSystem {
    private let real = RealFileSystem()
    let cache = Cache()

    final class Cache: Sendable {
        struct State {
            /// Paths of files that are in memory.
            var warm: Set<String> = []
            var coldReads = 0
            var readAhead: [Range<Int>] = []
            /// The result of `File.isCached`. Nil simulates a system that does not support the query.
            var isCached: Bool?
        }

        let state = Mutex(State())

        /// A read of a file; from then on it is in memory.
        func read(_ path: String) {
            state.withLock { if $0.warm.insert(path).inserted { $0.coldReads += 1 } }
        }

        var coldReads: Int { state.withLock { $0.coldReads } }
        var readAhead: [Range<Int>] { state.withLock { $0.readAhead } }

        func report(isCached: Bool) { state.withLock { $0.isCached = isCached } }

        func drop() {
            state.withLock {
                $0.warm = []
                $0.coldReads = 0
                $0.readAhead = []
            }
        }
    }

    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        ColdFile(try real.open(path, mode: mode), cache)
    }

    func createDirectory(_ path: String) throws(FileError) { try real.createDirectory(path) }
    func entries(_ path: String) throws(FileError) -> [DirectoryEntry] { try real.entries(path) }
    func attributes(_ path: String) throws(FileError) -> FileAttributes? { try real.attributes(path) }
    func rename(_ source: String, to target: String) throws(FileError) { try real.rename(source, to: target) }
    func remove(_ path: String) throws(FileError) { try real.remove(path) }
    func syncDirectory(_ path: String) throws(FileError) { try real.syncDirectory(path) }
    func disk(_ path: String) throws(FileError) -> (any Disk)? { try real.disk(path) }
    func lock(_ path: String) throws(FileError) -> any FileLock { try real.lock(path) }
    func space(_ path: String) throws(FileError) -> (total: Int, free: Int) { try real.space(path) }
}

private final class ColdFile: File {
    private let real: any File
    private let cache: ColdFileSystem.Cache

    init(_ real: any File, _ cache: ColdFileSystem.Cache) {
        self.real = real
        self.cache = cache
    }

    var path: String { real.path }
    func size() throws(FileError) -> Int { try real.size() }

    func read(at position: Int, count: Int) throws(FileError) -> ByteSlice {
        cache.read(path)
        return try real.read(at: position, count: count)
    }

    func write(_ slices: [ByteSlice], at position: Int) throws(FileError) { try real.write(slices, at: position) }
    func sync() throws(FileError) { try real.sync() }
    func truncate(to size: Int) throws(FileError) { try real.truncate(to: size) }

    func mapping(count: Int) throws(FileError) -> any FileMapping {
        ColdWindow(try real.mapping(count: count), path, cache)
    }

    func willNeed(_ range: Range<Int>) { cache.state.withLock { $0.readAhead.append(range) } }
    func isCached(_ range: Range<Int>) -> Bool? { cache.state.withLock { $0.isCached } }
}

private final class ColdWindow: FileMapping {
    private let real: any FileMapping
    private let path: String
    private let cache: ColdFileSystem.Cache

    init(_ real: any FileMapping, _ path: String, _ cache: ColdFileSystem.Cache) {
        self.real = real
        self.path = path
        self.cache = cache
    }

    var count: Int { real.count }

    func copy(at position: Int, count: Int, into memory: Memory) throws(FileError) {
        cache.read(path)
        try real.copy(at: position, count: count, into: memory)
    }

    func loadUInt64(at position: Int) throws(FileError) -> UInt64 {
        cache.read(path)
        return try real.loadUInt64(at: position)
    }

    func isResident(_ range: Range<Int>) -> Bool { cache.state.withLock { $0.warm.contains(path) } }
}
