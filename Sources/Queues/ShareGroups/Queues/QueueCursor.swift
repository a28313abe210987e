// Gives the queue engine direct access to a queue's share partition. Kafka share consumers can read the same queue:
// each record is acquired by either a member or the cursor.
//
// `partition.window` holds the per-record states. A ready record can be delivered now; an acquired one is unacked, with
// no lock timeout. Changes apply in memory immediately, and `store` persists them at the share coordinator.
// Acquisitions are never stored.
//
// Owner: the share group's event loop.

package import Basics
package import Bytes
import Configuration
import KafkaProtocol
import Log
package import Monitoring
package import Partitions
package import Transactions

/// A non-Kafka protocol that serves queues. Each event loop has one, for the queues whose share groups it owns.
package protocol QueueFrontend: AnyObject {
    /// Applies new cluster metadata.
    func updateView()
    /// Handles another broker's messages, and calls back with the encoded response.
    func receive(peerMessages: ByteSlice, completion: @escaping (ByteSlice) -> Void)
    /// Metrics; nil until the front end is first used.
    var sample: AmqpSample? { get }
    /// The counts of one queue; nil unless this node leads it and the front end is in use.
    func sample(ofQueue id: Uuid) -> AmqpSample.Queue?
    /// Adds a point to the history of the queues that this loop leads.
    func recordHistory(at time: Timestamp)
    /// Starts the leader of a queue that has prepared commits or may have unacked messages, even if no client uses it.
    func startLeader(ofQueue id: Uuid)
    /// The node is stopping, and accepts no more commits. `completion` runs when those in progress have ended.
    func finishCommits(_ completion: @escaping () -> Void)
    /// The node is about to hand over its leaderships. `completion` runs when the state that the next leaders need is
    /// stored.
    func prepareHandover(_ completion: @escaping () -> Void)
    func close()
}

/// The state of a record, as a `QueueCursor` sees it.
package enum QueueRecordState: Equatable, Sendable {
    case ready
    case retrying(until: Instant)
    /// Acquired through the cursor.
    case acquired
    case acquiredByShareConsumer
    /// In an open transaction, which the number identifies.
    case withheld(transaction: Int32)
    /// Acknowledged, discarded or deleted.
    case finished
}

/// The Kafka share consumers of a queue.
package struct ShareConsumers: Sendable {
    package var count = 0
    /// When one last arrived or left. Nil if the group has been unloaded since, as for an empty queue.
    package var lastChange: Instant?

    package init() {}
}

