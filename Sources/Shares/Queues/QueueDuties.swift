// What a window does for a topic whose records its group must do: it gives up the oldest ones beyond the limit, and reports to the partition
// how much waits and what may be deleted (`Replication/Partition+Backlog`).
//
// Rule: a record may be deleted when it has been stored as done for `martlet.queue.keep.ms`, and the coordinator of the state confirms that
// then: the group may have been reset meanwhile without the leader noticing.
//
// Owner: the loop of the group.

import Basics
import Configuration
import Environment
import Log
import Operations
import Replication

final class QueueDuties {
    /// How often the stored state is compared with the window while others rely on the report.
    private static let checkInterval = Duration.seconds(2)

    /// The owner of this object. Closures that wait have references of their own.
    private unowned let partition: SharePartitionLeader
    private var progress = GroupProgress()
    private var reported: GroupProgress?
    /// All records below `offset` were stored as done by `time`. The offsets rise.
    private var marks: [(offset: Offset, time: Instant)] = []
    private var timer: (token: TimerToken, deadline: Instant)?
    private var isChecking = false
    private var retryTime = Instant.none
    /// The records whose bytes were counted last.
    private var measured: Range<Offset>?
    private var isMeasuring = false
    /// Offsets below `scannedEnd` that have no records for members, in order, and their number. Those of dropped records are removed.
    private var voids: ArraySlice<Range<Int64>> = []
    private var voidCount: Int64 = 0
    private var scannedEnd: Int64 = 0
    private var isScanning = false
    private var isClosed = false

    init(_ partition: SharePartitionLeader) { self.partition = partition }

    private var queue: QueueConfiguration { partition.queue }
    private var log: PartitionLog { partition.replica.log }
    private var now: Instant { partition.loop.now }

    func applySettings() { (reported, measured) = (nil, nil) }

    /// Follows a change of the window or of the log.
    func update() {
        if !queue.rejects, let most = queue.recordsMax { dropOldest(keeping: Int64(most)) }
        if queue.bytesMax != nil { measure() }
        if queue.isQueue { markDone() }
        progress.passed = Offset(partition.window.passedOffset)
        report()
        arm()
    }

    private func report() {
        guard progress != reported else { return }
        reported = progress
        partition.replica.report(progress, of: partition.group.id, in: partition.leaderEpoch)
    }

    func close() {
        isClosed = true
        if let timer { partition.loop.cancel(timer.token) }
        partition.replica.report(nil, of: partition.group.id, in: partition.leaderEpoch)
    }

    // MARK: Records

    /// Ends of transactions and aborted records have offsets, but must not push records out of the queue.
    private func dropOldest(keeping most: Int64) {
        let (passed, end) = (partition.window.passedOffset, partition.readableEnd.rawValue)
        guard end - passed > most else { return }
        while let first = voids.first, first.upperBound <= passed { removeFirstVoid() }
        guard scan(max(scannedEnd, passed), upTo: end) else { return }
        while let first = voids.first, first.lowerBound < end - most - voidCount { removeFirstVoid() }
        partition.window.dropOldest(until: end - most - voidCount)
    }

    private func removeFirstVoid() { voidCount -= Int64(voids.removeFirst().count) }

    /// Reads the headers of the next batches. Returns whether it has reached `end`; else the window is updated when it can go on.
    private func scan(_ first: Int64, upTo end: Int64) -> Bool {
        guard first < end else { return true }
        guard !isScanning else { return false }
        let resume = { [self, partition] in
            isScanning = false
            partition.update()
        }
        let budget = ShareBudget(records: 10_000, bytes: 4 << 20, batchSize: 1, isExact: false)
        do throws(ShareReadError) {
            let batches = try partition.describe(
                partition.read(from: Offset(first), Offset(end), recordsMax: budget.records, bytesMax: budget.bytes))
            for batch in batches where batch.isVoid {
                voids.append(max(first, batch.first)..<batch.last + 1)
                voidCount += batch.last + 1 - max(first, batch.first)
            }
            scannedEnd = batches.last.map { $0.last + 1 } ?? end
            isScanning = scannedEnd < end
            if isScanning { _ = partition.loop.schedule(at: now, resume) }
        } catch {
            isScanning = true
            switch error {
            case .needsDisk(let offset): partition.load(from: offset, budget, then: resume)
            case .failed: _ = partition.loop.schedule(at: now + QueueDuties.checkInterval, resume)
            }
        }
        return !isScanning
    }

