// Removal of what a failed write left in the files, for example on a full disk.
//
// Invariant: nothing is written after bytes of a failed write. If they cannot be removed at once, the next write, roll
// or close tries it again first, and fails if that fails.

import Basics
import Environment
import Synchronization

extension PartitionLog {
    /// The size of the active segment before a failed write, and the .log files of the segments that it and earlier
    /// ones began.
    struct FailedWrite: Sendable {
        var activeSize: Int
        var segments: [String]
    }

    /// Undoes a plan whose write failed, so that the next append begins at the published log end offset.
    package func rollBack(_ plan: AppendPlan) {
        let begun = plan.segments.map { $0.path(.log) }
        let isWritten = writer.withLock { writer in
            writer.producers.rollBack(to: plan.firstOffset, replaced: plan.replacedProducers)
            // `write` refuses every plan then, and this one was made before the truncation.
            guard writer.truncation.isComplete else { return false }
            // Segments of an earlier failed write are still there if `write` could not remove them.
            let remaining = writer.failedWrite?.segments ?? []
            writer.failedWrite = FailedWrite(activeSize: plan.firstPosition, segments: remaining + begun)
            return true
        }
        // If this fails, the next write tries it again.
        if isWritten { _ = try? truncateFailedWrite() }
    }

    /// Removes what a failed write left, if there is anything. Throws while a truncation of the log is incomplete. Only
    /// for the thread that has the append lane.
    func truncateFailedWrite() throws(StorageError) {
        let (truncation, failed) = writer.withLock { ($0.truncation, $0.failedWrite) }
        switch truncation {
        case .complete: break
        case .running: throw .closed
        case .failed(let error): throw error
        }
        if let failed { try remove(failed) }
    }

    /// Removes what a failed write left, for a truncation of the log, which may follow an incomplete one.
    func truncateFailedWriteFiles() throws(StorageError) {
        if let failed = writer.withLock({ $0.failedWrite }) { try remove(failed) }
    }

    private func remove(_ failed: FailedWrite) throws(StorageError) {
        let active = try view.active.file()
        // The newest first: a kill in between leaves no gap.
        for path in failed.segments.reversed() { try fileSystem.storage.removeIfPresent(path) }
        // The next records get the same offsets: after a power failure no file of the failed write may be there again.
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

    /// A truncation failed in the middle: readers see the shorter log, but its files and the state of producers may not
    /// match.
    package var needsTruncationRetry: Bool { writer.withLock { !$0.truncation.isComplete } }
}
