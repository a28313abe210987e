// Handles unacknowledged records: lock timeouts, retry backoff, expiry and dead-lettering.
//
// The driver, `SharePartitionLeader`, calls these methods and stores the changes when `needsWrite` is set. `runs` holds
// the in-flight records as ranges of equal state. A held record is acquired and has no pending acknowledgement. An
// archiving record waits for its dead letter to be written; an archived one is complete. `capacity` is the space left
// under the in-flight limit.

package import Basics
package import CoordinatorKit

extension SharePartition {
    package struct DiscardedRange: Hashable, Sendable {
        package var range: ClosedRange<Int64>
        package var cause: DeadLetterCause
        package var deliveryCount: Int16
    }

    /// The consequences of a state change, for the driver.
    package struct Effects: Hashable, Sendable {
        /// The number of records whose acquisition was revoked.
        package var revokedCount = 0
        /// Whether records may have become deliverable, so waiting fetches should be retried.
        package var isDeliverable = false
        /// Records that are now stored as discarded, without a dead letter.
        package var discarded: [DiscardedRange] = []

        package init(isDeliverable: Bool = false) { self.isDeliverable = isDeliverable }
    }

    /// Processes lock timeouts, elapsed retry delays and expired records.
    package mutating func expire(_ moment: Moment) -> Effects {
        var effects = Effects()
        guard runs.deadline <= moment.now else { return effects }
        let settings = settings
        let wasFull = capacity == 0
        var hasChanged = false
        runs.changeAll(dueAt: moment.now) { run in
            if run.status.isHeld { settings.requeue(&run, moment: moment, effects: &effects) }
            if run.status.state == .available, run.status.expiry <= moment.now {
                settings.discard(&run.status, cause: .expired)
            }
            if run.status.isDelayed, run.status.notBefore <= moment.now { run.status.notBefore = .none }
            effects.isDeliverable = effects.isDeliverable || run.status.isDeliverable
            hasChanged = hasChanged || run.status.storage == .changed
        }
        needsWrite = needsWrite || hasChanged
        if wasFull, capacity > 0 { effects.isDeliverable = true }
        return effects
    }

    /// Releases all records of `holder`, a member on one connection.
    package mutating func release(_ holder: Int32, moment: Moment) -> Effects {
        var effects = Effects()
        let settings = settings
        runs.changeAll(.acquiredByMember) { run in
            guard run.status.holder == holder else { return }
            // End the lock of a record with a pending acknowledgement, in case that write fails.
            if run.status.isHeld {
                settings.requeue(&run, moment: moment, effects: &effects)
            } else {
                run.status.lockDeadline = moment.now
            }
        }
        needsWrite = needsWrite || effects.revokedCount > 0
        return effects
    }

    /// When `expire` must be called next, if at all.
    package var nextDeadline: Instant? { runs.deadline == .distantFuture ? nil : runs.deadline }

    // MARK: Dead letters

    /// Returns the next range of at most `max` records to dead-letter, if any.
    package func nextDeadLetters(max count: Int) -> (
        range: ClosedRange<Int64>, deliveryCount: Int16, cause: DeadLetterCause
    )? {
        // The archiving state is stored first, so that a new leader writes the dead letter if this one cannot.
        guard let run = runs.first(.needsDeadLetter) else { return nil }
        let last = run.first + min(Int64(count), Int64(run.count)) - 1
        return (run.first...last, run.status.deliveryCount, run.status.cause ?? .rejected)
    }

    /// Archives `range` after its dead letters are written, or the group's dead-letter topic is unset. With key
    /// ordering (see `ordersByKeyOrPriority`), this may unblock the next record with the same key.
    package mutating func finishDeadLetters(_ range: ClosedRange<Int64>, moment: Moment) -> Effects {
        let wasFull = capacity == 0
        runs.change([range], range: { $0 }) { status, _ in
            guard status.state == .archiving else { return }
            status.archive()
        }
        needsWrite = true
        return Effects(isDeliverable: settings.ordersByKeyOrPriority || (wasFull && capacity > 0))
    }
}

extension ShareSettings {
    /// Revokes acquired records, as if their holder had released them. Records at the delivery limit are discarded or
    /// dead-lettered instead of becoming available.
    fileprivate func requeue(_ run: inout ShareRun, moment: Moment, effects: inout SharePartition.Effects) {
        run.status.acknowledgeType = .release
        delay(&run.status, seed: run.first, moment: moment)
        run.status = outcome(of: run.status)
        run.status.storage = .changed
        effects.revokedCount += run.count
        effects.isDeliverable = effects.isDeliverable || run.status.isDeliverable
    }

    /// Marks a record as archived or archiving in memory. Its dead letter is written only after that state is stored.
    func discard(_ status: inout InFlightState, cause: DeadLetterCause) {
        status.archive()
        status.cause = cause
        if hasDeadLetters { status.state = .archiving }
    }

    /// Sets when the record may be delivered again.
    func delay(_ status: inout InFlightState, seed: Int64, moment: Moment) {
        let delay = retry.delay(afterDelivery: status.deliveryCount, seed: seed)
        status.notBefore = delay > .zero ? moment.now + delay : .none
    }
}
