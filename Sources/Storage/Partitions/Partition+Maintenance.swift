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

    /// Lets an empty replica without a role go on behind the records in the bucket, as `changeIfIdle` does. Without
    /// `beginning` it has none.
    package func beginBehindBucket(_ beginning: LogBeginning?, appendingOn loop: any EventLoop) throws(StorageError)
        -> Bool
    {
        try changeIfIdle(appendingOn: loop) { log throws(StorageError) in
            guard log.needsBucketCheck, leader == nil, follower == nil else { return }
            if let beginning, beginning.offset > log.endOffset {
                try log.restart(at: beginning)
                raiseHighWatermark(to: beginning.offset)
            }
            log.markSeen()
            log.removeUnseenMark()
        }
    }

    /// Runs `body`, which changes the end of the log. Returns false, and does nothing, if the lane is taken. Blocks, so
    /// only for the pool. `loop` then writes the appends that were queued meanwhile. `body` may truncate the log only
    /// of a replica without a role.
    package func changeIfIdle(
        appendingOn loop: any EventLoop, body: (PartitionLog) throws(StorageError) -> Void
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
