// What is written of a window, and what becomes of the records when it is stored or not. One write is in flight at a time; changes that come
// meanwhile share the next one.

import Basics
package import Coordination

/// A change of the stored state.
package struct ShareWrite: Hashable, Sendable {
    package var startOffset: Int64
    /// Records from `startOffset` on that are done.
    package var completeCount: Int32
    /// The changed records from `startOffset` on.
    package var batches: [ShareStateBatch]

    package init(startOffset: Int64, completeCount: Int32, batches: [ShareStateBatch]) {
        (self.startOffset, self.completeCount, self.batches) = (startOffset, completeCount, batches)
    }
}

extension SharePartition {
    /// Returns the next write, if there is a reason for one and none is in flight. `finishWrite` must follow.
    package mutating func beginWrite(_ moment: Moment) -> ShareWrite? {
        guard needsWrite, !isWriting else { return nil }
        (needsWrite, writeSettings) = (false, settings)
        var write = ShareWrite(startOffset: startOffset, completeCount: 0, batches: [])
        var completeCount = counts.complete
        let settings = settings
        while let run = runs.run(from: write.startOffset), settings.outcome(of: run.condition).state.isFinal {
            write.startOffset = run.last + 1
            completeCount -= run.count
        }
        runs.changeAll(.changed) { run in
            let outcome = settings.outcome(of: run.condition)
            if outcome.state.isFinal, !run.condition.state.isFinal { completeCount += run.count }
            if run.first >= write.startOffset { write.add(run, outcome, moment) }
            run.condition.storage = .inWrite
        }
        precondition((startOffset...endOffset).contains(write.startOffset), "a write moves the start within the window")
        write.completeCount = Int32(clamping: completeCount)
        return write
    }

    /// Makes the driver write, even if nothing has changed: a stored write proves that no other leader has read the state.
    package mutating func requestWrite() { needsWrite = true }

    /// Ends the write in flight. If it failed, records that were acknowledged stay with their members, and other changes come
    /// with the next write. Returns what members that wait can get.
    package mutating func finishWrite(isStored: Bool, _ moment: Moment) -> Returned {
        var (returned, hasMore) = (Returned(), needsWrite || (!isStored && !hasStoredStart))
        let wasFull = room == 0
        let settings = writeSettings ?? settings
        writeSettings = nil
        runs.changeAll(.inWrite) { run in
            if isStored {
                run.condition = settings.outcome(of: run.condition)
                run.condition.storage = .stored
                if run.condition.state == .archived, let cause = run.condition.cause {
                    returned.givenUp.append(
                        GivenUp(range: run.first...run.last, cause: cause, deliveryCount: run.condition.deliveryCount))
                }
                if run.condition.state.isFinal { run.condition.finish() }
                returned.isDeliverable = returned.isDeliverable || run.condition.isDeliverable
            } else if run.condition.state == .acquired {
                if run.condition.acknowledgeType == .accept { run.condition.wasAccepted = true }
                run.condition.acknowledgeType = nil
                run.condition.notBefore = .none
                run.condition.storage = .stored
            } else {
                run.condition.storage = .changed
                hasMore = true
            }
        }
        needsWrite = hasMore
        if isStored, !hasStoredStart { (hasStoredStart, returned.isDeliverable) = (true, true) }
        // A record that is done makes room in the window, and the next record with its key can be delivered.
        if isStored, settings.needsTraits || (wasFull && room > 0) { returned.isDeliverable = true }
        if isStored { removeFinished() }
        // Locks and delays may have ended while the write was in flight.
        let due = expire(moment)
        (returned.lostCount, returned.isDeliverable) = (due.lostCount, returned.isDeliverable || due.isDeliverable)
        return returned
    }

    // MARK: Dead letters

    /// The next records that need dead letters, at most `max`; nil if there are none.
    package func nextDeadLetters(max count: Int) -> (range: ClosedRange<Int64>, deliveryCount: Int16, cause: DeadLetterCause)? {
        // The state is stored first, so that a new leader writes the letter if this one cannot.
        guard let run = runs.first(.needsLetter) else { return nil }
        let last = run.first + min(Int64(count), Int64(run.count)) - 1
        return (run.first...last, run.condition.deliveryCount, run.condition.cause ?? .rejected)
    }

    /// The dead letters of `range` are written, or the group has no topic for them any more. Returns what members that wait can get.
    package mutating func finishDeadLetters(_ range: ClosedRange<Int64>, _ moment: Moment) -> Returned {
        let wasFull = room == 0
        runs.change([range], { $0 }) { condition, _ in
            guard condition.state == .archiving else { return }
            condition.archive()
        }
        needsWrite = true
        return Returned(isDeliverable: settings.needsTraits || (wasFull && room > 0))
    }
}

extension ShareWrite {
    fileprivate mutating func add(_ run: ShareRun, _ outcome: ShareCondition, _ moment: Moment) {
        var notBefore: Timestamp?
        if outcome.isDelayed, outcome.notBefore > moment.now {
            notBefore = Timestamp(milliseconds: moment.wallClock.milliseconds + (outcome.notBefore - moment.now).wholeMilliseconds)
        }
        var batch = ShareStateBatch(
            first: run.first, last: run.last, state: outcome.state, deliveryCount: outcome.deliveryCount, notBefore: notBefore)
        // Acquired is never stored: a later leader finds the record as it was before.
        if outcome.state == .acquired { (batch.state, batch.deliveryCount) = (.available, outcome.deliveryCount - 1) }
        if outcome.state == .archiving, outcome.cause == .expired || outcome.cause == .overflow { batch.cause = outcome.cause }
        if let last = batches.last, last.last + 1 == batch.first, last.isLike(batch) {
            batches[batches.count - 1].last = batch.last
        } else {
            batches.append(batch)
        }
    }
}
