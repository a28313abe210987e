// The window of a partition in a share group: the state of each record from the first unfinished one to the last one that was delivered.
//
// A plain value. Its driver reads the log, stores the state, and calls at the deadlines that the value names. What a member says of a record
// takes effect when it is stored; the end of a lock takes effect at once. Records are in the states of `ShareRecordState`:
//
//     available → acquired    by `acquire`
//     acquired → available    released, or lock ended, or member gone
//     acquired → acknowledged accepted
//     acquired → archived     rejected or delivered too often; with dead letters by way of `archiving`
//
// In this folder: `ShareRun` has the runs of equal records, and the extensions have what members, time, storage and order do.

package import Basics
package import Coordination

package struct SharePartition: Sendable {
    package var settings: ShareSettings
    /// The version of the stored state, which rises when the start offset is set from outside.
    package let stateEpoch: Int32
    /// All records below it are done, and this is stored. `startOffset <= endOffset`, and `runs` has exactly the records between them.
    package private(set) var startOffset: Int64 {
        didSet {
            precondition(oldValue <= startOffset && startOffset <= endOffset, "the start of a window only rises, up to its end")
        }
    }
    /// The next offset that no member has had yet.
    package private(set) var endOffset: Int64
    /// The log has no records below this offset.
    var logStartOffset: Int64 = 0
    var runs = ShareRuns()
    /// Whether the driver must begin another write.
    package internal(set) var needsWrite = false
    /// Whether the start offset is stored. Before that, members get no records: a later leader could begin at a higher offset,
    /// and skip records that are not done.
    package internal(set) var hasStoredStart = false
    package var isWriting: Bool { writeSettings != nil }
    /// The settings by which the write in flight was made. What it has stored follows from them, whatever they are now.
    var writeSettings: ShareSettings?
    /// Keys and priorities of the records, if the group orders by them.
    var traits = ShareTraits()

    /// The window at the start of a group: nothing was delivered yet.
    package init(startOffset: Int64, stateEpoch: Int32, _ settings: ShareSettings) {
        self.settings = settings
        self.stateEpoch = stateEpoch
        self.startOffset = startOffset
        endOffset = startOffset
        traits.end = startOffset
        needsWrite = true
    }

    /// The window that an earlier leader has stored. Records that were acquired then are available.
    package init(_ stored: ShareState, startOffset: Int64, _ settings: ShareSettings, _ moment: Moment) {
        self.init(startOffset: startOffset, stateEpoch: stored.stateEpoch, settings)
        (needsWrite, hasStoredStart) = (false, true)
        for batch in stored.batches where batch.last >= endOffset {
            let first = max(batch.first, endOffset)
            if first > endOffset { extend(through: first - 1) }
            var condition = ShareCondition()
            // Acquired is never stored, so that a record in this state comes from elsewhere.
            condition.state = batch.state == .acquired ? .available : batch.state
            condition.deliveryCount = batch.deliveryCount
            if batch.state.isFinal { condition.finish() }
            if batch.state == .available, settings.isSuspect(after: batch.deliveryCount) {
                condition.companionCount = Int32(clamping: batch.last - batch.first + 1)
            }
            if batch.state == .archiving, batch.deliveryCount >= settings.deliveryCountLimit {
                condition.cause = .tooManyDeliveries
            }
            if let notBefore = batch.notBefore, notBefore > moment.wallClock {
                condition.notBefore = moment.now + .milliseconds(notBefore.milliseconds - moment.wallClock.milliseconds)
            }
            extend(through: batch.last, condition)
        }
        removeFinished()
    }

    /// Adds the records up to `last` to the window.
    mutating func extend(through last: Int64, _ condition: ShareCondition = ShareCondition()) {
        guard last >= endOffset else { return }
        precondition(runs.all.last?.last ?? startOffset - 1 == endOffset - 1, "the runs of a window reach its end")
        runs.append(ShareRun(first: endOffset, last: last, condition: condition))
        endOffset = last + 1
    }

    /// Moves the start behind the records that are done and stored.
    mutating func removeFinished() {
        guard let start = runs.removeFirst(while: { $0.state.isFinal && $0.storage == .stored }) else { return }
        startOffset = start
        traits.remove(below: start)
    }

    /// Whether the window belongs to this state. Else the group was deleted and made anew, or its start was set from outside.
    package func continues(_ stored: ShareState) -> Bool {
        stored.stateEpoch == stateEpoch && (stored.startOffset != nil || !hasStoredStart)
    }

    // MARK: Limits

    /// How many records that nobody has had may be delivered. `limit` is the number that the window never exceeds, not even to
    /// deliver a whole record batch.
    func space(at now: Instant) -> (room: Int, limit: Int) {
        var (unfinished, delayed) = (0, 0)
        for run in runs.all where !run.condition.state.isFinal {
            unfinished += run.count
            if run.condition.isDelayed(at: now) { delayed += run.count }
        }
        // Delayed records leave their places to others.
        let occupied = settings.retry.freesWindow ? unfinished - min(delayed, settings.delayedMax) : unfinished
        let limit = max(0, settings.unfinishedMax - unfinished)
        return (min(limit, max(0, settings.windowMax - occupied)), limit)
    }

    package func room(at now: Instant) -> Int { space(at: now).room }

    /// The time until the next delayed record, if all unfinished ones are delayed and leave no room for others; else nil.
    package func delayWithoutRoom(at now: Instant) -> Duration? {
        var next: Instant?
        for run in runs.all where !run.condition.state.isFinal {
            guard run.condition.isDelayed(at: now) else { return nil }
            next = min(next ?? run.condition.notBefore, run.condition.notBefore)
        }
        guard let next, room(at: now) == 0 else { return nil }
        return next - now
    }

    // MARK: Retention

    /// Handles a new log start offset. Records below it that are not done are archived.
    package mutating func updateLogStart(_ offset: Int64) {
        guard offset > logStartOffset else { return }
        logStartOffset = offset
        guard offset > startOffset else { return }
        needsWrite = true
        let last = min(offset, endOffset) - 1
        if startOffset <= last {
            runs.change([startOffset...last], { $0 }) { condition, _ in
                // A record stays until its dead letter is written, which names it even if the log does not have it.
                if !condition.state.isFinal, condition.state != .archiving { condition.archive() }
            }
        }
        var gone = ShareCondition()
        gone.archive()
        extend(through: offset - 1, gone)
        traits.end = max(traits.end, offset)
    }

    // MARK: Explanation

    /// What the records of the window wait for.
    package struct Counts: Hashable, Sendable {
        /// With members.
        package var acquired = 0
        /// Delivered before, or skipped, and free for any member.
        package var available = 0
        /// Waiting for their next delivery.
        package var delayed = 0
        /// Waiting for their dead letters.
        package var archiving = 0
        /// Done, behind a record that is not.
        package var complete = 0

        package init() {}

        package static func += (left: inout Counts, right: Counts) {
            left.acquired += right.acquired
            left.available += right.available
            left.delayed += right.delayed
            left.archiving += right.archiving
            left.complete += right.complete
        }
    }

    package func counts(at now: Instant) -> Counts {
        var counts = Counts()
        for run in runs.all {
            switch run.condition.state {
            case .available:
                if run.condition.isDelayed(at: now) { counts.delayed += run.count } else { counts.available += run.count }
            case .acquired: counts.acquired += run.count
            case .archiving: counts.archiving += run.count
            case .acknowledged, .archived: counts.complete += run.count
            }
        }
        return counts
    }

    /// The first record that is not done, and what it waits for.
    package struct Oldest: Hashable, Sendable {
        package var offset: Int64
        package var state: ShareRecordState
        package var deliveryCount: Int16
        /// Who has it; nil unless it is acquired.
        package var holder: Int32?
        /// Time until its lock or its delay ends.
        package var remaining: Duration
    }

    package func oldest(at now: Instant) -> Oldest? {
        guard let run = runs.all.first(where: { !$0.condition.state.isFinal }) else { return nil }
        let end = run.condition.state == .acquired ? run.condition.lockEnd : run.condition.notBefore
        return Oldest(
            offset: run.first, state: run.condition.state, deliveryCount: run.condition.deliveryCount,
            holder: run.condition.state == .acquired ? run.condition.holder : nil, remaining: end > now ? end - now : .zero)
    }

    /// Records that the holders have.
    package func heldCount(by holders: [Int32]) -> Int {
        runs.all.reduce(0) { $1.condition.isHeld && holders.contains($1.condition.holder) ? $0 + $1.count : $0 }
    }

    /// The state of the record at `offset`, as members see it; nil outside of the window.
    package func state(of offset: Int64) -> (state: ShareRecordState, deliveryCount: Int16)? {
        let index = runs.index(of: offset)
        guard index < runs.all.count, runs.all[index].first <= offset else { return nil }
        return (runs.all[index].condition.state, runs.all[index].condition.deliveryCount)
    }
}
