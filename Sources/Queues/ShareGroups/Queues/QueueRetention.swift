// Enforces a queue's length limits and retention for one required share group. It drops the oldest records beyond the
// limit, and tells the partition how large the backlog is and what may be deleted (`Partitions/Partition+Backlog`).
//
// Invariant: a record is deletable only after its completion has been stored for `martlet.queue.keep.ms` and the share
// coordinator has confirmed the state. The group may have been reset without the leader noticing.
//
// A required group is the queue's own share group, or one named in `martlet.queue.groups`. `backlogStart` is a virtual
// offset: its distance to the log end is the number of waiting records. Dropping a record discards or dead-letters it
// for this group; deleting removes it from the log.
//
// Owner: the group's loop.

import Basics
import Configuration
import Environment
import Log
import DataPath
import Partitions

final class QueueRetention {
    /// How often the stored state is checked for a reset while the partition relies on the report.
    private static let checkInterval = Duration.seconds(2)

    /// Owns this object. Pending callbacks capture it strongly.
    private unowned let partition: SharePartitionLeader
    private var progress = GroupProgress()
    private var reported: GroupProgress?
    /// All records below `offset` were stored as complete by `time`. Offsets ascend.
    private var completionMarks: [(offset: Offset, time: Instant)] = []
    private lazy var timer = EarliestTimer(on: partition.loop) { [weak self] in self?.check() }
    private var finishedRanges = FinishedRanges()
    private lazy var sampleTimer = EarliestTimer(on: partition.loop) { [weak self] in self?.sampleFinishedRanges() }
    private var isChecking = false
    private var retryTime = Instant.none
    /// The offset range whose size was last measured.
    private var measured: Range<Offset>?
    private var isMeasuring = false
    private var isClosed = false

    init(_ partition: SharePartitionLeader) { self.partition = partition }

    private var queue: QueueConfiguration { partition.queue }
    private var log: PartitionLog { partition.replica.log }
    private var hasByteLimit: Bool { queue.maxBytes ?? partition.policy?.publishLimits?.bytes ?? .max < .max }
    private var now: Instant { partition.loop.now }

    /// Makes the next `update` measure and report again, because the queue's settings may have changed.
    func applySettings() {
        reported = nil
        measured = nil
    }

    /// Call after the share partition or the log has changed.
    func update() {
        if !queue.rejectsOnOverflow, let maximum = queue.maxRecords { partition.dropOldest(keeping: maximum) }
        if hasByteLimit { measure() }
        if queue.isQueue { recordCompletion() }
        progress.virtualBacklogStart = Offset(partition.window.backlogStart + partition.gapCount)
        report()
        scheduleTimer()
    }

    private func report() {
        guard progress != reported else { return }
        reported = progress
        partition.replica.report(progress, of: partition.group.id, in: partition.leaderEpoch)
    }

    func close() {
        isClosed = true
        timer.cancel()
        sampleTimer.cancel()
        partition.replica.report(nil, of: partition.group.id, in: partition.leaderEpoch)
    }

    // MARK: Byte limit

    /// Finds the backlog's position in the log, and the records that exceed the byte limit.
    private struct Measurement: Sendable {
        typealias Found = (position: LogBytePosition, firstKept: Offset)

        let log: PartitionLog
        let backlog: Range<Offset>
        /// Nil if the queue rejects new records instead of dropping old ones.
        let maxBytes: Int?

        func run(_ access: DiskAccess) throws(LogReadError) -> Found {
            let position = try log.bytePosition(of: backlog.lowerBound, access: access)
            guard let maxBytes, log.byteCount(from: position) > maxBytes else { return (position, backlog.lowerBound) }
            let end = try log.bytePosition(of: backlog.upperBound, access: access)
            let excess = log.byteCount(from: position) - log.byteCount(from: end) - maxBytes
            return (
                position,
                try log.offset(excess, bytesAfter: backlog.lowerBound, limit: backlog.upperBound, access: access)
            )
        }
    }

