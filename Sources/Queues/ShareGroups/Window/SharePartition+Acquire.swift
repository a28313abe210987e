// Selects the records that a share consumer acquires, and locks them. `SharePartitionLeader` asks `deliverable` where
// to read, reads the log, and passes the batches to `acquire`.
//
// - The window, `startOffset..<endOffset`, holds the tracked records as runs (ranges of equal state). `extend` adds new
//   offsets as available.
// - A holder is the ID of one member on one connection.
// - `expiryScanEnd` is the offset up to which record TTLs have been read. Nothing beyond it is delivered.
// - `headroom` is how many new records may enter the window: `capacity` is a soft limit that the last batch may exceed,
//   and `limit` is a hard one. Redeliveries need no headroom.
// - Archiving an offset marks it complete, so it is never delivered.

import Basics
package import CoordinatorKit

/// The offset range of a record batch.
package struct ShareLogBatch: Hashable, Sendable {
    package var first: Int64
    package var last: Int64
    /// The batch has no deliverable records, like a transaction marker or an aborted batch.
    package var isSkipped: Bool

    package init(first: Int64, last: Int64, isSkipped: Bool = false) {
        self.first = first
        self.last = last
        self.isSkipped = isSkipped
    }
}

/// The record limits of a fetch.
package struct ShareAcquireLimits: Hashable, Sendable {
    package var maxRecords: Int
    /// Once a range has this many records, it ends at the next batch boundary.
    package var batchSize: Int
    /// Whether `maxRecords` is strict. Otherwise the last batch is acquired whole (KIP-1206).
    package var isExact: Bool

    package init(maxRecords: Int, batchSize: Int = .max, isExact: Bool = false) {
        self.maxRecords = maxRecords
        self.batchSize = batchSize
        self.isExact = isExact
    }
}

package struct ShareAcquiredRange: Hashable, Sendable {
    package var first: Int64
    package var last: Int64
    package var deliveryCount: Int16

    package init(first: Int64, last: Int64, deliveryCount: Int16) {
        self.first = first
        self.last = last
        self.deliveryCount = deliveryCount
    }

    package var count: Int { Int(last - first + 1) }
}

extension SharePartition {
    /// Returns the first deliverable range from `offset` on; `last` is nil if it continues past the window. The caller
    /// must check that the log has these offsets. Skips records whose last holder was `avoided`. Returns nil until the
    /// start offset has been stored.
    package func deliverable(from offset: Int64, avoiding avoided: Int32? = nil) -> (first: Int64, last: Int64?)? {
        guard hasStoredStart else { return nil }
        var found = runs.first(.deliverable, from: offset)
        while let run = found, !run.status.isDeliverable(avoiding: avoided) {
            found = runs.first(.deliverable, from: run.last + 1)
        }
        let first = max(offset, found?.first ?? endOffset)
        guard first < expiryScanEnd else { return nil }
        guard var last = found?.last else { return capacity > 0 ? (first, nil) : nil }
        for _ in 0..<SharePartition.maxJoinedRuns {
            guard let next = runs.run(from: last + 1), next.status.isDeliverable(avoiding: avoided) else { break }
            last = next.last
        }
        return (first, last + 1 < endOffset || capacity == 0 ? last : nil)
    }

    /// Limits the runs that one log read covers.
    private static let maxJoinedRuns = 32

    /// Acquires records from `batches`, which are the log's contents from `offset` on. Gaps between batches are
    /// archived.
    package mutating func acquire(
        _ batches: [ShareLogBatch], from offset: Int64, for holder: Int32, selection: inout ShareSelection,
        moment: Moment
    ) {
        let firstChanged = max(0, selection.acquired.count - 1)
        var next = offset
        var (capacity, limit) = headroom
        for batch in batches where batch.last >= next {
            guard !selection.isComplete else { break }
            if batch.first > next {
                if capacity > 0 { extend(through: batch.first - 1) }
                archiveMissing(next...batch.first - 1)
            }
            guard max(next, batch.first) < expiryScanEnd, capacity > 0 || batch.first < endOffset else { break }
            var last = min(capacity > 0 ? batch.last : min(batch.last, endOffset - 1), expiryScanEnd - 1)
            if !batch.isSkipped {
                let newCount = min(limit, Int(max(0, last - max(batch.first, endOffset) + 1)))
                last = min(last, max(batch.first, endOffset) + Int64(newCount) - 1)
                capacity -= newCount
                limit -= newCount
            }
            extend(through: last)
            let range = max(next, batch.first)...last
            if batch.isSkipped { archiveMissing(range) } else { selection.select(range, of: runs) }
            next = last + 1
        }
        // Include the previous call's last range, which may have been extended.
        acquire(Array(selection.acquired.dropFirst(firstChanged)), for: holder, moment: moment)
    }

