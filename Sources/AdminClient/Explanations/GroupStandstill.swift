// Where a group makes no progress, as far as its coordinator can know it.
//
// The coordinator knows since when each committed offset is the same, and who came and went. It does not know what a member does
// between two commits: the record at which a member fails may be any of those that it has fetched. So there is a candidate in each
// partition that stands still: the first record that is not committed. The record at fault is one of these, or soon after one.

package import Basics
import Environment

/// A partition with records that a group has not committed.
package struct UnreadPartition: Sendable {
    package var partition: TopicPartition
    /// The first record that is not committed.
    package var next: Offset
    /// The age of that record.
    package var age: Duration?
    package var reader: DescribedMember?

    package init(partition: TopicPartition, next: Offset, age: Duration?, reader: DescribedMember?) {
        (self.partition, self.next, self.age, self.reader) = (partition, next, age, reader)
    }
}

package struct GroupStandstill: Sendable {
    package enum Cause: Hashable, Sendable {
        /// This member is there, and commits nothing.
        case member(DescribedMember)
        /// So many members have gone, and none has come further.
        case departures(Int)
    }

    package struct Candidate: Hashable, Sendable {
        package var partition: TopicPartition
        package var offset: Offset
    }

    /// Members may commit seldom, so a shorter time means nothing.
    private static let durationMin: Duration = .seconds(30)
    /// So many members must have come and gone without progress. One may have been replaced on purpose.
    private static let visitsMin = 2

    package var cause: Cause
    /// The time since the last progress in the partitions of the candidates.
    package var duration: Duration
    package var candidates: [Candidate]
    /// Whether the member has committed something in another partition meanwhile.
    package var readsElsewhere = false

    /// Returns where `group` stands still, the longest time first. Nothing if it is paused, or its coordinator does not report
    /// progress.
    package static func all(_ unread: [UnreadPartition], _ history: GroupHistory, now: Timestamp) -> [GroupStandstill] {
        guard !history.isPaused else { return [] }
        let departures = history.events.filter { $0.kind == "member-left" || $0.kind == "member-fenced" }
        let arrivals = Dictionary(history.events.filter { $0.kind == "member-joined" }.map { ($0.member, now - $0.time) }) { $1 }
        // Members begin anew after a rebalance.
        let sinceRebalance = history.events.last { ["rebalance-ended", "resumed"].contains($0.kind) }.map { now - $0.time }
        var found: [Cause: GroupStandstill] = [:]
        for place in unread {
            guard let progress = history.progress[place.partition] else { continue }
            // Without an age nobody knows whether a record waits.
            guard let age = place.age else { continue }
            let duration = min(progress, age)
            let count = departures.count { now - $0.time < duration }
            // Members of a group that was stopped have gone, too, but came before the last progress.
            let visits = departures.count { arrivals[$0.member].map { $0 < duration } ?? false }
            let cause: Cause
            if visits >= visitsMin {
                cause = .departures(0)
            } else if let reader = place.reader, min(duration, sinceRebalance ?? duration) >= durationMin {
                cause = .member(reader)
            } else {
                continue
            }
            var standstill = found[cause] ?? GroupStandstill(cause: cause, duration: duration, candidates: [])
            if case .departures(let known) = standstill.cause { standstill.cause = .departures(max(known, count)) }
            standstill.duration = min(standstill.duration, duration)
            standstill.candidates.append(Candidate(partition: place.partition, offset: place.next))
            found[cause] = standstill
        }
        for (cause, standstill) in found {
            guard let member = standstill.member else { continue }
            let others = member.assigned.filter { partition in !standstill.candidates.contains { $0.partition == partition } }
            found[cause]?.readsElsewhere = others.contains { history.progress[$0].map { $0 < durationMin } ?? false }
        }
        return found.values.sorted { ($1.duration, $0.candidates[0].partition) < ($0.duration, $1.candidates[0].partition) }
    }

    /// The member that commits nothing.
    package var member: DescribedMember? {
        guard case .member(let member) = cause else { return nil }
        return member
    }

    /// How to go on behind a record that fails, for a terminal. Only the log of the member knows which one it is.
    package func advice(for group: String) -> String {
        let place =
            candidates.count == 1 ? "\(candidates[0].partition.topic):\(candidates[0].partition.partition)" : "TOPIC:PARTITION"
        return
            "if a log names a record that fails, go on behind it before the members restart: martlet group reset \(group.shellWord) \(place) "
            + "--to-offset OFFSET --fence --execute, where OFFSET is the one after the record"
    }

    /// The cause and what helps, for a terminal.
    package var text: String {
        let time = TimeExpression.text(duration)
        let names = candidates.prefix(5).map { "\($0.partition) offset \($0.offset)" }.joined(separator: ", ")
        let more = candidates.count > 5 ? " and \(candidates.count - 5) more" : ""
        let place = "\(candidates.count == 1 ? "" : "one of ")\(names)\(more), or soon after"
        switch cause {
        case .member(let member):
            let nothing = readsElsewhere ? "nothing there" : "nothing"
            return "\(member.clientId) at \(member.address) has committed \(nothing) for \(time), though records wait; it may hang "
                + "at \(place); see its log, and restart it"
        case .departures(let count):
            return "\(count) members have gone within \(time), and none has come further; they may fail at \(place); see their "
                + "logs"
        }
    }
}

extension DescribedMember {
    /// Kafka writes a slash before it.
    package var address: String { host.hasPrefix("/") ? String(host.dropFirst()) : host }
}

private func - (later: Timestamp, earlier: Timestamp) -> Duration {
    .milliseconds(max(0, later.milliseconds - earlier.milliseconds))
}
