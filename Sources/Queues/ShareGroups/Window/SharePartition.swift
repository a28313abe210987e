// The state machine of a share partition (KIP-932). It tracks a window of in-flight records, from the first incomplete
// record to the last one that was delivered or read ahead:
//
//     available → acquired       fetched by a member
//     acquired  → available      released, lock timed out, or member disconnected
//     acquired  → acknowledged   accepted
//     acquired  → archived       rejected, or delivery limit reached
//     available → archived       expired, or dropped from a full queue
//
// With a dead-letter topic, records pass through `archiving` before `archived`.
//
// This is a value without I/O or locks. Its driver, `SharePartitionLeader`, reads the log, stores the writes and runs
// the timers on one event loop. An acknowledgement takes effect when it is stored, and is rolled back in memory if the
// write fails, although a write that timed out may have been stored. A lock timeout takes effect immediately.
//
// A record is complete (final, finished) once it is acknowledged or archived. `runs` stores the window as ranges of
// equal state. A holder is the ID of one member on one connection.

package import Basics
package import CoordinatorKit

package struct SharePartition: Sendable {
    package var settings: ShareSettings
    /// Increases when the group's offsets are reset.
    package let stateEpoch: Int32
    /// All records below this offset are stored as complete. `runs` covers exactly `startOffset..<endOffset`.
    package private(set) var startOffset: Int64 {
        didSet {
            precondition(
                oldValue <= startOffset && startOffset <= endOffset,
                "the start offset must not decrease or exceed the end offset")
        }
    }
    /// No record from this offset on has been delivered.
    package private(set) var endOffset: Int64
    /// The log has no records below this offset.
    var logStartOffset: Int64 = 0
    var runs = ShareRuns()
    /// Whether the driver must begin another write.
    package internal(set) var needsWrite = false
    /// Whether the start offset has been stored. Delivery waits for this, because a later leader could otherwise choose
    /// a higher start offset and skip incomplete records.
    package internal(set) var hasStoredStart = false
    /// Read after every append. `!= nil` would copy the settings, and the caller would copy this whole value.
    package var isWriting: Bool { if case .some = writeSettings { true } else { false } }
    /// The settings when the in-flight write began. They determine what it stores, even if they have changed since.
    var writeSettings: ShareSettings?
    /// The offset at which the next write continues, if the last one could not include all changes.
    var writeResumeOffset: Int64?
    /// Whether every broker can store a packed state, so that `settings.maxUnfinished` does not limit the cursor.
    package var allowsPackedState = false
    /// Keys and priorities of the records, if the group orders by them.
    var traits = ShareTraits()
    /// The offset up to which record expiry times (TTLs) have been read from the log. Later records are not deliverable
    /// to share consumers yet.
    package internal(set) var expiryScanEnd = Int64.max

    /// Creates the state of a group that has not consumed the partition yet.
    package init(startOffset: Int64, stateEpoch: Int32, settings: ShareSettings) {
        self.settings = settings
        self.stateEpoch = stateEpoch
        self.startOffset = startOffset
        endOffset = startOffset
        traits.end = startOffset
        needsWrite = true
    }

    /// Restores a stored state. Records that were acquired are available again.
    package init(_ stored: ShareState, startOffset: Int64, settings: ShareSettings, moment: Moment) {
        self.init(startOffset: startOffset, stateEpoch: stored.stateEpoch, settings: settings)
        needsWrite = false
        hasStoredStart = true
        for batch in stored.allBatches where batch.last >= endOffset {
            let first = max(batch.first, endOffset)
            if first > endOffset { extend(through: first - 1) }
            var status = InFlightState()
            // Martlet never stores the acquired state, but tolerates it.
            status.state = batch.state == .acquired ? .available : batch.state
            status.deliveryCount = batch.deliveryCount
            if batch.state.isFinal { status.finish() }
            if batch.state == .available, settings.isPoisonSuspect(after: batch.deliveryCount) {
                status.deliveryGroupSize = Int32(clamping: batch.last - batch.first + 1)
            }
            if batch.state == .archiving {
                status.cause =
                    batch.cause ?? (batch.deliveryCount >= settings.deliveryCountLimit ? .tooManyDeliveries : .rejected)
            }
            if let notBefore = batch.notBefore, notBefore > moment.wallClock {
                status.notBefore = moment.now + .milliseconds(notBefore.milliseconds - moment.wallClock.milliseconds)
            }
            extend(through: batch.last, status: status)
        }
        removeFinished()
    }

    /// Adds the records up to `last` to the window.
    mutating func extend(through last: Int64, status: InFlightState = InFlightState()) {
        guard last >= endOffset else { return }
        precondition(runs.last ?? startOffset - 1 == endOffset - 1, "the last run must end at the window's end offset")
        runs.append(ShareRun(first: endOffset, last: last, status: status))
        endOffset = last + 1
    }

    /// Advances the start offset past the records that are stored as complete.
    mutating func removeFinished() {
        guard let start = runs.removeFirst(while: { $0.state.isFinal && $0.storage == .stored }) else { return }
        startOffset = start
        traits.remove(below: start)
    }

    // MARK: Limits

    /// How many new records may enter the window. `capacity` is the space left under the in-flight limit, which the
    /// last batch may exceed. `limit` is the space left in the stored state, which it may not.
    var headroom: (capacity: Int, limit: Int) {
        let unfinished = inFlightCount
        // Records in retry backoff may be exempt from the in-flight limit.
        let occupied =
            settings.retry.exemptsDelayedRecords ? unfinished - min(counts.delayed, settings.maxDelayed) : unfinished
        let limit = max(0, settings.maxUnfinished - (allowsPackedState ? unfinished : counts.unfinished))
        return (min(limit, max(0, settings.maxInFlight - occupied)), limit)
    }

    /// AMQP consumers have their own prefetch limits, and an open transaction must not use up the members' limit.
    private var inFlightCount: Int { counts.unfinished - counts.heldByCursor - counts.withheld }

    package var capacity: Int { headroom.capacity }

    /// The time until the next retry, if records in backoff fill the whole window.
    package func delayUntilCapacity(at now: Instant) -> Duration? {
        guard counts.delayed == inFlightCount, capacity == 0, let next = nextDeadline else {
            return nil
        }
        return next - now
    }

    // MARK: Retention

    /// Applies a new log start offset, archiving the incomplete records below it.
    package mutating func updateLogStart(_ offset: Int64) {
        guard offset > logStartOffset else { return }
        logStartOffset = offset
        guard offset > startOffset else { return }
        needsWrite = true
        let last = min(offset, endOffset) - 1
        if startOffset <= last {
            runs.change([startOffset...last], range: { $0 }) { status, _ in
                // A pending dead letter is still written, even if the record is deleted.
                if !status.state.isFinal, status.state != .archiving { status.archive() }
            }
        }
        var deleted = InFlightState()
        deleted.archive()
        extend(through: offset - 1, status: deleted)
        traits.end = max(traits.end, offset)
    }

    // MARK: Diagnostics

    package var counts: ShareCounts { runs.counts }

    /// The first incomplete record.
    package struct OldestRecord: Hashable, Sendable {
        package var offset: Int64
        package var state: ShareRecordState
        package var deliveryCount: Int16
        /// Nil unless the record is acquired.
        package var holder: Int32?
        /// The time until its acquisition lock or retry delay expires.
        package var remaining: Duration
    }

    package func oldest(at now: Instant) -> OldestRecord? {
        guard let run = runs.all(.unfinished).first(where: { $0.status.transactionTag == nil }) else { return nil }
        let end = run.status.state == .acquired ? run.status.lockDeadline : run.status.notBefore
        return OldestRecord(
            offset: run.first, state: run.status.state, deliveryCount: run.status.deliveryCount,
            holder: run.status.state == .acquired ? run.status.holder : nil, remaining: end > now ? end - now : .zero)
    }

    /// The number of unacknowledged records of these holders.
    package func acquiredCount(by holders: [Int32]) -> Int {
        runs.all(.acquiredByMember).reduce(0) {
            $1.status.isHeld && holders.contains($1.status.holder) ? $0 + $1.count : $0
        }
    }

    /// The state of the record at `offset`, as members see it; nil outside of the window.
    package func state(of offset: Int64) -> (state: ShareRecordState, deliveryCount: Int16)? {
        guard let run = runs.run(from: offset), run.first <= offset else { return nil }
        return (run.status.state, run.status.deliveryCount)
    }
}