package final class QueueCursor {
    /// How long a new leader waits for the brokers to report their unacked messages. It then presumes them dead.
    package static let reattachTimeout = Duration.seconds(5)

    private let partition: SharePartitionLeader
    private var hasChanged = false

    /// Loads the share partition of group `id`, and keeps it loaded until `close`. This node must lead the replica in
    /// `epoch`. `onChange` is called when records may have arrived, or the share partition has loaded or closed. It
    /// must not use the cursor synchronously.
    package init?(
        _ groups: LocalShareGroups, id: String, replica: Partition, in epoch: LeaderEpoch,
        onChange: @escaping () -> Void
    ) {
        guard let group = groups.group(id, createsIfMissing: true) else { return nil }
        partition = group.leader(of: replica, in: epoch)
        partition.onCursorChange = onChange
    }

    /// Whether the state is loaded and its start offset is stored, so that delivery may begin.
    package var isOpen: Bool { partition.isActive && partition.window.hasStoredStart }
    /// Whether the share partition has closed or failed to load.
    package var hasEnded: Bool { !partition.isActive && !partition.isReadingState || partition.isClosed }

    /// Returns whether this broker is certainly still the leader. If not, starts a check that ends with `onChange`.
    package func confirmLeadership() -> Bool {
        if !partition.isLeadershipConfirmed { partition.confirmLeadership() }
        return partition.isLeadershipConfirmed
    }

    /// The end offset of the deliverable records.
    package var end: Int64 { partition.cursorEnd }
    package var readyCount: Int { partition.readyCount }
    /// The number of records in open transactions.
    package var withheldCount: Int { partition.window.counts.withheld }
    /// Whether `end` may be behind confirmed messages until the log has been read, or a new leader's followers have
    /// fetched. This ends with `onChange`.
    package var isCatchingUp: Bool { partition.transactions?.isCatchingUp ?? false }
    /// An upper bound on the confirmed messages beyond `end`, as of the last `refresh`.
    package var unscannedCount: Int { partition.transactions?.unscannedCount ?? 0 }
    package func isOpen(transaction: Int32) -> Bool { partition.transactions?.isOpen(transaction) ?? false }
    /// Returns the lowest offset at which a commit has made records ready since the last call.
    package func takeFirstCommitted() -> Int64? { partition.transactions?.firstCommitted.take() }
    /// Whether `readyCount` may be too high until the log has been read, which ends with `onChange`.
    package var isCounting: Bool { partition.updatedGaps()?.isScanning ?? false }
    package func hasMoreReady(than limit: Int) -> Bool {
        partition.excess(over: limit) > partition.window.counts.delayed
    }
    /// A waiting record is ready or in retry backoff.
    package var firstWaiting: Int64? {
        let first = partition.window.firstWaiting
        return first < end ? first : nil
    }
    package var firstReady: Int64? {
        let first = partition.window.firstReady
        return first < end ? first : nil
    }

    /// The stored state always fits this many acquired records plus as many other runs (ranges of records with equal
    /// state), whatever their outcomes.
    package var maxAcquired: Int {
        guard !partition.window.allowsPackedState else { return ShareStateSettings.maxPackedUnfinished * 2 / 3 }
        return min(10_000, partition.window.settings.maxUnfinished * 2 / 3)
    }
    package var hasRunCapacity: Bool { partition.window.runs.count < maxAcquired }

    /// Returns nil if the record is not ready.
    package func deliveryCount(ofReady offset: Int64) -> Int? {
        partition.window.deliveryCount(ofReady: offset).map { Int($0) }
    }

    package func deliveryCount(ofAcquired offset: Int64) -> Int {
        Int(partition.window.state(of: offset)?.deliveryCount ?? 0)
    }

    /// The number of deliveries before the record's current one, or before its next one if it is not acquired.
    package func earlierDeliveryCount(of offset: Int64) -> Int {
        guard offset < partition.window.endOffset, let (state, count) = partition.window.state(of: offset) else {
            return 0
        }
        return max(0, Int(count) - (state == .acquired ? 1 : 0))
    }

    package func state(of offset: Int64) -> QueueRecordState { partition.window.cursorState(of: offset) }

    /// The first offset from `offset` on that is waiting or acquired. It may be at the log end.
    package func firstUnfinished(from offset: Int64) -> Int64 { partition.window.firstUnfinished(from: offset) }

    /// Like `firstUnfinished`, for the records that are waiting or withheld.
    package func firstInBacklog(from offset: Int64) -> Int64 { partition.window.firstInBacklog(from: offset) }

    /// The end of the deliverable records from `offset` on that have the same state and delivery count.
    package func endOfEqualState(at offset: Int64) -> Int64 {
        guard offset < partition.window.endOffset else { return end }
        return partition.window.runs.run(from: offset).map { min($0.last + 1, end) } ?? offset
    }

    /// The offsets must not extend beyond `endOfEqualState`. Returns false if they are not available.
    package func acquire(_ offsets: Range<Int64>) -> Bool {
        hasChanged = true
        guard offsets.upperBound <= partition.replica.log.endOffset.rawValue else { return false }
        return partition.window.acquireForCursor(offsets.lowerBound, count: offsets.count)
    }

    /// Requeues acquired records. If `wereSent` is false, the delivery does not count as an attempt.
    package func release(_ offsets: [Range<Int64>], wereSent: Bool) {
        hasChanged = true
        partition.window.release(held: QueueCursor.ranges(offsets), wereSent: wereSent, moment: partition.moment)
    }

    /// Acknowledges acquired records. With a `cause`, they are dead-lettered if the share group has a dead-letter
    /// topic.
    package func finish(_ offsets: [Range<Int64>], cause: DeadLetterCause?) {
        hasChanged = true
        partition.window.finish(held: QueueCursor.ranges(offsets), cause: cause)
    }

    package func retryTime(of offset: Int64) -> Instant? { partition.window.retryTime(of: offset) }

    /// Acquires the next records that wait for the queue's dead-letter exchange.
    package func acquireDiscarded(max count: Int) -> (offsets: ClosedRange<Int64>, cause: DeadLetterCause)? {
        guard partition.policy?.hasDeadLetterExchange ?? false, let next = partition.window.nextDeadLetters(max: count)
        else { return nil }
        partition.window.acquireArchiving(next.range, cause: next.cause)
        return (next.range, next.cause)
    }

    /// Completes offsets that have no message, such as transaction markers.
    package func skip(_ offsets: Range<Int64>) {
        hasChanged = true
        let last = max(offsets.lowerBound, min(offsets.upperBound, end) - 1)
        partition.window.extend(through: last)
        partition.window.archiveMissing(offsets.lowerBound...last)
        // An earlier gap may remain, and the ready count would then exclude these offsets twice.
        partition.gaps?.recheck(below: last + 1)
    }

    private static func ranges(_ offsets: [Range<Int64>]) -> [ClosedRange<Int64>] {
        offsets.merged().map { ClosedRange($0) }
    }

    /// Discards waiting records without dead letters; see `SharePartition.purge`.
    package func purge(_ offsets: Range<Int64>, limit: Int) -> Int64? {
        hasChanged = true
        return partition.window.purge(offsets, limit: limit)
    }

    /// Drops records below the log start offset, and advances `end`. Records below `earlyDeliveryEnd` become
    /// deliverable through this cursor even if they are beyond the high watermark.
    package func refresh(earlyDeliveryEnd: Int64) {
        partition.earlyDeliveryEnd = earlyDeliveryEnd
        partition.window.updateLogStart(partition.replica.log.startOffset.rawValue)
        partition.advanceEnd()
    }

    /// Returns ranges that cover all records that have entered or left the backlog since `publishChanges`, such as
    /// those that share consumers have acquired. The first call starts the tracking.
    package func takeOutsideChanges() -> [ClosedRange<Int64>] {
        exchange(&partition.window.runs.waitingChanges, with: ChangedRanges())?.ranges ?? []
    }

    /// Enters the cursor's consumers in the choice of the single active consumer, or withdraws them. Returns whether
    /// they have been chosen.
    package func competeForSingleActive(_ isCompeting: Bool) -> Bool {
        let wasCompeting = exchange(&partition.members.isCursorCompeting, with: isCompeting)
        if wasCompeting, !isCompeting { partition.group.serveParked() }
        return isCompeting && partition.chooseActiveHolder() == SharePartition.cursorHolder
    }

    /// Call once the brokers' unacked messages are acquired. Share consumers, expiry and length limits wait for that.
    package func finishReattach() { partition.stopAwaitingUnacked() }

    /// While `isSparing`, the topic's length limits drop nothing, because a consumer is about to take the backlog.
    package func spareFromLimits(_ isSparing: Bool) {
        guard exchange(&partition.isSparedByCursor, with: isSparing), !isSparing, partition.queue.hasLimit else {
            return
        }
        partition.retention?.applySettings()
        partition.update()
    }

    /// Notifies share consumers and length limits of the changes so far.
    package func publishChanges() {
        if partition.window.runs.waitingChanges != nil { partition.window.runs.waitingChanges = ChangedRanges() }
        guard exchange(&hasChanged, with: false) else { return }
        partition.retention?.update()
        partition.group.serveParked()
    }

    /// The offsets below which messages may have been delivered, which the next write stores; nil if they are unknown.
    package var deliveryBounds: DeliveryBounds? {
        get { partition.checkpoint.deliveries }
        set { partition.updateCheckpoint { $0.deliveries = newValue } }
    }

    /// The next write stores them. After a load, their unfinished records are acquired.
    package var preparedCommits: PreparedCommits { partition.checkpoint.preparedCommits }

    package func setPreparedCommit(_ commit: PreparedCommit?, for id: CommitId) {
        partition.updateCheckpoint { $0.preparedCommits[id] = commit }
    }

    /// The next write stores them.
    package var acceptedCommits: AcceptedCommits {
        get { partition.checkpoint.acceptedCommits }
        set { partition.updateCheckpoint { $0.acceptedCommits = newValue } }
    }

    /// The limit on `PreparedCommits.byteCount`.
    package var maxPreparedBytes: Int {
        min(ShareCheckpoint.maxPreparedBytes, (partition.group.localGroups.maxStateBytes ?? .max) / 4)
    }

    /// Writes the changes so far.
    package func store(completion: @escaping (Result<Void, ShareResult>) -> Void) {
        partition.store { completion($0.code == .none ? .success(()) : .failure($0)) }
    }

    /// Unloads the share partition without storing pending changes. Its acquired records are ready again after the next
    /// load.
    package func close() {
        partition.onCursorChange = nil
        partition.group.remove(partition)
    }
}

extension SharePartitionLeader {
    /// The number of waiting records that are not in retry backoff.
    fileprivate var readyCount: Int { max(0, waitingCount - window.counts.delayed) }
}

extension LocalShareGroups {
    package func consumers(ofQueue replica: Partition) -> ShareConsumers {
        let group = groups[replica.id.topic]
        var consumers = ShareConsumers()
        consumers.count = group?.sessions.count ?? 0
        consumers.lastChange = group?.lastSessionChange
        return consumers
    }

    /// Counts the ready messages, acquired (`held`) messages and share consumers of a queue that this node leads.
    /// Starts loading its state if necessary; until that completes, all records count as ready.
    package func length(ofQueue replica: Partition) -> (ready: Int, held: Int, members: Int) {
        preloader.loadImmediately(ofQueue: replica.id.topic)
        let group = groups[replica.id.topic]
        let members = group?.sessions.count ?? 0
        guard let partition = group?.partitions.values.first(where: { $0.replica === replica }), partition.isActive
        else {
            return (Int(max(0, replica.highWatermark - replica.log.startOffset)), 0, members)
        }
        partition.advanceEnd()
        return (partition.readyCount, partition.window.counts.acquired, members)
    }
}
