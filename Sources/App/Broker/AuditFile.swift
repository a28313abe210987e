// Writes the audit log (`martlet.audit.log`) on the thread pool, so no event loop blocks on the disk. Lines are
// buffered while the disk is slow. Lines that overflow the buffer or fail to be written are dropped, with a warning in
// the node's log. The file is not fsynced.

import Bytes
import Configuration
import Environment
import Synchronization

final class AuditFile: Sendable {
    /// The maximum number of bytes buffered for writing.
    private static let maxBufferedBytes = 1 << 20

    private struct State {
        var lines: [UInt8] = []
        var droppedLines = 0
        var isWriting = false
        /// Nil until the first line, and after `reopen`.
        var file: (any File)?
        var reopenCount = 0
    }

    private let path: String
    private let environment: Environment
    private let logger: Logger
    private let state = Mutex(State())

    /// Returns nil if the audit log is disabled or goes to standard error.
    init?(_ environment: Environment, configuration: NodeConfiguration, logger: Logger) {
        let path = configuration[BrokerKeys.auditLog]
        guard !path.isEmpty, path != "stderr" else { return nil }
        self.path = path
        self.environment = environment
        self.logger = logger
    }

    func write(_ line: String) {
        let startsFlush = state.withLock { state in
            guard state.lines.count + line.utf8.count <= AuditFile.maxBufferedBytes else {
                state.droppedLines += 1
                return false
            }
            state.lines += Array(line.utf8)
            defer { state.isWriting = true }
            return !state.isWriting
        }
        if startsFlush { environment.pool.run { self.flushBuffer() } }
    }

    /// Reopens the path on the next write, to support external log rotation.
    func reopen() {
        state.withLock { state in
            state.file = nil
            state.reopenCount += 1
        }
    }

    private func open() throws(FileError) -> any File {
        let reopenCount = state.withLock(\.reopenCount)
        let file = try environment.fileSystem.open(path, mode: .create)
        state.withLock { state in
            // Cache the handle only if the file has not been rotated since it was opened.
            if state.reopenCount == reopenCount { state.file = file }
        }
        return file
    }

    private func flushBuffer() {
        while true {
            let (lines, cachedFile, droppedLines) = state.withLock { state in
                defer {
                    state.lines = []
                    state.droppedLines = 0
                }
                state.isWriting = !state.lines.isEmpty
                return (state.lines, state.file, state.droppedLines)
            }
            if droppedLines > 0 {
                logger.warning(
                    "broker", message: "dropped audit log lines because the disk is too slow",
                    fields: [("file", path), ("lines", "\(droppedLines)")], atMostEvery: .seconds(60))
            }
            guard !lines.isEmpty else { return }
            do throws(FileError) {
                let file = if let cachedFile { cachedFile } else { try open() }
                try file.write([ByteSlice(lines)], at: file.size())
            } catch {
                logger.warning(
                    "broker", message: "cannot write the audit log", fields: [("file", path), ("reason", "\(error)")],
                    atMostEvery: .seconds(60))
            }
        }
    }
}
