// Maintenance operations that change the end of the log and therefore need the append lane.

import Basics
package import Environment
package import Log
import Synchronization

extension Partition {
    /// Rolls the active segment. Returns false if the lane is busy; see `withLaneIfIdle`.
    package func rollIfIdle(appendingOn loop: any EventLoop) throws(StorageError) -> Bool {
        try withLaneIfIdle(appendingOn: loop) { log throws(StorageError) in try log.rollActive() }
    }

    /// Resets an empty replica that has no role to continue after its records in tiered storage. `initialState` is nil
    /// if there are no such records. Returns false if the lane is busy; see `withLaneIfIdle`.
    package func resumeAfterRemoteRecords(_ initialState: InitialLogState?, appendingOn loop: any EventLoop)
        throws(StorageError)
        -> Bool
    {
        try withLaneIfIdle(appendingOn: loop) { log throws(StorageError) in
            guard log.needsBucketCheck, leader == nil, follower == nil else { return }
            if let initialState, initialState.offset > log.endOffset {
                try log.reset(at: initialState)
                raiseHighWatermark(to: initialState.offset)
            }
            log.markBucketChecked()
            log.removeBucketCheckMarker()
        }
    }

    /// Runs `body` while holding the lane, or returns false if the lane is busy. Blocks, so it must run on the thread
    /// pool. Appends queued in the meantime are then written on `loop`. `body` may truncate the log only if the replica
    /// has no role.
    package func withLaneIfIdle(
        appendingOn loop: any EventLoop, body: (PartitionLog) throws(StorageError) -> Void
    ) throws(StorageError) -> Bool {
        let didAcquire = state.withLock { state in
            guard !state.isLaneHeld else { return false }
            state.isLaneHeld = true
            return true
        }
        guard didAcquire else { return false }
        defer {
            atomicHighWatermark.min(log.endOffset.rawValue, ordering: .acquiringAndReleasing)
            releaseLane(on: loop)
        }
        try body(log)
        return true
    }
}
