// A replica of a partition on this node: its log, its role, the requests that wait for it, and its append lane.
//
// Threads: one `Mutex` guards the state. It is never held during I/O. The append lane allows one writer at a time. An
// append joins the queue of the lane. The event loop that finds the lane free writes all queued batches with one
// gathered write, without the lock, and publishes the new log end offset, or removes what a failed write left. Reads
// never wait for a write.

package import Basics
package import Log
import Records
package import Synchronization

/// A replica of a partition.
package final class Partition: Sendable {
    package let id: TopicPartition
    package let topicId: Uuid
    package let log: PartitionLog
    /// The health of the log directory that has the log. A folder move changes it.
    package var directory: DirectoryHealth { location.withLock { $0 } }
    let location: Mutex<DirectoryHealth>
    /// The counts of the topic.
    package let traffic: TopicTraffic

    /// Called after a segment was rolled, on the thread that has the append lane. It must not block.
    let onRoll: @Sendable (PartitionLog) -> Void
    /// Called when records wait for a sync, on any thread. It must not block.
    let onSyncDue: @Sendable (Partition) -> Void
    let state: Mutex<State>
    /// The first append of a leader epoch makes the filter. No other lock is taken inside this one.
    let ids = Mutex<(rules: DeduplicationRules?, filter: Deduplicator?)>((nil, nil))
    /// The high watermark, for reads without a lock. At least the log start offset, and at most the log end offset.
    let committedEnd: Atomic<Int64>
    /// `ttlHeadersEnd`. Only the thread that has the append lane changes it, before the records are published.
    let ttlEnd = Atomic<Int64>(0)
    /// Whether a producer has sent a record with the header `martlet-ttl` to this process.
    package let hasSeenTtl = Atomic(false)
    /// Whether this process has appended a batch whose records were all delayed, or all second copies.
    package let hasEmptyBatches = Atomic(false)

    struct State: Sendable {
        var leader: PartitionLeader?
        var follower: PartitionFollower?
        /// Rises with each change of role. A change that waits for the lane is dropped if a later one has come.
        var roleNumber: UInt64 = 0
        /// Appends that wait for the lane.
        var queue: [AppendRequest] = []
        /// The lane is taken, by appends or by another user.
        var isWriting = false
        /// Other users of the lane, such as truncations, in order. They come before the queue. Empty unless
        /// `isWriting`.
        var laneWaiters: [@Sendable () -> Void] = []
        /// Appended requests that wait for their records to be committed, in the order of their offsets.
        var unacknowledged: [Unacknowledged] = []
        var syncPolicy = SyncPolicy()
        /// Appended requests that wait only for a sync, in the order of their offsets.
        var unsynced: [Unsynced] = []
        var hasSyncTimer = false
        var watchers: [Watcher] = []
        /// Parked fetches of followers.
        var replicaWatchers: [ReplicaWatcher] = []
        /// Parked DeleteRecords requests, which wait for the log start offsets of followers.
        var startWatchers: [Watcher] = []
        var nextWatcher: UInt64 = 0
        var backlog: Backlog?
        /// Whether the rules of `backlog` have a limit.
        var limitsAppends = false
        /// Whether `ids` has rules.
        var filtersIds = false

        /// Whether requests or other users wait for the lane.
        var hasMore: Bool { !queue.isEmpty || !laneWaiters.isEmpty }
    }

    /// Creates a replica without a role. `highWatermark` is that of the checkpoint.
    let spacePriority: SpacePriority
    /// Failed batches whose delayed records may already be stored (`awaitRetry`).
    let awaitedRetries = RefusedBatches()

    package init(
        id: TopicPartition, topicId: Uuid, log: PartitionLog, directory: DirectoryHealth, highWatermark: Offset,
        traffic: TopicTraffic = TopicTraffic(), spacePriority: SpacePriority = .producer,
        onRoll: @escaping @Sendable (PartitionLog) -> Void, onSyncDue: @escaping @Sendable (Partition) -> Void
    ) {
        self.traffic = traffic
        self.onRoll = onRoll
        self.onSyncDue = onSyncDue
        self.id = id
        self.spacePriority = spacePriority
        self.topicId = topicId
        self.log = log
        location = Mutex(directory)
        state = Mutex(State())
        // Only committed records are deleted, so the first one here is committed even if the checkpoint is older or
        // lost.
        let committed = max(log.localStartOffset, min(highWatermark, log.endOffset))
        committedEnd = Atomic(committed.rawValue)
        log.dropCommittedTransactions(below: committed)
    }

    /// All in-sync replicas have the records below this offset. Consumers see only these.
    package var highWatermark: Offset { Offset(committedEnd.load(ordering: .acquiring)) }

    /// No open transaction has records below this offset.
    package var lastStableOffset: Offset {
        // The high watermark is read first: a transaction that begins meanwhile does not begin below it.
        let committed = highWatermark
        guard let unstable = log.firstUnstableOffset else { return committed }
        return max(min(committed, unstable), min(committed, log.startOffset))
    }

    /// The leader's state, or nil on a follower.
    package var leader: PartitionLeader? { state.withLock { $0.leader } }
    /// The leader epoch of this replica; nil if it does not lead.
    package var leaderEpoch: LeaderEpoch? { state.withLock { $0.leader?.epoch } }
    /// The follower's state; nil on a leader, and while the partition has no leader.
    package var follower: PartitionFollower? { state.withLock { $0.follower } }

    // MARK: Watching

    struct Watcher: Sendable {
        var id: UInt64
        var notify: @Sendable () -> Void
    }

    /// Identifies a watcher, for `unwatch`.
    package struct WatchToken: Hashable, Sendable {
        let id: UInt64
    }

    /// Calls `notify` once, on any thread, when the high watermark rises above `offset`. Returns nil, and does not call
    /// it, if it is above already.
    package func watch(above offset: Offset, notify: @escaping @Sendable () -> Void) -> WatchToken? {
        state.withLock { state in
            guard highWatermark <= offset else { return nil }
            state.nextWatcher += 1
            state.watchers.append(Watcher(id: state.nextWatcher, notify: notify))
            return WatchToken(id: state.nextWatcher)
        }
    }

    /// Notifies the watchers of `watch`, since records have come from the bucket.
    package func wakeReaders() {
        for watcher in state.withLock({ exchange(&$0.watchers, with: []) }) { watcher.notify() }
    }

    /// Removes a watcher. Does nothing if it was notified already.
    package func unwatch(_ token: WatchToken) {
        state.withLock { state in
            if !state.watchers.isEmpty { state.watchers.removeAll { $0.id == token.id } }
            if !state.replicaWatchers.isEmpty { state.replicaWatchers.removeAll { $0.id == token.id } }
            if !state.startWatchers.isEmpty { state.startWatchers.removeAll { $0.id == token.id } }
        }
    }
}
