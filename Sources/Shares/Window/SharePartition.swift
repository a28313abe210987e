// The window of a partition in a share group: the state of each record from the first unfinished one to the last one that was delivered.
//
// A plain value. Its driver reads the log, stores the state, and calls at the deadlines that the value names. What a member says of a record
// takes effect when it is stored; the end of a lock takes effect at once. Records are in the states of `ShareRecordState`:
//
//     available → acquired    by `acquire`
//     acquired → available    released, or lock ended, or member gone
//     acquired → acknowledged accepted
//     acquired → archived     rejected or delivered too often; with dead letters by way of `archiving`
//     available → archived    expired, or the oldest of a full queue; also by way of `archiving`
//
// In this folder: `ShareRuns` has the runs of equal records, and the extensions have what members, time, storage, order and limits do.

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
    /// No member has had a record from here on.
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
    /// The unfinished records below this offset have their expiries. Members get no others.
    package internal(set) var expiriesEnd = Int64.max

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
            if batch.state == .archiving {
                condition.cause =
                    batch.cause ?? (batch.deliveryCount >= settings.deliveryCountLimit ? .tooManyDeliveries : .rejected)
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
        precondition(runs.last ?? startOffset - 1 == endOffset - 1, "the runs of a window reach its end")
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
    var space: (room: Int, limit: Int) {
        let unfinished = counts.unfinished
        // Delayed records leave their places to others.
        let occupied = settings.retry.freesWindow ? unfinished - min(counts.delayed, settings.delayedMax) : unfinished
        let limit = max(0, settings.unfinishedMax - unfinished)
        return (min(limit, max(0, settings.windowMax - occupied)), limit)
    }

    package var room: Int { space.room }

    /// The time until the next delayed record, if all unfinished ones are delayed and leave no room for others; else nil.
    package func delayWithoutRoom(at now: Instant) -> Duration? {
        guard counts.delayed == counts.unfinished, room == 0, let next = nextDeadline else { return nil }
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

    package var counts: ShareCounts { runs.counts }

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
        guard let run = runs.first(.unfinished) else { return nil }
        let end = run.condition.state == .acquired ? run.condition.lockEnd : run.condition.notBefore
        return Oldest(
            offset: run.first, state: run.condition.state, deliveryCount: run.condition.deliveryCount,
            holder: run.condition.state == .acquired ? run.condition.holder : nil, remaining: end > now ? end - now : .zero)
    }

    /// Records that the holders have.
    package func heldCount(by holders: [Int32]) -> Int {
        runs.all(.acquired).reduce(0) { $1.condition.isHeld && holders.contains($1.condition.holder) ? $0 + $1.count : $0 }
    }

    /// The state of the record at `offset`, as members see it; nil outside of the window.
    package func state(of offset: Int64) -> (state: ShareRecordState, deliveryCount: Int16)? {
        guard let run = runs.run(from: offset), run.first <= offset else { return nil }
        return (run.condition.state, run.condition.deliveryCount)
    }
}
