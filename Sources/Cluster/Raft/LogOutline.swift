// A summary of the metadata log for the Raft state machine: offsets, epochs and snapshots, but no record data.

package import Basics

/// An end offset and the epoch of the last record before it. Serves as a snapshot ID (the snapshot covers all records
/// below `end`) or as the end offset of a leader epoch.
package struct OffsetAndEpoch: Hashable, Sendable {
    package var end: Offset
    package var epoch: LeaderEpoch

    package init(end: Offset, epoch: LeaderEpoch) {
        self.end = end
        self.epoch = epoch
    }
}

/// The offset range and epoch of a record batch. A log is truncated only at batch boundaries.
package struct EntryBatch: Hashable, Sendable {
    package var base: Offset
    package var end: Offset
    package var epoch: LeaderEpoch

    package init(base: Offset, end: Offset, epoch: LeaderEpoch) {
        self.base = base
        self.end = end
        self.epoch = epoch
    }
}

/// The offsets and epochs of a log.
package struct LogOutline: Hashable, Sendable {
    package private(set) var start: Offset
    package private(set) var end: Offset
    /// Records below this offset are synced.
    package private(set) var durableEnd: Offset
    /// The newest snapshot. A log without one begins at offset 0.
    package private(set) var snapshot: OffsetAndEpoch?
    /// The epoch of the last record below `start`.
    private var startEpoch: LeaderEpoch
    /// The offset range of each leader epoch, in ascending order.
    private var epochs: [EntryBatch] = []

    /// An empty log that begins at the end of `snapshot`, or at 0.
    package init(behind snapshot: OffsetAndEpoch? = nil) {
        start = snapshot?.end ?? .zero
        end = start
        durableEnd = start
        startEpoch = snapshot?.epoch ?? LeaderEpoch(0)
        self.snapshot = snapshot
    }

    /// Describes the fully synced log found at startup. `epochs` lists each epoch's start offset in ascending order. If
    /// the epochs below the snapshot's end are unknown, the outline begins there, because the snapshot replaces the
    /// earlier records.
    package init(
        start: Offset, end: Offset, epochs: [(epoch: LeaderEpoch, start: Offset)], snapshot: OffsetAndEpoch?
    ) {
        self.init()
        let first = epochs.first?.start ?? end
        let areEpochsKnown = first <= start && first < end
        let start = areEpochsKnown ? start : max(start, min(snapshot?.end ?? start, end))
        self.start = start
        self.end = end
        durableEnd = end
        self.snapshot = snapshot
        // A log that begins at 0 has no epoch below its start: it may be truncated to 0 and continue with records of
        // any epoch.
        if start > .zero {
            startEpoch = snapshot.flatMap { $0.end == start ? $0.epoch : nil } ?? epochs.first?.epoch ?? LeaderEpoch(0)
        }
        for (index, entry) in epochs.enumerated() where entry.start < end {
            let next = index + 1 < epochs.count ? epochs[index + 1].start : end
            self.epochs.append(EntryBatch(base: entry.start, end: next, epoch: entry.epoch))
        }
    }

    /// The epoch of the last record; 0 if there is none.
    package var lastEpoch: LeaderEpoch { epochs.last?.epoch ?? startEpoch }

    package var isDurable: Bool { durableEnd == end }

    /// The epoch of the last record below `offset`.
    package func epoch(before offset: Offset) -> LeaderEpoch { epochs.last { $0.base < offset }?.epoch ?? startEpoch }

    /// Whether `batches` continue the log without gaps, with non-decreasing epochs no greater than `epoch`.
    func canAppend(with batches: [EntryBatch], upTo epoch: LeaderEpoch) -> Bool {
        var next = end
        var last = lastEpoch
        for batch in batches {
            guard batch.base == next, batch.end > batch.base, batch.epoch >= last, batch.epoch <= epoch else {
                return false
            }
            next = batch.end
            last = batch.epoch
        }
        return true
    }

    mutating func append(_ batch: EntryBatch) {
        precondition(
            batch.base == end && batch.epoch >= lastEpoch, "batches must be contiguous, with nondecreasing epochs")
        end = batch.end
        if let last = epochs.last, last.epoch == batch.epoch {
            epochs[epochs.count - 1].end = end
        } else {
            epochs.append(batch)
        }
    }

    mutating func markSynced(upTo offset: Offset) { durableEnd = max(durableEnd, min(offset, end)) }

    mutating func truncate(to offset: Offset) {
        end = min(end, offset)
        durableEnd = min(durableEnd, end)
        epochs.removeAll { $0.base >= end }
        if !epochs.isEmpty { epochs[epochs.count - 1].end = end }
    }

    /// Records a snapshot of this log. Records below `newStart` may be deleted.
    mutating func recordSnapshot(_ id: OffsetAndEpoch, start newStart: Offset, startEpoch epoch: LeaderEpoch) {
        if id.end > snapshot?.end ?? .none { snapshot = id }
        guard newStart > start else { return }
        start = newStart
        startEpoch = epoch
        epochs.removeAll { $0.end <= newStart }
        if !epochs.isEmpty { epochs[0].base = max(epochs[0].base, newStart) }
    }

    /// Returns the greatest epoch of this log that is not above `epoch`, and its end offset (KIP-101).
    func end(of epoch: LeaderEpoch) -> OffsetAndEpoch {
        if let found = epochs.last(where: { $0.epoch <= epoch }) {
            return OffsetAndEpoch(end: found.end, epoch: found.epoch)
        }
        if epochs.isEmpty { return OffsetAndEpoch(end: end, epoch: min(lastEpoch, epoch)) }
        return OffsetAndEpoch(end: start, epoch: min(startEpoch, epoch))
    }

    /// How a follower's log relates to this one.
    enum Comparison: Hashable {
        case prefix
        /// The logs differ: the follower must truncate its log to the end of this epoch, or further.
        case diverges(OffsetAndEpoch)
        /// The records that the follower needs were deleted from this log, so it must fetch the snapshot.
        case needs(OffsetAndEpoch)
    }

    /// Validates a follower's fetch offset and last fetched epoch against this log.
    func compare(end offset: Offset, epoch: LeaderEpoch) -> Comparison {
        // A follower with an empty log fetches the snapshot, which is smaller than all the records that led to it.
        if let snapshot, offset == .zero, end > .zero { return .needs(snapshot) }
        if let snapshot, start > .zero,
            offset < start || epoch < startEpoch || (offset == start && epoch != startEpoch)
        {
            return .needs(snapshot)
        }
        // Nothing below the start of the log can differ.
        if offset == start, epoch == startEpoch || start == .zero { return .prefix }
        let known = end(of: epoch)
        return known.epoch == epoch && known.end >= offset ? .prefix : .diverges(known)
    }

    /// Returns the offset to which this log must be truncated, if `other.epoch` ends at `other.end` in the leader's
    /// log.
    func truncationOffset(from other: OffsetAndEpoch) -> Offset {
        Coverage.mark("quorum: truncate a diverged log")
        let own = end(of: other.epoch)
        return own.epoch == other.epoch ? min(own.end, other.end) : own.end
    }
}
