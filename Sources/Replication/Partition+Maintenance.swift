// Maintenance that writes to the end of a log needs the append lane.

import Basics
package import Environment
package import Log
import Synchronization

extension Partition {
    /// Rolls the active segment, as `changeIfIdle` does.
    package func rollIfIdle(appendingOn loop: any EventLoop) throws(StorageError) -> Bool {
        try changeIfIdle(appendingOn: loop) { log throws(StorageError) in try log.rollActive() }
    }

    /// Runs `body`, which changes the end of the log. Returns false, and does nothing, if the lane is taken. Blocks, so only for the pool.
    /// `loop` then writes the appends that were queued meanwhile. `body` may truncate the log only of a replica without a role.
    package func changeIfIdle(
        appendingOn loop: any EventLoop, _ body: (PartitionLog) throws(StorageError) -> Void
    ) throws(StorageError) -> Bool {
        let isMine = state.withLock { state in
            guard !state.isWriting else { return false }
            state.isWriting = true
            return true
        }
        guard isMine else { return false }
        defer {
            committedEnd.min(log.endOffset.rawValue, ordering: .acquiringAndReleasing)
            releaseLane(on: loop)
        }
        try body(log)
        return true
    }
}
