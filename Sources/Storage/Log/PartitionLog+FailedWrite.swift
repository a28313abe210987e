// Removes the partial data left by a failed write, for example on a full disk.
//
// Invariant: nothing is ever written after the bytes of a failed write. If they cannot be removed immediately, the next
// write, roll or close retries the cleanup first, and fails if the cleanup fails.
//
// This file also tracks incomplete log truncations, which block writes in the same way. Callers hold the partition's
// append lane, which makes them the log's only writer.

import Basics
import Environment
import Synchronization

extension PartitionLog {
    /// Pending cleanup: the active segment's size before the failed write, and the .log files created by this and
    /// earlier failed writes.
    struct FailedWrite: Sendable {
        var activeSize: Int
        var segments: [String]
    }

    /// Undoes a plan whose write failed, so that the next append begins at the published log end offset.
    package func rollBack(_ plan: AppendPlan) {
        Coverage.mark("log: roll back a failed write")
        let createdPaths = plan.segments.map { $0.path(.log) }
        let isWritten = writer.withLock { writer in
            writer.producers.rollBack(to: plan.firstOffset, replaced: plan.replacedProducers)
            writer.replacedProducers = []
            // During an incomplete truncation, `write` rejects every plan, so nothing was written. This plan's
            // positions predate the truncation.
            guard writer.truncation.isComplete else { return false }
            // Include segments from an earlier failed write that could not be removed yet.
            let remaining = writer.failedWrite?.segments ?? []
            writer.failedWrite = FailedWrite(activeSize: plan.firstPosition, segments: remaining + createdPaths)
            return true
        }
        // If the cleanup fails, the next write retries it.
        if isWritten { _ = try? truncateFailedWrite() }
    }

    /// Cleans up after a failed write, if there was one. Throws while a log truncation is incomplete. The caller must
    /// hold the append lane.
    func truncateFailedWrite() throws(StorageError) {
        let (truncation, failed) = writer.withLock { ($0.truncation, $0.failedWrite) }
        switch truncation {
        case .complete: break
        case .running: throw .closed
        case .failed(let error): throw error
        }
        if let failed { try remove(failed) }
    }

    /// Cleans up after a failed write even if a log truncation is incomplete, so that the truncation can be retried.
    func truncateFailedWriteFiles() throws(StorageError) {
        if let failed = writer.withLock({ $0.failedWrite }) { try remove(failed) }
    }

    private func remove(_ failed: FailedWrite) throws(StorageError) {
        let active = try view.active.file()
        // Remove the newest file first, so that a crash leaves no gap.
        for path in failed.segments.reversed() { try fileSystem.storage.removeIfPresent(path) }
        // The next records reuse these offsets, so the removed files must not reappear after a power failure.
        if !failed.segments.isEmpty { try fileSystem.storage.syncDirectory(directory) }
        try active.storage.truncate(to: failed.activeSize)
        writer.withLock { $0.failedWrite = nil }
    }

    /// Runs `body`, which truncates the log. If it throws, nothing is written to the log until a later truncation
    /// succeeds.
    func truncating(_ body: () throws(StorageError) -> Void) throws(StorageError) {
        writer.withLock { $0.truncation = .running }
        readers.withLock { $0.published.truncationCount += 1 }
        do throws(StorageError) {
            try body()
        } catch {
            writer.withLock { $0.truncation = .failed(error) }
            throw error
        }
        writer.withLock { $0.truncation = .complete }
    }

    /// Whether a truncation failed midway. Readers see the shorter log, but the files and producer state may not match
    /// it.
    package var needsTruncationRetry: Bool { writer.withLock { !$0.truncation.isComplete } }
}
