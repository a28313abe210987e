// The partition's part in a move between log directories (KIP-113). The future replica is the copy being built in the
// target directory. `reconcileFutureReplica` keeps it consistent with the log while it catches up. `move` runs the
// final switch, and holds the append lane (the partition's single-writer lock) to pause appends.

import Basics
package import Environment
package import Log
import Synchronization

extension Partition {
    /// Runs `body` on `pool` while holding the lane, then `completion` on `loop`. `body` moves the log and returns the
    /// new log directory's health, or nil if it did not move the log.
    package func move(
        pool: any Pool, on loop: any EventLoop, body: @escaping @Sendable () throws(StorageError) -> DirectoryHealth?,
        completion: @escaping @Sendable (Result<Bool, StorageError>) -> Void
    ) {
        acquireLane { _ in
            pool.run {
                let result: Result<Bool, StorageError>
                do throws(StorageError) {
                    let directory = try body()
                    if let directory { self.directoryHealth.withLock { $0 = directory } }
                    result = .success(directory != nil)
                } catch {
                    result = .failure(error)
                }
                self.releaseLane(on: loop)
                loop.post { completion(result) }
            }
        }
    }

    /// Prepares the future replica `copy` to receive more records. Truncates it where it diverges from the log, or
    /// resets it if the records it needs next were deleted. Returns whether the copy changed, in which case the caller
    /// must write its checkpoints. Blocks, so it must run on the thread pool.
    package func reconcileFutureReplica(_ copy: PartitionLog) throws(StorageError) -> Bool {
        let end = copy.endOffset
        if end < log.localStartOffset || (end > log.endOffset && copy.localStartOffset >= log.endOffset) {
            try resetFutureReplica(copy)
            return true
        }
        let epoch = copy.epochs.epoch(at: end + -1) ?? .none
        var target = min(end, log.endOffset)
        if let diverging = divergence(of: epoch, before: end) {
            target = min(target, PartitionFollower.truncationOffset(copy.epochs, end: end, diverging: diverging))
        }
        guard target < end || copy.needsTruncationRetry else { return false }
        if copy.view.isRemoteOnly(target) { try resetFutureReplica(copy) } else { _ = try copy.truncate(to: target) }
        return true
    }

    private func resetFutureReplica(_ copy: PartitionLog) throws(StorageError) {
        guard log.localStartOffset > log.startOffset else { return try copy.truncateFully(startingAt: log.startOffset) }
        try copy.reset(at: try log.initialState(near: .zero))
    }
}
