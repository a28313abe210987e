// What waits in a partition for the share groups that must do it. Each group reports how far it is, from its own event
// loop. By that the append lane refuses what exceeds a limit, and done records are deleted.
//
// Rule: a group that has not reported to this leader has done nothing.

package import Basics
package import Log
import Records
import Synchronization

package struct BacklogRules: Hashable, Sendable {
    package var groups: [String]
    /// Limits at which appends are refused; nil for none.
    package var maxRecords: Int?
    package var maxBytes: Int?

    package init(groups: [String], maxRecords: Int?, maxBytes: Int?) {
        self.groups = groups
        self.maxRecords = maxRecords
        self.maxBytes = maxBytes
    }
}

/// How far a group is.
package struct GroupProgress: Hashable, Sendable {
    /// As many records wait as the log has from this offset on.
    package var passed = Offset.zero
    /// Where the record at that offset is, if the topic limits bytes.
    package var place = LogPlace.first
    /// The group needs no record below it.
    package var deletable = Offset.zero

    package init() {}
}

struct Backlog: Sendable {
    var rules: BacklogRules
    /// What the groups have reported to the leader of `epoch`.
    fileprivate var progress: [String: GroupProgress] = [:]
    fileprivate var epoch = LeaderEpoch.none
    fileprivate let refused = RefusedBatches()

    fileprivate func progress(in epoch: LeaderEpoch) -> [GroupProgress] {
        rules.groups.map { epoch == self.epoch ? progress[$0] ?? GroupProgress() : GroupProgress() }
    }
}

/// The first refused batch of each idempotent producer. The log takes any sequence number from a producer that it does
/// not know: a later batch that finds room would overtake the refused one, which could never be stored then.
final class RefusedBatches: Sendable {
    private static let maxCount = 10_000
    /// A producer that does not repeat its batch for so long has given it up.
    private static let lifetime = Duration.seconds(60)

    /// No other lock is taken inside this one.
    private let first = Mutex<[Int64: (epoch: Int16, sequence: Int32, until: Instant)]>([:])

    func isOvertaken(by header: BatchHeader, at now: Instant) -> Bool {
        guard let known = first.withLock({ $0[header.producerId] }) else { return false }
        return known.epoch == header.producerEpoch && known.sequence < header.baseSequence && now < known.until
    }

    func record(_ header: BatchHeader, isRefused: Bool, at now: Instant) {
        guard header.hasProducerId else { return }
        first.withLock { first in
            if first.count >= RefusedBatches.maxCount { first = first.filter { now < $0.value.until } }
            guard first.count < RefusedBatches.maxCount || first[header.producerId] != nil else { return }
            first[header.producerId] =
                isRefused ? (header.producerEpoch, header.baseSequence, now + RefusedBatches.lifetime) : nil
        }
    }
}

extension Partition {
    /// Nil for a partition that no group must do.
    package func setBacklogRules(_ rules: BacklogRules?) {
        state.withLock { state in
            state.limitsAppends = rules?.maxRecords != nil || rules?.maxBytes != nil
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

    /// Records how far `group` is, as the leader of `epoch` knows it. Nil takes the last report back.
    package func report(_ progress: GroupProgress?, of group: String, in epoch: LeaderEpoch) {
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

    /// No group needs a record below this offset; nil on a follower, and without groups.
    package var deletableEnd: Offset? {
        let ends = state.withLock { state in state.leader.flatMap { state.backlog?.progress(in: $0.epoch) } }?.map(
            \.deletable)
        return ends?.min().map { min($0, highWatermark) }
    }

    /// No record at or above this offset has the header `martlet-ttl`. A leader knows that of what it has appended
    /// itself.
    package var ttlHeadersEnd: Offset { Offset(ttlEnd.load(ordering: .acquiring)) }
}

/// Decides which batches of one plan the limits have room for. An empty queue takes any batch: else one that exceeds a
/// limit by itself could never be stored. Owner: the thread that has the append lane.
final class BacklogGate {
    private let rules: BacklogRules?
    private let now: Instant
    private let refused: RefusedBatches
    /// What waits for the slowest group, with the batches that were admitted.
    private var records: Int
    private var bytes: Int

    init(_ partition: Partition, epoch: LeaderEpoch, at now: Instant) {
        let backlog = partition.state.withLock { $0.backlog }
        let log = partition.log
        let progress = backlog?.progress(in: epoch) ?? []
        self.now = now
        rules = backlog?.rules
        refused = backlog?.refused ?? RefusedBatches()
        records = Int(log.endOffset - max(log.startOffset, progress.map(\.passed).min() ?? .zero))
        bytes = rules?.maxBytes == nil || records <= 0 ? 0 : progress.map { log.byteCount(from: $0.place) }.max() ?? 0
    }

    func hasCapacity(for header: BatchHeader) -> Bool {
        guard !refused.isOvertaken(by: header, at: now) else { return false }
        let count = records + Int(header.recordCount)
        let size = bytes + header.byteCount
        let fits = count <= rules?.maxRecords ?? .max && size <= rules?.maxBytes ?? .max
        let isAdmitted =
            fits || header.recordCount == 0 || (records <= 0 && rules?.maxRecords != 0 && rules?.maxBytes != 0)
        refused.record(header, isRefused: !isAdmitted, at: now)
        if isAdmitted {
            records = count
            bytes = size
        }
        return isAdmitted
    }
}
