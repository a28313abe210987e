// Enforces a queue's length limits on the partition leader, and tracks which records may be deleted. A queue is a topic
// with required share groups, each of which must consume every record.
//
// A group's backlog is the records waiting for delivery to it, including those in retry backoff. Acquired records
// (delivered but not yet acknowledged) are not part of the backlog, although they cannot be deleted yet. The limits
// apply to the largest backlog of any group. This file only rejects appends; `QueueRetention` drops the oldest records
// of queues that overflow that way.
//
// Each group's `QueueRetention` reports its progress from its own event loop. A group that has not reported in the
// current leader epoch is assumed to have consumed nothing.

package import Basics
package import Log
import Records
import Synchronization

/// The share groups that must consume a partition, and the limits on their backlog.
package struct BacklogRules: Hashable, Sendable {
    package var groups: [String]
    /// Appends that would exceed these limits are rejected. Nil means unlimited.
    package var maxRecords: Int?
    package var maxBytes: Int?

    package init(groups: [String], maxRecords: Int?, maxBytes: Int?) {
        self.groups = groups
        self.maxRecords = maxRecords
        self.maxBytes = maxBytes
    }
}

/// Backlog limits from a queue's AMQP arguments or policy. They apply only to Kafka producers, because the queue's AMQP
/// leader admits its own publishes.
package struct PublishLimits: Hashable, Sendable {
    package let records: Int
    package let bytes: Int

    package init(records: Int, bytes: Int) {
        self.records = records
        self.bytes = bytes
    }
}

/// One share group's consumption progress.
package struct GroupProgress: Hashable, Sendable {
    /// A virtual offset: the log end offset minus this value is the number of waiting records. It is the group's start
    /// offset plus the number of later offsets that are empty, acquired, finished or being dead-lettered, so it need
    /// not be the offset of a waiting record.
    package var virtualBacklogStart = Offset.zero
    /// The size of the records that were waiting below `measuredEnd`. All later ones count as waiting. Set only if the
    /// queue rejects records beyond a byte limit.
    package var measuredBytes = 0
    package var measuredEnd = LogBytePosition.first
    /// The group allows records below this offset to be deleted.
    package var deletableEnd = Offset.zero
    /// Further ranges that the group allows to be deleted. They are ascending, disjoint, and end above `deletableEnd`.
    package var reclaimableRanges: [Range<Offset>] = []

    package init() {}

    /// Returns the parts of the ascending `ranges` that the group allows to be deleted.
    fileprivate func deletableParts(of ranges: [Range<Offset>]) -> [Range<Offset>] {
        var allowed = reclaimableRanges.drop { $0.lowerBound <= deletableEnd }
        let prefixEnd = max(deletableEnd, reclaimableRanges[..<allowed.startIndex].last?.upperBound ?? .zero)
        allowed.insert(.zero..<prefixEnd, at: allowed.startIndex)
        var remaining = ranges[...]
        var parts: [Range<Offset>] = []
        while let range = remaining.first, let other = allowed.first {
            if range.overlaps(other) { parts.append(range.clamped(to: other)) }
            if range.upperBound < other.upperBound { remaining.removeFirst() } else { allowed.removeFirst() }
        }
        return parts
    }
}

struct Backlog: Sendable {
    var rules: BacklogRules
    /// Progress by group, as reported in leader epoch `epoch`.
    fileprivate var progress: [String: GroupProgress] = [:]
    fileprivate var epoch = LeaderEpoch.none
    fileprivate let rejectedBatches = RejectedBatches()

    fileprivate func progress(in epoch: LeaderEpoch) -> [GroupProgress] {
        rules.groups.map { epoch == self.epoch ? progress[$0] ?? GroupProgress() : GroupProgress() }
    }
}

/// Remembers each idempotent producer's first rejected batch. The log accepts any sequence number from an unknown
/// producer, so a later batch could otherwise be appended first, and the rejected one could never be stored.
final class RejectedBatches: Sendable {
    private static let maxCount = 10_000
    /// A batch that is not retried within this time is considered abandoned.
    private static let lifetime = Duration.seconds(60)

    /// No other lock is taken inside this one.
    private let byProducer = Mutex<[Int64: (epoch: Int16, sequence: Int32, until: Instant)]>([:])

    /// Whether `header` comes after a rejected batch that its producer must retry first.
    func isOvertaken(by header: BatchHeader, at now: Instant) -> Bool {
        guard let rejected = byProducer.withLock({ $0[header.producerId] }) else { return false }
        return rejected.epoch == header.producerEpoch && rejected.sequence < header.baseSequence && now < rejected.until
    }

    /// Remembers the batch if `isRejected`, and otherwise clears its producer's entry. New producers are not tracked
    /// while the table is full.
    func record(_ header: BatchHeader, isRejected: Bool, at now: Instant) {
        guard header.hasProducerId else { return }
        byProducer.withLock { byProducer in
            if byProducer.count >= RejectedBatches.maxCount { byProducer = byProducer.filter { now < $0.value.until } }
            guard byProducer.count < RejectedBatches.maxCount || byProducer[header.producerId] != nil else { return }
            byProducer[header.producerId] =
                isRejected ? (header.producerEpoch, header.baseSequence, now + RejectedBatches.lifetime) : nil
        }
    }
}

extension Partition {
    /// Sets the required groups and queue limits. Pass nil if no group must consume the partition.
    package func setBacklogRules(_ rules: BacklogRules?) {
        state.withLock { state in
            state.hasQueueLimits = rules?.maxRecords != nil || rules?.maxBytes != nil || state.publishLimits != nil
            guard let rules else {
                state.backlog = nil
                return
            }
            var backlog = state.backlog ?? Backlog(rules: rules)
            backlog.rules = rules
            backlog.progress = backlog.progress.filter { rules.groups.contains($0.key) }
            state.backlog = backlog
        }
    }