    private func measure() {
        let first = Offset(partition.window.backlogStart)
        let end = max(first, partition.readableEnd)
        // Rejection needs only the first record's position. Measure again when that record arrives, because the position
        // of an empty backlog is in a finished segment, which may be reclaimed.
        let backlog = first..<(queue.rejectsOnOverflow ? min(first + 1, end) : end)
        guard !isMeasuring, backlog != measured else { return }
        measured = backlog
        let measurement = Measurement(
            log: log, backlog: backlog, maxBytes: queue.rejectsOnOverflow ? nil : queue.maxBytes)
        if let found = try? measurement.run(.memoryOnly) { return apply(found, of: backlog) }
        isMeasuring = true
        partition.runOnPool {
            try? measurement.run(.mayBlock)
        } completion: { [self, partition] found in
            isMeasuring = false
            guard !isClosed else { return }
            // A failed measurement is repeated only after the backlog range changes or `applySettings` runs.
            if let found { apply(found, of: backlog) }
            partition.update()
        }
    }

    private func apply(_ found: Measurement.Found, of backlog: Range<Offset>) {
        progress.bytePosition = found.position
        if found.firstKept > backlog.lowerBound { partition.window.dropOldest(until: found.firstKept.rawValue) }
    }

    // MARK: Deletion

    /// The precision with which completion times are tracked.
    private var markInterval: Duration { max(queue.processedRetention / 8, .milliseconds(500)) }

    private func sampleFinishedRanges() {
        // A byte limit is measured on the log from the virtual backlog start on, so that part must stay intact.
        let limit = hasByteLimit ? partition.window.backlogStart : partition.window.endOffset
        finishedRanges.sample(partition.window, segments: log.view.segments, below: Offset(limit), at: now)
        scheduleTimer()
    }

    private func recordCompletion() {
        if partition.window.counts.complete > 0 { sampleTimer.set(now + markInterval) }
        let start = Offset(partition.window.startOffset)
        guard start > completionMarks.last?.offset ?? progress.deletableEnd, start > log.startOffset else { return }
        if let last = completionMarks.last, last.time > now {
            completionMarks[completionMarks.count - 1].offset = start
            return
        }
        // A mark covers everything that completes until its time, which keeps the list short.
        completionMarks.append((start, now + markInterval))
    }

    /// Whether an unnoticed offset reset could make the partition wrongly delete or reject records. With members, a
    /// reset is noticed when they join.
    private var needsResetCheck: Bool {
        let mayReject =
            queue.rejectsOnOverflow && queue.hasLimit && progress.virtualBacklogStart < partition.replica.highWatermark
        return progress.deletableEnd > log.startOffset || !finishedRanges.reclaimable.isEmpty
            || (mayReject && partition.group.sessions.isEmpty)
    }

    private func scheduleTimer() {
        let oldest = min(
            completionMarks.first?.time ?? .distantFuture, finishedRanges.oldestSampleTime ?? .distantFuture)
        let due = oldest == .distantFuture ? oldest : max(oldest + queue.processedRetention, retryTime)
        let deadline = needsResetCheck ? min(due, now + QueueRetention.checkInterval) : due
        if !isChecking { timer.set(deadline) }
    }

    /// Asks the share coordinator whether the group has been reset. If not, marks records as deletable once
    /// `martlet.queue.keep.ms` has passed.
    private func check() {
        isChecking = true
        let requestTime = now
        let hadStart = partition.window.hasStoredStart
        partition.stateClient.summarize(partition.stateKey) { [self, partition] result in
            isChecking = false
            guard !isClosed else { return }
            guard let stored = try? result.get() else { return checkLater() }
            guard stored.stateEpoch == partition.window.stateEpoch, stored.startOffset != nil || !hadStart else {
                return partition.group.remove(partition)
            }
            while let mark = completionMarks.first, mark.time + queue.processedRetention <= requestTime {
                progress.deletableEnd = completionMarks.removeFirst().offset
            }
            finishedRanges.advance(
                to: requestTime + (.zero - queue.processedRetention), deletableEnd: progress.deletableEnd)
            progress.reclaimableRanges = finishedRanges.reclaimable
            partition.update()
            partition.group.removeIfUnused(partition)
        }
    }

    /// Schedules another check, and suspends deletion until the coordinator responds.
    private func checkLater() {
        if progress.deletableEnd > .zero {
            completionMarks.insert((progress.deletableEnd, now + (.zero - queue.processedRetention)), at: 0)
        }
        progress.deletableEnd = .zero
        progress.reclaimableRanges = []
        retryTime = now + QueueRetention.checkInterval
        partition.update()
    }
}
