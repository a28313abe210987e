// Which records a member gets.

import Basics
package import Coordination

/// A record batch of the log.
package struct ShareLogBatch: Hashable, Sendable {
    package var first: Int64
    package var last: Int64
    /// No member gets its records: it is a marker, or belongs to an aborted transaction.
    package var isVoid: Bool

    package init(first: Int64, last: Int64, isVoid: Bool = false) {
        self.first = first
        self.last = last
        self.isVoid = isVoid
    }
}

/// How much a member wants.
package struct ShareAcquireLimits: Hashable, Sendable {
    package var recordsMax: Int
    /// A range with at least this many records ends at the next end of a record batch.
    package var batchSize: Int
    /// The member gets not more than `recordsMax`. Else it gets all of the last record batch (KIP-1206).
    package var isExact: Bool

    package init(recordsMax: Int, batchSize: Int = .max, isExact: Bool = false) {
        self.recordsMax = recordsMax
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
    /// Returns the first records from `offset` on that a member may get; the upper bound is nil if nothing in the window ends them. The member
    /// gets none that `avoided` had last.
    package func deliverable(from offset: Int64, avoiding avoided: Int32? = nil) -> (first: Int64, last: Int64?)? {
        guard hasStoredStart else { return nil }
        var found = runs.first(.deliverable, from: offset)
        while let run = found, !run.condition.isDeliverable(avoiding: avoided) {
            found = runs.first(.deliverable, from: run.last + 1)
        }
        let first = max(offset, found?.first ?? endOffset)
        guard first < expiriesEnd else { return nil }
        guard var last = found?.last else { return room > 0 ? (first, nil) : nil }
        for _ in 0..<SharePartition.joinedRunsMax {
            guard let next = runs.run(from: last + 1), next.condition.isDeliverable(avoiding: avoided) else { break }
            last = next.last
        }
        return (first, last + 1 < endOffset || room == 0 ? last : nil)
    }

    /// One read of the log is for at most so many runs.
    private static let joinedRunsMax = 32

    /// Gives `holder` records of `batches`, which the log has from `offset` on, in order. Offsets between them have no records.
    package mutating func acquire(
        _ batches: [ShareLogBatch], from offset: Int64, for holder: Int32, _ selection: inout ShareSelection, _ moment: Moment
    ) {
        let known = max(0, selection.acquired.count - 1)
        var next = offset
        var (room, limit) = space
        for batch in batches where batch.last >= next {
            guard !selection.isComplete, max(next, batch.first) < expiriesEnd else { break }
            if batch.first > next {
                if room > 0 { extend(through: batch.first - 1) }
                archiveMissing(next...batch.first - 1)
            }
            guard room > 0 || batch.first < endOffset else { break }
            var last = min(room > 0 ? batch.last : min(batch.last, endOffset - 1), expiriesEnd - 1)
            if !batch.isVoid {
                let newCount = min(limit, Int(max(0, last - max(batch.first, endOffset) + 1)))
                last = min(last, max(batch.first, endOffset) + Int64(newCount) - 1)
                room -= newCount
                limit -= newCount
            }
            extend(through: last)
            let range = max(next, batch.first)...last
            if batch.isVoid { archiveMissing(range) } else { selection.select(range, of: runs) }
            next = last + 1
        }
        // The last range of an earlier call may have become longer.
        acquire(Array(selection.acquired.dropFirst(known)), for: holder, moment)
    }

    /// `companionCount` is the number of records that are delivered together; nil if it is that of each range.
    mutating func acquire(
        _ ranges: [ShareAcquiredRange], for holder: Int32, companionCount: Int? = nil, _ moment: Moment
    ) {
        let (settings, lockEnd) = (settings, moment.now + settings.lockDuration)
        runs.change(ranges, { $0.first...$0.last }) { condition, range in
            assert(
                condition.state == .available || (condition.state == .acquired && condition.holder == holder),
                "a member gets no record that is done, or that another one has")
            let (excusedCount, expiry) = (condition.excusedCount, condition.expiry)
            condition = ShareCondition()
            condition.state = .acquired
            (condition.excusedCount, condition.expiry) = (excusedCount, expiry)
            condition.deliveryCount = range.deliveryCount
            condition.holder = holder
            condition.lockEnd = lockEnd
            if settings.isSuspect(after: condition.failureCount) {
                condition.companionCount = Int32(clamping: companionCount ?? range.count)
            }
        }
    }

    /// Adds `batches` behind the end of the window, up to the first one with records for members. Returns whether there was one
    /// without such records.
    package mutating func passVoids(_ batches: [ShareLogBatch]) -> Bool {
        let (start, voids) = (endOffset, batches.prefix(while: \.isVoid))
        guard let last = voids.last?.last, last >= start else { return false }
        extend(through: last)
        archiveMissing(start...last)
        return true
    }

    /// The log has no records for members in `range`.
    mutating func archiveMissing(_ range: ClosedRange<Int64>) {
        var hasChanged = false
        runs.change([range], { $0 }) { condition, _ in
            guard condition.state == .available else { return }
            condition.archive()
            hasChanged = true
        }
        // Nobody acknowledges them, and they may be all that fills the window.
        if hasChanged { needsWrite = true }
    }
}

extension ShareSettings {
    /// Whether records that have failed so often come only with others that have, too.
    func isSuspect(after failureCount: Int16) -> Bool { failureCount >= max(2, (deliveryCountLimit + 1) / 2) }

    /// Returns how many records are tried together, after so many failures, of which the last was one of `count` records; nil if others
    /// can come with them.
    ///
    /// Records that have failed often come in smaller and smaller parts, and the last try is for one record alone: so a record that ends the
    /// process of its member costs the others few deliveries.
    func partCount(of count: Int, after failureCount: Int16) -> Int? {
        guard isSuspect(after: failureCount) else { return nil }
        let isLastTry = deliveryCountLimit > 2 && failureCount >= deliveryCountLimit - 1
        return isLastTry ? 1 : max(1, count / 2)
    }
}

/// The records of a partition that one fetch takes.
package struct ShareSelection: Sendable {
    private let limits: ShareAcquireLimits
    private let settings: ShareSettings
    /// The member gets no records that this holder had last.
    private let avoided: Int32?
    package private(set) var acquired: [ShareAcquiredRange] = []
    package private(set) var count = 0
    /// Whether the member gets no more.
    package private(set) var isComplete: Bool

    package init(_ limits: ShareAcquireLimits, _ settings: ShareSettings, avoiding avoided: Int32? = nil) {
        (self.limits, self.settings, self.avoided) = (limits, settings, avoided)
        isComplete = limits.recordsMax <= 0
    }

    /// Takes what is deliverable of `range`, the records of one batch.
    mutating func select(_ range: ClosedRange<Int64>, of runs: ShareRuns) {
        var (next, isNewBatch) = (range.lowerBound, true)
        while !isComplete, next <= range.upperBound, let run = runs.first(.deliverable, from: next), run.first <= range.upperBound {
            next = run.last + 1
            guard run.condition.isDeliverable(avoiding: avoided) else { continue }
            let first = max(run.first, range.lowerBound)
            var last = min(run.last, range.upperBound)
            if let part = settings.partCount(of: run.companionCount, after: run.condition.failureCount) {
                isComplete = true
                guard acquired.isEmpty else { return }
                last = min(last, first + Int64(part) - 1)
            }
            if limits.isExact { last = min(last, first + Int64(limits.recordsMax - count) - 1) }
            add(first, last, deliveryCount: min(run.condition.deliveryCount, .max - 1) + 1, mayPart: isNewBatch)
            isNewBatch = false
            if limits.isExact, count >= limits.recordsMax { isComplete = true }
        }
        if count >= limits.recordsMax { isComplete = true }
    }

    private mutating func add(_ first: Int64, _ last: Int64, deliveryCount: Int16, mayPart: Bool) {
        count += Int(last - first + 1)
        if let previous = acquired.last, previous.last + 1 == first, previous.deliveryCount == deliveryCount,
            !mayPart || limits.isExact || previous.count < limits.batchSize
        {
            acquired[acquired.count - 1].last = last
        } else {
            acquired.append(ShareAcquiredRange(first: first, last: last, deliveryCount: deliveryCount))
        }
    }
}