    /// Locks `ranges` for `holder`. `deliveryGroupSize` is the number of records delivered together; it defaults to
    /// each range's length.
    ///
    /// Each record keeps its expiry and its `exemptDeliveryCount`: the number of deliveries that the consumer accepted
    /// but whose acknowledgement could not be stored. Those do not count as failures toward the delivery limit.
    mutating func acquire(
        _ ranges: [ShareAcquiredRange], for holder: Int32, deliveryGroupSize: Int? = nil, moment: Moment
    ) {
        let settings = settings
        let lockEnd = moment.now + settings.lockDuration
        runs.change(ranges, range: { $0.first...$0.last }) { status, range in
            assert(
                status.state == .available || (status.state == .acquired && status.holder == holder),
                "a member must not acquire a record that is complete or acquired by another member")
            let exemptCount = status.exemptDeliveryCount
            let expiry = status.expiry
            status = InFlightState()
            status.state = .acquired
            status.exemptDeliveryCount = exemptCount
            status.expiry = expiry
            status.deliveryCount = range.deliveryCount
            status.holder = holder
            status.lockDeadline = lockEnd
            if settings.isPoisonSuspect(after: status.failureCount) {
                status.deliveryGroupSize = Int32(clamping: deliveryGroupSize ?? range.count)
            }
        }
    }

    /// Extends the window over the leading transaction markers, aborted batches and emptied batches in `batches`, and
    /// archives their offsets so that they do not count as lag. `batches` must be read from `endOffset`. Stops at the
    /// first batch with deliverable records, and returns whether the window grew.
    package mutating func skipUndeliverableBatches(_ batches: [ShareLogBatch]) -> Bool {
        let start = endOffset
        let skipped = batches.prefix(while: \.isSkipped)
        guard let last = skipped.last?.last, last >= start else { return false }
        extend(through: last)
        archiveMissing(start...last)
        return true
    }

    /// Archives a gap in the log in one step, regardless of the in-flight limit, if the window has reached it.
    mutating func skipGap(_ range: ClosedRange<Int64>) {
        guard range.lowerBound <= endOffset else { return }
        extend(through: range.upperBound)
        archiveMissing(range)
    }

    /// Archives offsets that have no deliverable record.
    mutating func archiveMissing(_ range: ClosedRange<Int64>) {
        var hasChanged = false
        runs.change([range], range: { $0 }) { status, _ in
            guard status.state == .available else { return }
            status.archive()
            hasChanged = true
        }
        // No acknowledgement will trigger this write, and these offsets may fill the whole window.
        if hasChanged { needsWrite = true }
    }
}

extension ShareSettings {
    /// Whether a record with this many failures may be a poison message. Such records are delivered apart from others.
    func isPoisonSuspect(after failureCount: Int16) -> Bool {
        failureCount >= max(2, deliveryCountLimit - deliveryCountLimit / 2)
    }

    /// Returns how many suspected records to deliver together, given that the last attempt had `count`; nil if they are
    /// not suspected.
    ///
    /// Each attempt halves the group, and the last one has a single record. A record that crashes its consumer thus
    /// uses up few of its neighbors' attempts.
    func suspectGroupSize(of count: Int, after failureCount: Int16) -> Int? {
        guard isPoisonSuspect(after: failureCount) else { return nil }
        let isLastAttempt = deliveryCountLimit > 2 && failureCount >= deliveryCountLimit - 1
        return isLastAttempt ? 1 : max(1, count / 2)
    }
}

/// The records that one fetch has selected from a partition so far.
package struct ShareSelection: Sendable {
    private let limits: ShareAcquireLimits
    private let settings: ShareSettings
    /// Skip records whose last holder was this one.
    private let avoided: Int32?
    package private(set) var acquired: [ShareAcquiredRange] = []
    package private(set) var count = 0
    /// Whether the selection is closed, because it has reached the record limit or a suspected poison message.
    package private(set) var isComplete: Bool

    package init(_ limits: ShareAcquireLimits, settings: ShareSettings, avoiding avoided: Int32? = nil) {
        self.limits = limits
        self.settings = settings
        self.avoided = avoided
        isComplete = limits.maxRecords <= 0
    }

    /// Selects the deliverable records of one batch.
    mutating func select(_ range: ClosedRange<Int64>, of runs: ShareRuns) {
        var next = range.lowerBound
        var isNewBatch = true
        while !isComplete, next <= range.upperBound, let run = runs.first(.deliverable, from: next),
            run.first <= range.upperBound
        {
            next = run.last + 1
            guard run.status.isDeliverable(avoiding: avoided) else { continue }
            let first = max(run.first, range.lowerBound)
            var last = min(run.last, range.upperBound)
            if let groupSize = settings.suspectGroupSize(of: run.deliveryGroupSize, after: run.status.failureCount) {
                isComplete = true
                guard acquired.isEmpty else { return }
                last = min(last, first + Int64(groupSize) - 1)
            }
            if limits.isExact { last = min(last, first + Int64(limits.maxRecords - count) - 1) }
            add(first, last: last, deliveryCount: min(run.status.deliveryCount, .max - 1) + 1, maySplit: isNewBatch)
            isNewBatch = false
            if limits.isExact, count >= limits.maxRecords { isComplete = true }
        }
        if count >= limits.maxRecords { isComplete = true }
    }

    private mutating func add(_ first: Int64, last: Int64, deliveryCount: Int16, maySplit: Bool) {
        count += Int(last - first + 1)
        if let previous = acquired.last, previous.last + 1 == first, previous.deliveryCount == deliveryCount,
            !maySplit || limits.isExact || previous.count < limits.batchSize
        {
            acquired[acquired.count - 1].last = last
        } else {
            acquired.append(ShareAcquiredRange(first: first, last: last, deliveryCount: deliveryCount))
        }
    }
}
