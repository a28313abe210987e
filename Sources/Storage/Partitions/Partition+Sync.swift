// Produce responses that wait for a sync. The lane is free meanwhile; records that are appended during a sync share the
// next one.
//
// Invariant: every function that parks requests until a sync calls `onSyncDue` afterwards, so that none waits forever.

package import Basics
import Environment
package import Log
import Synchronization

extension Partition {
    /// A written request that waits only for a sync.
    struct Unsynced: Sendable {
        var end: Offset
        var result: AppendResult
        var completion: @Sendable (AppendProgress) -> Void
    }

    /// To be called before the replica gets its first role, and when the topic's configuration changes.
    package func setSyncPolicy(_ policy: SyncPolicy) { state.withLock { $0.syncPolicy = policy } }

    /// When the oldest unsynced record was to be synced; nil if the policy asks for no sync, or if all records are
    /// synced.
    package var syncDueAt: Instant? {
        let policy = state.withLock { $0.syncPolicy }
        guard policy.isStrict || policy.maxAge != nil, let since = log.unsyncedSince else { return nil }
        return since + (policy.isStrict ? .zero : policy.maxAge ?? .zero)
    }

    /// The end of the records that count as written on this replica.
    func countedEnd(_ policy: SyncPolicy) -> Offset {
        policy.isStrict ? log.recoveryPoint : log.endOffset
    }

    /// Schedules a sync for the time when the published records reach the greatest age of the policy.
    func syncLater(on loop: any EventLoop) {
        let age = state.withLock { state -> Duration? in
            guard let age = state.syncPolicy.maxAge, !state.hasSyncTimer else { return nil }
            state.hasSyncTimer = true
            return age
        }
        guard let age else { return }
        _ = loop.schedule(at: loop.now + age) {
            self.state.withLock { $0.hasSyncTimer = false }
            self.onSyncDue(self)
        }
    }

    /// Completes the requests whose records are below `end`, since these are synced.
    package func completeSynced(upTo end: Offset) {
        let (released, committed) = state.withLock { state -> ([Unsynced], Offset?) in
            // The log may have been truncated since the sync. Other records may have the offsets, and they are not
            // synced.
            let end = min(end, log.recoveryPoint)
            state.leader?.raiseLocalEnd(to: end)
            let count = state.unsynced.prefix { $0.end <= end }.count
            let released = Array(state.unsynced.prefix(count))
            state.unsynced.removeFirst(count)
            return (released, state.leader?.highWatermark)
        }
        for waiting in released { waiting.completion(.done(waiting.result)) }
        if let committed { raiseHighWatermark(to: committed) }
    }

    /// Rejects the requests that wait for a sync, since it failed. Their records stay in the log, and a later sync may
    /// cover them.
    package func rejectUnsynced(_ error: StorageError) {
        let waiting = state.withLock { state in
            let waiting = state.unsynced.map(\.completion) + state.unacknowledged.map(\.completion)
            state.unsynced = []
            state.unacknowledged = []
            return waiting
        }
        for completion in waiting { completion(.done(.rejected(.storage(error)))) }
    }
}