    // MARK: Bytes

    /// Finds where the records that wait begin, and which of them exceed the limit.
    private struct Measurement: Sendable {
        typealias Found = (place: LogPlace, firstKept: Offset)

        let log: PartitionLog
        let waiting: Range<Offset>
        /// Nil if no record is given up.
        let bytesMax: Int?

        func run(_ wait: DiskAccess) throws(LogReadError) -> Found {
            let place = try log.place(of: waiting.lowerBound, wait)
            guard let bytesMax, log.byteCount(from: place) > bytesMax else { return (place, waiting.lowerBound) }
            let end = try log.place(of: waiting.upperBound, wait)
            let excess = log.byteCount(from: place) - log.byteCount(from: end) - bytesMax
            return (place, try log.offset(excess, bytesAfter: waiting.lowerBound, limit: waiting.upperBound, wait))
        }
    }

    private func measure() {
        let first = Offset(partition.window.passedOffset)
        let waiting = first..<(queue.rejects ? first : max(first, partition.readableEnd))
        guard !isMeasuring, waiting != measured else { return }
        measured = waiting
        let measurement = Measurement(log: log, waiting: waiting, bytesMax: queue.rejects ? nil : queue.bytesMax)
        if let found = try? measurement.run(.memoryOnly) { return apply(found, of: waiting) }
        isMeasuring = true
        partition.runOnPool {
            try? measurement.run(.mayBlock)
        } then: { [self, partition] found in
            isMeasuring = false
            guard !isClosed else { return }
            // After a failure the next change of the log or the window measures again.
            if let found { apply(found, of: waiting) }
            partition.update()
        }
    }

    private func apply(_ found: Measurement.Found, of waiting: Range<Offset>) {
        progress.place = found.place
        if found.firstKept > waiting.lowerBound { partition.window.dropOldest(until: found.firstKept.rawValue) }
    }

    // MARK: Deletion

    private func markDone() {
        let start = Offset(partition.window.startOffset)
        guard start > marks.last?.offset ?? progress.deletable, start > log.startOffset else { return }
        if let last = marks.last, last.time > now { return marks[marks.count - 1].offset = start }
        // One mark is for all that is done until its time, so that there are few.
        marks.append((start, now + max(queue.keepTime / 8, .milliseconds(500))))
    }

    /// Whether the partition may act by the report of a window that a reset has made wrong. Members would have noticed the reset.
    private var isReliedOn: Bool {
        let refuses = queue.rejects && queue.hasLimit && progress.passed < partition.replica.highWatermark
        return progress.deletable > log.startOffset || (refuses && partition.group.sessions.isEmpty)
    }

    private func arm() {
        let due = marks.first.map { max($0.time + queue.keepTime, retryTime) } ?? .distantFuture
        let deadline = isReliedOn ? min(due, now + QueueDuties.checkInterval) : due
        guard !isChecking, deadline < timer?.deadline ?? .distantFuture else { return }
        if let timer { partition.loop.cancel(timer.token) }
        timer = (partition.loop.schedule(at: deadline) { [weak self] in self?.check() }, deadline)
    }

    /// Asks the coordinator of the state whether the window still belongs to it.
    private func check() {
        (timer, isChecking) = (nil, true)
        let (asked, hadStart) = (now, partition.window.hasStoredStart)
        partition.states.summarize(partition.stateKey) { [self, partition] result in
            isChecking = false
            guard !isClosed else { return }
            guard let stored = try? result.get() else { return checkLater() }
            guard stored.stateEpoch == partition.window.stateEpoch, stored.startOffset != nil || !hadStart else {
                return partition.group.remove(partition)
            }
            while let mark = marks.first, mark.time + queue.keepTime <= asked { progress.deletable = marks.removeFirst().offset }
            partition.update()
            partition.group.removeIfUnused(partition)
        }
    }

    /// Nothing is deleted while the coordinator does not respond.
    private func checkLater() {
        if progress.deletable > .zero { marks.insert((progress.deletable, now + (.zero - queue.keepTime)), at: 0) }
        (progress.deletable, retryTime) = (.zero, now + QueueDuties.checkInterval)
        partition.update()
    }
}