    package func setPublishLimits(_ limits: PublishLimits?) {
        state.withLock { state in
            let rules = state.backlog?.rules
            state.publishLimits = limits
            state.hasQueueLimits = rules?.maxRecords != nil || rules?.maxBytes != nil || limits != nil
        }
    }

    /// The `message-ttl` of the queue's AMQP policy, in milliseconds. Appended records are stamped with it.
    package var policyTtl: Int64? {
        get {
            let ttl = atomicPolicyTtl.load(ordering: .relaxed)
            return ttl < 0 ? nil : ttl
        }
        set { atomicPolicyTtl.store(newValue ?? -1, ordering: .relaxed) }
    }

    /// Whether the topic's limits would admit these AMQP messages now.
    package func admitsFromBroker(count: Int, byteCount: Int, in epoch: LeaderEpoch, at now: Instant) -> Bool {
        BacklogLimiter(self, epoch: epoch, at: now).admits(count: count, byteCount: byteCount, isFromBroker: true)
    }

    /// Records the progress of `group`, unless this replica no longer leads in `epoch`. Nil withdraws the previous
    /// report.
    package func report(_ progress: GroupProgress?, of group: String, in epoch: LeaderEpoch) {
        defer { wakeIdleFetches(where: \.isQueueDeletion) }
        state.withLock { state in
            guard state.leader?.epoch == epoch, var backlog = state.backlog.take() else { return }
            if backlog.epoch != epoch {
                backlog.epoch = epoch
                backlog.progress = [:]
            }
            if backlog.rules.groups.contains(group) { backlog.progress[group] = progress }
            state.backlog = backlog
        }
    }

    /// No group needs the records below this offset. Nil on a follower, or if there are no required groups.
    package var deletableEnd: Offset? {
        let ends = state.withLock { state in state.leader.flatMap { state.backlog?.progress(in: $0.epoch) } }?.map(
            \.deletableEnd)
        return ends?.min().map { min($0, highWatermark) }
    }

    /// The ascending ranges above `deletableEnd` whose records no group needs. Empty unless this replica leads in
    /// `epoch`.
    package func reclaimableRanges(in epoch: LeaderEpoch) -> [Range<Offset>] {
        let groups = state.withLock { $0.leader?.epoch == epoch ? $0.backlog?.progress(in: epoch) : nil } ?? []
        guard groups.contains(where: { !$0.reclaimableRanges.isEmpty }) else { return [] }
        return groups.reduce([.zero..<lastStableOffset]) { $1.deletableParts(of: $0) }.filter { $0.lowerBound > .zero }
    }

    /// No record at or above this offset has a `martlet-ttl` header. A leader knows this only for the records it
    /// appended itself.
    package var ttlHeadersEnd: Offset { Offset(ttlEnd.load(ordering: .acquiring)) }

    /// The end of the last append by this process that left offsets without a deliverable record.
    package var offsetGapsEnd: Offset { Offset(gapsEnd.load(ordering: .acquiring)) }
}

extension BatchHeader {
    var leavesOffsetGaps: Bool { isControl || recordCount <= lastOffsetDelta }
}

/// Applies the queue limits to the batches that are written together in one append. An empty queue accepts any batch
/// unless a limit is 0, because a batch that exceeds a limit by itself could otherwise never be stored.
///
/// Owner: the thread that holds the append lane, the partition's single-writer lock.
final class BacklogLimiter {
    private let rules: BacklogRules?
    private let publishLimits: PublishLimits?
    private let now: Instant
    private let rejectedBatches: RejectedBatches
    /// The slowest group's backlog, including the batches admitted so far.
    private var records: Int
    private var bytes: Int

    init(_ partition: Partition, epoch: LeaderEpoch, at now: Instant) {
        let backlog = partition.state.withLock { $0.backlog }
        let log = partition.log
        let progress = backlog?.progress(in: epoch) ?? []
        self.now = now
        rules = backlog?.rules
        publishLimits = partition.state.withLock { $0.publishLimits }
        rejectedBatches = backlog?.rejectedBatches ?? RejectedBatches()
        records = Int(log.endOffset - max(log.startOffset, progress.map(\.virtualBacklogStart).min() ?? .zero))
        bytes =
            rules?.maxBytes ?? publishLimits?.bytes ?? .max == .max || records <= 0
            ? 0 : progress.map { $0.measuredBytes + log.byteCount(from: $0.measuredEnd) }.max() ?? 0
    }

    /// Returns whether the batch is admitted, and if so adds it to the running totals. A rejected batch is remembered,
    /// and its producer's later batches are rejected too until it is admitted or abandoned.
    func tryAdmit(for header: BatchHeader, isFromBroker: Bool = false) -> Bool {
        guard !rejectedBatches.isOvertaken(by: header, at: now) else { return false }
        let count = Int(header.recordCount)
        let isAdmitted = admits(count: count, byteCount: header.byteCount, isFromBroker: isFromBroker)
        rejectedBatches.record(header, isRejected: !isAdmitted, at: now)
        if isAdmitted {
            records += count
            bytes += header.byteCount
        }
        return isAdmitted
    }

    func admits(count: Int, byteCount: Int, isFromBroker: Bool) -> Bool {
        let limits = isFromBroker ? nil : publishLimits
        let maxRecords = min(rules?.maxRecords ?? .max, limits?.records ?? .max)
        let maxBytes = min(rules?.maxBytes ?? .max, limits?.bytes ?? .max)
        let fits = records + count <= maxRecords && bytes + byteCount <= maxBytes
        return fits || count == 0 || (records <= 0 && maxRecords != 0 && maxBytes != 0)
    }
}
