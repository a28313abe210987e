// Records that are given up before a member has them: those that expire, and the oldest of a queue that is too long.
//
// Rule: a member gets a record only when its expiry is known. No state has expiries: each leader reads them from the log.

import Basics
package import Coordination
package import Records

extension SharePartition {
    // MARK: Expiry

    /// Makes the driver read the expiries of all unfinished records again.
    package mutating func forgetExpiries() { expiriesEnd = startOffset }

    /// The offset from which on the driver must read expiries, so that members can get `count` records; nil if it need not.
    package func nextExpiries(for count: Int) -> Int64? {
        let next = max(expiriesEnd, logStartOffset)
        if let run = runs.first(.unfinished, from: next) { return max(next, run.first) }
        let known = counts.fresh + counts.available + Int(max(0, next - endOffset))
        return room > 0 && known < count ? max(next, endOffset) : nil
    }

    /// No record from `expiriesEnd` up to `end` expires.
    package mutating func passExpiries(upTo end: Int64) { expiriesEnd = max(expiriesEnd, end) }

    /// Adds the expiries of what the log has in `range`. Other offsets there have no records for members. Records that expire become part of
    /// the window, which has their deadlines.
    package mutating func addExpiries(_ records: [RecordTraits], in range: ClosedRange<Int64>, _ moment: Moment) {
        var last = range.upperBound
        if let expiring = records.last(where: { $0.expiry != nil })?.offset {
            let reach = endOffset + Int64(min(space.limit, Int(max(0, expiring - endOffset + 1)))) - 1
            extend(through: reach)
            if reach < expiring { last = reach }
        }
        // An offset without a record has no expiry here.
        var parts: [(range: ClosedRange<Int64>, expiry: Instant?)] = []
        var next = range.lowerBound
        for record in records where record.offset >= next && record.offset <= last {
            if record.offset > next { parts.append((next...record.offset - 1, nil)) }
            let expiry = record.expiry.map(moment.instant) ?? .distantFuture
            if let previous = parts.last, previous.expiry == expiry {
                parts[parts.count - 1].range = previous.range.lowerBound...record.offset
            } else {
                parts.append((record.offset...record.offset, expiry))
            }
            next = record.offset + 1
        }
        runs.change(parts, \.range) { condition, part in
            if let expiry = part.expiry, condition.state == .available || condition.state == .acquired { condition.expiry = expiry }
        }
        for part in parts where part.expiry == nil { archiveMissing(part.range) }
        expiriesEnd = max(expiriesEnd, last + 1)
    }

    // MARK: Length

    /// As many records wait for a member as the log has from this offset on. Delayed ones wait, too.
    package var passedOffset: Int64 { startOffset + Int64(counts.complete + counts.acquired + counts.archiving) }

    /// Gives up the oldest records that wait, until `passedOffset` is `offset`. The log must have records up to there.
    package mutating func dropOldest(until offset: Int64) {
        var (left, next) = (offset - passedOffset, startOffset)
        guard left > 0 else { return }
        var ranges: [ClosedRange<Int64>] = []
        while left > 0 {
            let run = runs.first(.available, from: next)
            let (first, count) = (run?.first ?? endOffset, min(left, run.map { Int64($0.count) } ?? left))
            (left, next) = (left - count, first + count)
            ranges.append(first...next - 1)
        }
        extend(through: next - 1)
        let settings = settings
        runs.change(ranges, { $0 }) { condition, _ in settings.giveUp(&condition, .overflow) }
        needsWrite = true
    }
}

extension Moment {
    /// A century: later times are never.
    private static let horizon: Int64 = 100 * 365 * 86_400_000

    /// When the clock for expiry shows `time`.
    fileprivate func instant(_ time: Timestamp) -> Instant {
        let distance = max(0, time.milliseconds - max(0, expiryClock.milliseconds))
        return distance > Moment.horizon ? .distantFuture : now + .milliseconds(distance)
    }
}
