// A small in-memory file system for single-threaded tests. The fuzzers include this file through a symbolic link.
//
// It ignores syncs. Use `VirtualDisk` to simulate the loss of unsynced data.

package import Bytes
package import Environment
import Synchronization

package final class MemoryFiles: FileSystem {
    fileprivate let files = Mutex<[String: [UInt8]]>([:])

    package init(_ files: [String: [UInt8]] = [:]) { self.files.withLock { $0 = files } }

    /// Each file's content by its path.
    package var all: [String: [UInt8]] { files.withLock { $0 } }

    package subscript(path: String) -> [UInt8]? { files.withLock { $0[path] } }

    package func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        let isThere = self[path] != nil
        if !isThere, mode == .read || mode == .update { throw FileError(.notFound, operation: "open", path: path) }
        if !isThere || mode == .replace { files.withLock { $0[path] = [] } }
        return MemoryFile(path, self)
    }

    package func createDirectory(_ path: String) throws(FileError) {}

    package func entries(_ path: String) throws(FileError) -> [DirectoryEntry] {
        files.withLock { files in
            let names = files.keys.filter { $0.hasPrefix(path + "/") }.map { $0.dropFirst(path.count + 1) }
            let entries = names.map { name in
                DirectoryEntry(name: String(name.prefix { $0 != "/" }), isDirectory: name.contains("/"))
            }
            return Set(entries).sorted { $0.name < $1.name }
        }
    }

    package func attributes(_ path: String) throws(FileError) -> FileAttributes? {
        self[path].map { FileAttributes(size: $0.count, isDirectory: false, modified: 0) }
    }

    package func rename(_ source: String, to target: String) throws(FileError) {
        files.withLock { $0[target] = $0.removeValue(forKey: source) }
    }

    package func remove(_ path: String) throws(FileError) { files.withLock { $0[path] = nil } }
    package func syncDirectory(_ path: String) throws(FileError) {}
    package func disk(_ path: String) throws(FileError) -> (any Disk)? { nil }
    package func lock(_ path: String) throws(FileError) -> any FileLock { MemoryLock() }
    package func space(_ path: String) throws(FileError) -> (total: Int, free: Int) { (1 << 40, 1 << 40) }
}

private final class MemoryLock: FileLock {}

package final class MemoryFile: File {
    package let path: String
    private let owner: MemoryFiles

    package init(_ path: String, _ owner: MemoryFiles) {
        self.path = path
        self.owner = owner
    }

    private var content: [UInt8] { owner[path] ?? [] }

    package func size() throws(FileError) -> Int { content.count }

    package func read(at position: Int, count: Int) throws(FileError) -> ByteSlice {
        // Traps like the real file: no file content may cause a negative range.
        precondition(position >= 0 && count >= 0, "a range of a file")
        return ByteSlice(content.dropFirst(position).prefix(count))
    }

    package func write(_ slices: [ByteSlice], at position: Int) throws(FileError) {
        var bytes = content
        let added = slices.flatMap(\.array)
        if bytes.count < position + added.count {
            bytes += [UInt8](repeating: 0, count: position + added.count - bytes.count)
        }
        bytes.replaceSubrange(position..<position + added.count, with: added)
        owner.files.withLock { $0[path] = bytes }
    }

    package func sync() throws(FileError) {}

    package func truncate(to size: Int) throws(FileError) {
        let kept = Array(content.prefix(size))
        owner.files.withLock { $0[path] = kept }
    }

    package func mapping(count: Int) throws(FileError) -> any FileMapping { MemoryWindow(self, count: count) }
    package func willNeed(_ range: Range<Int>) {}
}

private final class MemoryWindow: FileMapping {
    let count: Int
    private let file: MemoryFile

    init(_ file: MemoryFile, count: Int) {
        self.file = file
        self.count = count
    }

    private func bytes(at position: Int, _ length: Int) throws(FileError) -> ByteSlice {
        let slice = try file.read(at: position, count: length)
        guard slice.count == length else { throw FileError(.inputOutput, operation: "read mapping", path: file.path) }
        return slice
    }

    func copy(at position: Int, count: Int, into memory: Memory) throws(FileError) {
        precondition(position >= 0 && count >= 0 && count <= self.count - position, "a range inside the window")
        memory.copy(try bytes(at: position, count), to: 0)
    }

    func loadUInt64(at position: Int) throws(FileError) -> UInt64 {
        precondition(position >= 0 && MemoryLayout<UInt64>.size <= count - position, "a range inside the window")
        return try bytes(at: position, MemoryLayout<UInt64>.size).load(UInt64.self, at: 0)
    }
    func isResident(_ range: Range<Int>) -> Bool { true }
}
