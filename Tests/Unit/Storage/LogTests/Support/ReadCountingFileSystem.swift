// Wraps the real file system to count the bytes read from .log files, and to fail writes to index files. Syncs do
// nothing.

import Bytes
import Environment
import Reactor
import Synchronization

final class ReadCountingFileSystem: FileSystem {
    private let real = RealFileSystem()
    fileprivate let logBytes = Atomic(0)
    let failsIndexWrites = Atomic(false)

    /// Returns the bytes read since the last call.
    func takeLogBytes() -> Int { logBytes.exchange(0, ordering: .relaxed) }

    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        ReadCountingFile(try real.open(path, mode: mode), owner: self)
    }

    func createDirectory(_ path: String) throws(FileError) { try real.createDirectory(path) }
    func entries(_ path: String) throws(FileError) -> [DirectoryEntry] { try real.entries(path) }
    func attributes(_ path: String) throws(FileError) -> FileAttributes? { try real.attributes(path) }
    func rename(_ source: String, to target: String) throws(FileError) { try real.rename(source, to: target) }
    func remove(_ path: String) throws(FileError) { try real.remove(path) }
    func syncDirectory(_ path: String) {}
    func disk(_ path: String) -> (any Disk)? { nil }
    func lock(_ path: String) throws(FileError) -> any FileLock { try real.lock(path) }
    func space(_ path: String) throws(FileError) -> (total: Int, free: Int) { try real.space(path) }
}

private final class ReadCountingFile: File {
    private let inner: any File
    private let owner: ReadCountingFileSystem

    init(_ inner: any File, owner: ReadCountingFileSystem) {
        self.inner = inner
        self.owner = owner
    }

    var path: String { inner.path }
    func size() throws(FileError) -> Int { try inner.size() }

    func read(at position: Int, count: Int) throws(FileError) -> ByteSlice {
        let bytes = try inner.read(at: position, count: count)
        if path.hasSuffix(".log") { owner.logBytes.add(bytes.count, ordering: .relaxed) }
        return bytes
    }

    func write(_ slices: [ByteSlice], at position: Int) throws(FileError) {
        if path.hasSuffix("index"), owner.failsIndexWrites.load(ordering: .relaxed) {
            throw FileError(.noSpace, operation: "pwritev", path: path)
        }
        try inner.write(slices, at: position)
    }

    func sync() {}
    func truncate(to size: Int) throws(FileError) { try inner.truncate(to: size) }
    func mapping(count: Int) throws(FileError) -> any FileMapping { try inner.mapping(count: count) }
    func willNeed(_ range: Range<Int>) {}
}
