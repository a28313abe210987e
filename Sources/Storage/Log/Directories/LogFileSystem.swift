// A per-log file system wrapper that stops a deleted or moved log from touching its old paths.
//
// Paths can be reused, for example when a topic is deleted and recreated. A log therefore closes its `LogGate` before
// it is deleted or moved. Its path-based operations then throw `.closed` and cannot affect the new log's files. Files
// that are already open stay open.
//
// The gate acts as a reader-writer lock built from three mutexes. An operation holds whichever one is free, so
// operations can run concurrently, and `close` takes each in turn to wait for them. No other lock is taken inside.

import Environment
import Synchronization

/// A file system whose path-based operations fail once its gate is closed.
struct LogFileSystem: FileSystem {
    private let inner: any FileSystem
    let gate: LogGate

    /// Wraps `fileSystem` with a new gate, unless it already has one.
    static func of(_ fileSystem: any FileSystem) -> LogFileSystem {
        fileSystem as? LogFileSystem ?? LogFileSystem(inner: fileSystem, gate: LogGate())
    }

    /// Wraps `other`, another view of the same files such as a `SyncBatch`, with this log's gate.
    func wrapping(_ other: any FileSystem) -> LogFileSystem { LogFileSystem(inner: other, gate: gate) }

    func open(_ path: String, mode: OpenMode) throws(FileError) -> any File {
        try gate.whileOpen("open", path: path) { () throws(FileError) in try inner.open(path, mode: mode) }
    }

    func createDirectory(_ path: String) throws(FileError) {
        try gate.whileOpen("mkdir", path: path) { () throws(FileError) in try inner.createDirectory(path) }
    }

    func entries(_ path: String) throws(FileError) -> [DirectoryEntry] {
        try gate.whileOpen("opendir", path: path) { () throws(FileError) in try inner.entries(path) }
    }

    func attributes(_ path: String) throws(FileError) -> FileAttributes? {
        try gate.whileOpen("stat", path: path) { () throws(FileError) in try inner.attributes(path) }
    }

    func rename(_ source: String, to target: String) throws(FileError) {
        try gate.whileOpen("rename", path: source) { () throws(FileError) in try inner.rename(source, to: target) }
    }

    func remove(_ path: String) throws(FileError) {
        try gate.whileOpen("unlink", path: path) { () throws(FileError) in try inner.remove(path) }
    }

    func syncDirectory(_ path: String) throws(FileError) {
        try gate.whileOpen("fsync", path: path) { () throws(FileError) in try inner.syncDirectory(path) }
    }

    func lock(_ path: String) throws(FileError) -> any FileLock { try inner.lock(path) }
    func disk(_ path: String) throws(FileError) -> (any Disk)? { try inner.disk(path) }
    func space(_ path: String) throws(FileError) -> (total: Int, free: Int) { try inner.space(path) }
    var bootId: String? { inner.bootId }
}

/// Permits path-based operations for as long as the log owns its paths.
final class LogGate: Sendable {
    /// Each mutex holds a copy of the closed flag.
    private let first = Mutex(false)
    private let second = Mutex(false)
    private let third = Mutex(false)

    /// Runs `body`, or throws `.closed` if the gate is closed. `close` waits until `body` returns.
    func whileOpen<Result>(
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

    /// Closes the gate and waits for running operations to finish.
    func close() { set(true) }

    /// Opens the gate again, after the move or deletion of the log has failed.
    func open() { set(false) }

    private func set(_ isClosed: Bool) {
        first.withLock { $0 = isClosed }
        second.withLock { $0 = isClosed }
        third.withLock { $0 = isClosed }
    }
}
