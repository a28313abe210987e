// The last step of a folder move (KIP-113): the copy that has caught up replaces the log. It needs the append lane, so
// that nothing is appended meanwhile.

import Basics
package import Environment
package import Log
import Synchronization

extension Partition {
    /// Runs `body` on `pool` with the lane taken, and `completion` inside `loop`. `body` moves the log, and returns the
    /// health of the new log directory; nil if it has not moved the log.
    package func move(
        pool: any Pool, on loop: any EventLoop, body: @escaping @Sendable () throws(StorageError) -> DirectoryHealth?,
        completion: @escaping @Sendable (Result<Bool, StorageError>) -> Void
    ) {
        acquireLane { _ in
            pool.run {
                let result: Result<Bool, StorageError>
                do throws(StorageError) {
                    let directory = try body()
                    if let directory { self.location.withLock { $0 = directory } }
                    result = .success(directory != nil)
                } catch {
                    result = .failure(error)
                }
                self.releaseLane(on: loop)
                loop.post { completion(result) }
            }
        }
    }

    /// Prepares `copy`, which is to replace this replica's log, to fetch the next records: truncates it where it
    /// diverges from the log, and restarts it if the log has deleted the next records. Returns whether it changed the
    /// copy, whose checkpoints must be written then. Blocks, so only for the pool.
    package func align(_ copy: PartitionLog) throws(StorageError) -> Bool {
        let end = copy.endOffset
        if end < log.localStartOffset || (end > log.endOffset && copy.localStartOffset >= log.endOffset) {
            try restart(copy)
            return true
        }
        let epoch = copy.epochs.epoch(at: end + -1) ?? .none
        var target = min(end, log.endOffset)
        if let diverging = divergence(of: epoch, before: end) {
            target = min(target, PartitionFollower.truncationOffset(copy.epochs, end: end, diverging: diverging))
        }
        guard target < end || copy.needsTruncationRetry else { return false }
        if copy.view.isInBucket(target) { try restart(copy) } else { _ = try copy.truncate(to: target) }
        return true
    }

    private func restart(_ copy: PartitionLog) throws(StorageError) {
        guard log.localStartOffset > log.startOffset else { return try copy.truncateFully(startingAt: log.startOffset) }
        try copy.restart(at: try log.beginning(near: .zero))
    }
}
