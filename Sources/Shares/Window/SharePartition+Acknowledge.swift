// What members say of their records, and what becomes of a record whose member says nothing.

package import Basics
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

extension SharePartition {
    /// Records what a member says of records that one of its `holders` has: all of it, or nothing. `acknowledgements` are in
    /// order. Returns whether the member must wait until it is stored.
    package mutating func acknowledge(
        _ acknowledgements: [ShareAcknowledgement], by holders: [Int32], _ moment: Moment
    ) throws(ShareAcknowledgeError) -> Bool {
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
        let mustWait = known.contains { $0.type != .renew }
        needsWrite = needsWrite || mustWait
        return mustWait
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

    // MARK: Time

    package struct GivenUp: Hashable, Sendable {
        package var range: ClosedRange<Int64>
        package var cause: DeadLetterCause
        package var deliveryCount: Int16
    }

    /// What a call changed for members that wait.
    package struct Returned: Hashable, Sendable {
        /// Records whose members have lost them.
        package var lostCount = 0
        /// Whether records have become available.
        package var isDeliverable = false
        /// Records that are stored as given up, and have no dead letters.
        package var givenUp: [GivenUp] = []

        package init(isDeliverable: Bool = false) { self.isDeliverable = isDeliverable }
    }

    /// Takes the records back whose locks have ended, ends the delays that are over, and gives up the records that have expired.
    package mutating func expire(_ moment: Moment) -> Returned {
        var returned = Returned()
        guard runs.deadline <= moment.now else { return returned }
        let (settings, wasFull) = (settings, room == 0)
        var hasChanged = false
        runs.changeAll(dueAt: moment.now) { run in
            if run.condition.isHeld { settings.takeBack(&run, moment, &returned) }
            if run.condition.state == .available, run.condition.expiry <= moment.now { settings.giveUp(&run.condition, .expired) }
            if run.condition.isDelayed, run.condition.notBefore <= moment.now { run.condition.notBefore = .none }
            returned.isDeliverable = returned.isDeliverable || run.condition.isDeliverable
            hasChanged = hasChanged || run.condition.storage == .changed
        }
        needsWrite = needsWrite || hasChanged
        if wasFull, room > 0 { returned.isDeliverable = true }
        return returned
    }

    /// Takes back all that `holder` has. A holder is a member on one connection.
    package mutating func release(_ holder: Int32, _ moment: Moment) -> Returned {
        var returned = Returned()
        let settings = settings
        runs.changeAll(.acquired) { run in
            guard run.condition.holder == holder else { return }
            // If an acknowledgement cannot be stored, the record has no holder to go back to.
            if run.condition.isHeld { settings.takeBack(&run, moment, &returned) } else { run.condition.lockEnd = moment.now }
        }
        needsWrite = needsWrite || returned.lostCount > 0
        return returned
    }

    /// When `expire` has something to do; nil if nothing waits for a time.
    package var nextDeadline: Instant? { runs.deadline == .distantFuture ? nil : runs.deadline }
}

extension ShareSettings {
    /// Takes records from their holder, as if it had released them.
    fileprivate func takeBack(_ run: inout ShareRun, _ moment: Moment, _ returned: inout SharePartition.Returned) {
        run.condition.acknowledgeType = .release
        delay(&run.condition, seed: run.first, moment)
        run.condition = outcome(of: run.condition)
        run.condition.storage = .changed
        returned.lostCount += run.count
        returned.isDeliverable = returned.isDeliverable || run.condition.isDeliverable
    }

    /// Gives up a record that no member has.
    func giveUp(_ condition: inout ShareCondition, _ cause: DeadLetterCause) {
        condition.archive()
        condition.cause = cause
        if hasDeadLetters { condition.state = .archiving }
    }

    /// Sets when the record may be delivered again.
    fileprivate func delay(_ condition: inout ShareCondition, seed: Int64, _ moment: Moment) {
        let delay = retry.delay(afterDelivery: condition.deliveryCount, seed: seed)
        condition.notBefore = delay > .zero ? moment.now + delay : .none
    }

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
