// The file that `martlet.audit.log` names. The pool writes it, so that no loop waits for the disk. While the disk is slow, some lines are
// held; what does not fit is counted, and the log of the node says so.

import Bytes
import Configuration
import Environment
import Synchronization

final class AuditFile: Sendable {
    /// Bytes of lines that wait for the pool.
    private static let heldMax = 1 << 20

    private struct State {
        var lines: [UInt8] = []
        var leftOut = 0
        var isWriting = false
        /// Nil until the first line, and after `reopen`.
        var file: (any File)?
        var reopenCount = 0
    }

    private let path: String
    private let environment: Environment
    private let logger: Logger
    private let state = Mutex(State())

    /// Nil if the configuration names no file.
    init?(_ environment: Environment, _ configuration: NodeConfiguration, _ logger: Logger) {
        guard let path = configuration["martlet.audit.log"], !path.isEmpty, path != "stderr" else { return nil }
        (self.path, self.environment, self.logger) = (path, environment, logger)
    }

    func write(_ line: String) {
        let begins = state.withLock { state in
            guard state.lines.count + line.utf8.count <= AuditFile.heldMax else {
                state.leftOut += 1
                return false
            }
            state.lines += Array(line.utf8)
            defer { state.isWriting = true }
            return !state.isWriting
        }
        if begins { environment.pool.run { self.writeHeldLines() } }
    }

    /// Opens the file by its name again for the next line, after another program has moved it away.
    func reopen() {
        state.withLock { state in
            state.file = nil
            state.reopenCount += 1
        }
    }

    private func open() throws(FileError) -> any File {
        let reopenCount = state.withLock(\.reopenCount)
        let file = try environment.fileSystem.open(path, .create)
        state.withLock { state in
            // The file may have been moved away since it was opened.
            if state.reopenCount == reopenCount { state.file = file }
        }
        return file
    }

    private func writeHeldLines() {
        while true {
            let (lines, known, leftOut) = state.withLock { state in
                defer { (state.lines, state.leftOut) = ([], 0) }
                state.isWriting = !state.lines.isEmpty
                return (state.lines, state.file, state.leftOut)
            }
            if leftOut > 0 {
                logger.warning(
                    "broker", "the audit log lacks lines, since its disk is slow", [("file", path), ("lines", "\(leftOut)")],
                    atMostEvery: .seconds(60))
            }
            guard !lines.isEmpty else { return }
            do throws(FileError) {
                let file = if let known { known } else { try open() }
                try file.write([ByteSlice(lines)], at: file.size())
            } catch {
                logger.warning(
                    "broker", "cannot write the audit log", [("file", path), ("reason", "\(error)")], atMostEvery: .seconds(60))
            }
        }
    }
}
