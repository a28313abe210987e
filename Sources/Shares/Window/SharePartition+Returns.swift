// What becomes of records that their members have not finished: they come back after their locks and delays, or are given up.

package import Basics
package import Coordination

extension SharePartition {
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
    func delay(_ condition: inout ShareCondition, seed: Int64, _ moment: Moment) {
        let delay = retry.delay(afterDelivery: condition.deliveryCount, seed: seed)
        condition.notBefore = delay > .zero ? moment.now + delay : .none
    }
}
