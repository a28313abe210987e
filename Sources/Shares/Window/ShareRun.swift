// Consecutive records of a window that are alike. The runs of a window follow each other without holes, so that thousands of records that were
// delivered together cost as much as one.

import Basics

/// What a member says of a record that it has. The numbers are those of the protocol.
package enum AcknowledgeType: Int8, Sendable {
    /// The log has no record at this offset.
    case gap = 0
    case accept
    /// Another member shall get it.
    case release
    /// Nobody can process it.
    case reject
    /// The member needs more time.
    case renew
}

/// Why a record was given up.
package enum DeadLetterCause: UInt8, Sendable {
    case rejected
    case tooManyDeliveries
}

/// The state of a record, and what belongs to it.
struct ShareCondition: Hashable, Sendable {
    enum Storage: Hashable, Sendable {
        case stored
        /// The next write takes the record.
        case changed
        /// The write in flight has the record.
        case inWrite
    }

    var state = ShareRecordState.available
    /// How often the record was delivered.
    var deliveryCount: Int16 = 0
    /// The holder of an acquired record: a member on one connection.
    var holder: Int32 = 0
    /// What the holder said of an acquired record. It has no effect before it is stored.
    var acknowledgeType: AcknowledgeType?
    var storage = Storage.stored
    var cause = DeadLetterCause.rejected
    /// The holder has accepted the record, and that could not be stored. So the delivery was no failure.
    var wasAccepted = false
    /// Deliveries that were no failures. Only the leader that has seen them knows them.
    var excusedCount: Int16 = 0
    /// How many records were delivered together with this one, itself included. 0 for a record that has not failed often.
    var companionCount: Int32 = 0
    /// End of the lock of an acquired record.
    var lockEnd = Instant.none
    /// When an available record may be delivered; `.none` if at once.
    var notBefore = Instant.none

    /// Deliveries that count against the limit.
    var failureCount: Int16 { deliveryCount - min(excusedCount, deliveryCount) }
    /// Whether the record is with a member that has said nothing of it.
    var isHeld: Bool { state == .acquired && acknowledgeType == nil }

    /// Archives a record that the log does not have any more, or never had. The delivery count stays, since of two stored states
    /// the one with more deliveries wins (`ShareStateMerge`).
    mutating func archive() {
        let count = deliveryCount
        self = ShareCondition()
        (state, storage, deliveryCount) = (.archived, .changed, count)
    }

    /// Forgets what nobody needs of a record that is done and stored, so that all such records form one run.
    mutating func finish() {
        self = ShareCondition()
        state = .archived
    }

    func isDeliverable(at now: Instant) -> Bool { state == .available && notBefore <= now }
    func isDelayed(at now: Instant) -> Bool { state == .available && notBefore > now }
}

struct ShareRun: Hashable, Sendable {
    /// `first <= last`.
    var first: Int64
    var last: Int64
    var condition: ShareCondition

    var count: Int { Int(last - first + 1) }

    /// How many records the last delivery of these ones had. Only the run tells it after the limit of deliveries was lowered.
    var companionCount: Int { condition.companionCount > 0 ? Int(condition.companionCount) : count }
}

extension Instant {
    /// Before every time of a clock.
    static let none = Instant(nanoseconds: .min)
}

/// The runs of a window, in order and without holes.
struct ShareRuns: Hashable, Sendable {
    /// `all[i].last + 1 == all[i + 1].first`.
    private(set) var all: [ShareRun] = []

    /// Returns the index of the run with `offset`, or of the first one behind it.
    func index(of offset: Int64) -> Int {
        var (low, high) = (0, all.count)
        while low < high {
            let middle = (low + high) / 2
            if all[middle].last < offset { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Appends a run that begins behind the last one.
    mutating func append(_ run: ShareRun) { ShareRuns.append(run, to: &all) }

    private static func append(_ run: ShareRun, to runs: inout [ShareRun]) {
        precondition(run.first <= run.last, "a run has records")
        precondition(runs.isEmpty || runs[runs.count - 1].last + 1 == run.first, "the runs of a window have no holes")
        if let last = runs.last, last.condition == run.condition {
            runs[runs.count - 1].last = run.last
        } else {
            runs.append(run)
        }
    }

    /// Removes the first runs that fulfil the condition, and returns the offset behind the last of them.
    mutating func removeFirst(while isRemoved: (ShareCondition) -> Bool) -> Int64? {
        let count = all.prefix { isRemoved($0.condition) }.count
        guard count > 0 else { return nil }
        defer { all.removeFirst(count) }
        return all[count - 1].last + 1
    }

    /// Changes all runs for which `change` returns true.
    mutating func changeAll(_ change: (inout ShareRun) -> Bool) {
        var hasChanged = false
        for index in all.indices where change(&all[index]) { hasChanged = true }
        guard hasChanged else { return }
        var joined: [ShareRun] = []
        joined.reserveCapacity(all.count)
        for run in all { ShareRuns.append(run, to: &joined) }
        all = joined
    }

    /// Changes the records of `items`, whose ranges are in order and do not overlap. Records outside of the window are left out.
    mutating func change<Item>(
        _ items: [Item], _ range: (Item) -> ClosedRange<Int64>, _ change: (inout ShareCondition, Item) -> Void
    ) {
        guard let head = items.first else { return }
        // The neighbours on both sides may join the changed runs.
        let start = max(0, index(of: range(head).lowerBound) - 1)
        var (end, next) = (start, 0)
        var changed: [ShareRun] = []
        while end < all.count {
            let isBehind = next == items.count
            ShareRuns.split(all[end], items, &next, range, change, into: &changed)
            end += 1
            if isBehind { break }
        }
        if end - start == changed.count {
            for index in changed.indices { all[start + index] = changed[index] }
        } else {
            all.replaceSubrange(start..<end, with: changed)
        }
    }

    /// Adds `run` to `changed`, in parts where the items from `next` on change some of it.
    private static func split<Item>(
        _ run: ShareRun, _ items: [Item], _ next: inout Int, _ range: (Item) -> ClosedRange<Int64>,
        _ change: (inout ShareCondition, Item) -> Void, into changed: inout [ShareRun]
    ) {
        var rest = run
        while next < items.count, case let wanted = range(items[next]), wanted.lowerBound <= rest.last {
            if rest.first < wanted.lowerBound {
                append(ShareRun(first: rest.first, last: wanted.lowerBound - 1, condition: rest.condition), to: &changed)
                rest.first = wanted.lowerBound
            }
            let last = min(rest.last, wanted.upperBound)
            if last >= rest.first {
                var part = ShareRun(first: rest.first, last: last, condition: rest.condition)
                change(&part.condition, items[next])
                append(part, to: &changed)
                rest.first = last + 1
            }
            guard wanted.upperBound <= rest.last else { break }
            next += 1
            if rest.first > rest.last { return }
        }
        if rest.first <= rest.last { append(rest, to: &changed) }
    }
}
