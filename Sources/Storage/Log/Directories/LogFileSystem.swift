// The file system of one log. Every operation on a path passes the log's gate.
//
// The same path may belong to another log later: after a topic was deleted, a new one can have its name. So a log that
// is deleted or moved closes its gate first. From then on its operations on paths throw `.closed`, and cannot change
// the files of the other log. Open files stay open.
//
// `close` waits for running operations. Each of them holds one of three locks, whichever is free, and `close` takes all
// three, so that operations do not wait for each other. No other lock is taken inside.

import Environment
import Synchronization

/// A file system whose operations on paths fail after the gate was closed.
struct LogFileSystem: FileSystem {
    private let inner: any FileSystem
    let gate: LogGate

    /// Returns `fileSystem` with a gate; `fileSystem` itself if it has one.
    static func of(_ fileSystem: any FileSystem) -> LogFileSystem {
        fileSystem as? LogFileSystem ?? LogFileSystem(inner: fileSystem, gate: LogGate())
    }

    /// Returns `other`, which has the same files, with the gate of this log.
    func through(_ other: any FileSystem) -> LogFileSystem { LogFileSystem(inner: other, gate: gate) }

    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        try gate.pass("open", path: path) { () throws(FileError) in try inner.open(path, mode: mode) }
    }

    func createDirectory(_ path: String) throws(FileError) {
        try gate.pass("mkdir", path: path) { () throws(FileError) in try inner.createDirectory(path) }
    }

    func entries(_ path: String) throws(FileError) -> [DirectoryEntry] {
        try gate.pass("opendir", path: path) { () throws(FileError) in try inner.entries(path) }
    }

    func attributes(_ path: String) throws(FileError) -> FileAttributes? {
        try gate.pass("stat", path: path) { () throws(FileError) in try inner.attributes(path) }
    }

    func rename(_ source: String, to target: String) throws(FileError) {
        try gate.pass("rename", path: source) { () throws(FileError) in try inner.rename(source, to: target) }
    }

    func remove(_ path: String) throws(FileError) {
        try gate.pass("unlink", path: path) { () throws(FileError) in try inner.remove(path) }
    }

    func syncDirectory(_ path: String) throws(FileError) {
        try gate.pass("fsync", path: path) { () throws(FileError) in try inner.syncDirectory(path) }
    }

    func lock(_ path: String) throws(FileError) -> any FileLock { try inner.lock(path) }
    func disk(_ path: String) throws(FileError) -> (any Disk)? { try inner.disk(path) }
    func space(_ path: String) throws(FileError) -> (total: Int, free: Int) { try inner.space(path) }
    var uptimeId: String? { inner.uptimeId }
}

/// Open as long as the paths of a log belong to it.
final class LogGate: Sendable {
    /// The value says whether the gate is closed.
    private let first = Mutex(false)
    private let second = Mutex(false)
    private let third = Mutex(false)

    /// Runs `body`, or throws `.closed` if the gate is closed. The gate is not closed while `body` runs.
    func pass<Result>(
        _ operation: String, path: String, body: () throws(FileError) -> Result
    ) throws(FileError) -> Result {
        let closed = FileError(.closed, operation: operation, path: path)
        let atFirst = try first.withLockIfAvailable { isClosed throws(FileError) in
            guard !isClosed else { throw closed }
            return try body()
        }
        if let atFirst { return atFirst }
        let atSecond = try second.withLockIfAvailable { isClosed throws(FileError) in
            guard !isClosed else { throw closed }
            return try body()
        }
        if let atSecond { return atSecond }
        return try third.withLock { isClosed throws(FileError) in
            guard !isClosed else { throw closed }
            return try body()
        }
    }

    /// Closes the gate. After the return no operation on the log's paths runs.
    func close() { set(true) }

    /// Opens the gate again, after the move or deletion of the log has failed.
    func open() { set(false) }

    private func set(_ isClosed: Bool) {
        first.withLock { $0 = isClosed }
        second.withLock { $0 = isClosed }
        third.withLock { $0 = isClosed }
    }
}
