// What members say of their records, how it is written, and what becomes of the records when it is stored or not. One write is in flight at a
// time; changes that come meanwhile share the next one.

import Basics
package import Coordination

/// The acknowledgement of a range of records.
package struct ShareAcknowledgement: Hashable, Sendable {
    package var first: Int64
    package var last: Int64
    package var type: AcknowledgeType

    package init(first: Int64, last: Int64, _ type: AcknowledgeType) {
        self.first = first
        self.last = last
        self.type = type
    }
}

package enum ShareAcknowledgeError: Error, Hashable, Sendable {
    /// No record was delivered at an offset.
    case notDelivered(Int64)
    /// The member does not have the record, or has said something of it already.
    case notHeld(Int64)
    case renewalIsOff
}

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

/// The write that acknowledgements need. Their member waits until it is stored.
package enum NeededWrite: Hashable, Sendable {
    /// They renew locks, or name records that are done.
    case none
    /// The driver must send it, and call `finishWrite`.
    case begun(ShareWrite)
    /// The next one of `beginWrite`.
    case later
}

extension SharePartition {
    /// Records what a member says of records that one of its `holders` has: all of it, or nothing. `acknowledgements` are in
    /// order. With `mayWrite` their write begins, unless another one is in flight.
    package mutating func acknowledge(
        _ acknowledgements: [ShareAcknowledgement], by holders: [Int32], mayWrite: Bool, _ moment: Moment
    ) throws(ShareAcknowledgeError) -> NeededWrite {
        var known: [ShareAcknowledgement] = []
        known.reserveCapacity(acknowledgements.count)
        // Nobody needs to know what became of records that are done, or that retention has deleted.
        var next = max(startOffset, logStartOffset)
        for var acknowledgement in acknowledgements where acknowledgement.last >= next || !known.isEmpty {
            if known.isEmpty { acknowledgement.first = max(acknowledgement.first, next) }
            guard acknowledgement.first >= next else { throw .notHeld(acknowledgement.first) }
            guard acknowledgement.last < endOffset else { throw .notDelivered(acknowledgement.last) }
            try check(acknowledgement, holders)
            known.append(acknowledgement)
            next = acknowledgement.last + 1
        }
        let settings = settings
        runs.change(known, { $0.first...$0.last }) { condition, item in
            if item.type == .renew {
                condition.lockEnd = moment.now + settings.lockDuration
            } else {
                condition.acknowledgeType = item.type
                condition.storage = .changed
                if item.type == .release { settings.delay(&condition, seed: item.first, moment) }
            }
        }
        guard known.contains(where: { $0.type != .renew }) else { return .none }
        needsWrite = true
        guard mayWrite, let write = beginWrite(moment) else { return .later }
        return .begun(write)
    }

    private func check(_ acknowledgement: ShareAcknowledgement, _ holders: [Int32]) throws(ShareAcknowledgeError) {
        if acknowledgement.type == .renew, !settings.allowsRenewal { throw .renewalIsOff }
        var next = acknowledgement.first
        while next <= acknowledgement.last, let run = runs.run(from: next) {
            guard run.condition.isHeld, holders.contains(run.condition.holder) else {
                throw .notHeld(max(run.first, acknowledgement.first))
            }
            next = run.last + 1
        }
    }

    // MARK: Writes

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
}

extension ShareSettings {
    /// Returns the condition of a record when the acknowledgement of it is stored.
    func outcome(of condition: ShareCondition) -> ShareCondition {
        guard condition.state == .acquired, let type = condition.acknowledgeType else { return condition }
        var outcome = ShareCondition()
        outcome.storage = condition.storage
        outcome.deliveryCount = condition.deliveryCount
        switch type {
        case .accept: outcome.state = .acknowledged
        case .gap: outcome.state = .archived
        case .reject: (outcome.state, outcome.cause) = (hasDeadLetters ? .archiving : .archived, .rejected)
        case .release, .renew:
            outcome.excusedCount = min(condition.excusedCount, .max - 1) + (condition.wasAccepted ? 1 : 0)
            if !condition.wasAccepted, condition.failureCount >= deliveryCountLimit {
                outcome.state = hasDeadLetters ? .archiving : .archived
                outcome.cause = .tooManyDeliveries
                return outcome
            }
            (outcome.notBefore, outcome.expiry, outcome.holder) = (condition.notBefore, condition.expiry, condition.holder)
            if isSuspect(after: outcome.failureCount) { outcome.companionCount = condition.companionCount }
        }
        return outcome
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
