// Background operations that change the end of the log and therefore need the append lane, the partition's
// single-writer lock. They run on the thread pool and never wait for the lane: if it is busy, they do nothing and
// return false.

package import Basics
package import Environment
package import Log
import Synchronization

extension Partition {
    /// Rolls the active segment. Returns false if the lane is busy; see `withLaneIfIdle`.
    package func rollIfIdle(appendingOn loop: any EventLoop) throws(StorageError) -> Bool {
        defer { wakeIdleFetches(where: \.isQueueDeletion) }
        return try withLaneIfIdle(appendingOn: loop) { log throws(StorageError) in try log.rollActive() }
    }

    /// Completes the check of this log against tiered storage, which must pass before the replica can lead. If the
    /// bucket has records beyond the log end, resets the log to continue after them. `initialState` is nil if the
    /// bucket has no records. Does nothing, but returns true, if no check is pending or the replica is already a leader
    /// or follower. Returns false if the lane is busy.
    package func resumeAfterRemoteRecords(
        _ initialState: InitialLogState?, at now: Instant, appendingOn loop: any EventLoop
    )
        throws(StorageError)
        -> Bool
    {
        try withLaneIfIdle(appendingOn: loop) { log throws(StorageError) in
            guard log.needsBucketCheck, leader == nil, follower == nil else { return }
            if var initialState, initialState.offset > log.endOffset {
                // A mirrored topic copies the original markers, and must keep the offsets of its source.
                if state.withLock({ $0.allowedWriter }) != .clients { initialState.missingMarkers = [] }
                Coverage.mark("repair: continue after the records in the bucket")
                try log.resume(at: initialState, now: now)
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
