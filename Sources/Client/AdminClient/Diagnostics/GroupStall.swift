// Detects stalled consumer groups from the coordinator's history.
//
// The coordinator knows how long each committed offset has been unchanged, and which members joined and left. It cannot
// see what a member does between commits, so any fetched record may be the one that fails. Each stalled partition
// therefore yields a candidate: its first uncommitted record. The failing record is one of the candidates or follows
// shortly after one.

package import Basics
import Environment

/// A partition with records that a group has not committed.
package struct LaggingPartition: Sendable {
    package var partition: TopicPartition
    /// The offset of the first uncommitted record.
    package var next: Offset
    /// The age of that record.
    package var age: Duration?
    package var owner: DescribedMember?

    package init(partition: TopicPartition, next: Offset, age: Duration?, owner: DescribedMember?) {
        self.partition = partition
        self.next = next
        self.age = age
        self.owner = owner
    }
}

package struct GroupStall: Sendable {
    package enum Cause: Hashable, Sendable {
        /// This member is alive but does not commit.
        case member(DescribedMember)
        /// This many members have left without making progress.
        case departures(Int)
    }

    package struct Candidate: Hashable, Sendable {
        package var partition: TopicPartition
        package var offset: Offset
    }

    /// Members may commit infrequently, so a shorter pause is not a stall.
    private static let minDuration: Duration = .seconds(30)
    /// The number of members that must have joined and left without progress. A single one may have been replaced on
    /// purpose.
    private static let minShortLivedMembers = 2

    package var cause: Cause
    /// The time since the last progress in any candidate partition.
    package var duration: Duration
    package var candidates: [Candidate]
    /// Whether the member recently committed an offset for another partition.
    package var progressesElsewhere = false

    /// Returns the group's stalls, longest first. Empty if the group is paused or its coordinator does not report
    /// progress.
    package static func detect(_ lagging: [LaggingPartition], history: GroupHistory, now: Timestamp) -> [GroupStall] {
        guard !history.isPaused else { return [] }
        // By the client's clock, latency and skew would shift the events relative to the last progress.
        let now = history.time ?? now
        let departures = history.events.filter { $0.kind == "member-left" || $0.kind == "member-fenced" }
        let arrivals = Dictionary(
            history.events.filter { $0.kind == "member-joined" }.map { ($0.member, now - $0.time) }
        ) { $1 }
        // A rebalance restarts the clock for all members.
        let sinceRebalance = history.events.last { ["rebalance-ended", "resumed"].contains($0.kind) }.map {
            now - $0.time
        }
        var found: [Cause: GroupStall] = [:]
        for position in lagging {
            guard let progress = history.timeSinceProgress[position.partition] else { continue }
            // Without an age, it is unknown whether any record is pending.
            guard let age = position.age else { continue }
            let duration = min(progress, age)
            let count = departures.count { now - $0.time < duration }
            // Count only members that joined after the last progress, to exclude a group that was simply shut down.
            let shortLivedMembers = departures.count { arrivals[$0.member].map { $0 < duration } ?? false }
            let cause: Cause
            if shortLivedMembers >= minShortLivedMembers {
                cause = .departures(0)
            } else if let owner = position.owner, min(duration, sinceRebalance ?? duration) >= minDuration {
                cause = .member(owner)
            } else {
                continue
            }
            var stall = found[cause] ?? GroupStall(cause: cause, duration: duration, candidates: [])
            if case .departures(let known) = stall.cause { stall.cause = .departures(max(known, count)) }
            stall.duration = min(stall.duration, duration)
            stall.candidates.append(Candidate(partition: position.partition, offset: position.next))
            found[cause] = stall
        }
        for (cause, stall) in found {
            guard let member = stall.member else { continue }
            let others = member.assigned.filter { partition in !stall.candidates.contains { $0.partition == partition }
            }
            found[cause]?.progressesElsewhere = others.contains {
                history.timeSinceProgress[$0].map { $0 < minDuration } ?? false
            }
        }
        return found.values.sorted {
            ($1.duration, $0.candidates[0].partition) < ($0.duration, $1.candidates[0].partition)
        }
    }

    /// The stalled member, if the cause is a single member.
    package var member: DescribedMember? {
        guard case .member(let member) = cause else { return nil }
        return member
    }

    /// CLI advice on skipping a failing record. Only the member's own log can identify that record.
    package func advice(for group: String) -> String {
        let position =
            candidates.count == 1
            ? "\(candidates[0].partition.topic):\(candidates[0].partition.partition)" : "TOPIC:PARTITION"
        return
            """
            if the consumer logs show a failing record, skip it before the members restart: martlet group reset \
            \(group.shellQuoted) \(position) --to-offset OFFSET --fence --execute, where OFFSET is the record's \
            offset plus one
            """
    }

    /// The cause and remedy, for terminal output.
    package var text: String {
        let time = TimeExpression.text(duration)
        let names = candidates.prefix(5).map { "\($0.partition) offset \($0.offset)" }.joined(separator: ", ")
        let more = candidates.count > 5 ? " and \(candidates.count - 5) more" : ""
        let position = "\(candidates.count == 1 ? "" : "one of ")\(names)\(more), or soon after"
        switch cause {
        case .member(let member):
            let nothing = progressesElsewhere ? "nothing on the stalled partitions" : "nothing"
            return
                """
                \(member.clientId) at \(member.address) has committed \(nothing) for \(time) despite consumer \
                lag; it may be stuck at \(position); check its log and restart it
                """
        case .departures(let count):
            return
                """
                \(count) members have left within \(time) without making progress; they may be failing at \
                \(position); check their logs
                """
        }
    }
}

extension DescribedMember {
    /// The host without the leading slash that Kafka adds.
    package var address: String { host.hasPrefix("/") ? String(host.dropFirst()) : host }
}

private func - (later: Timestamp, earlier: Timestamp) -> Duration {
    .milliseconds(max(0, later.milliseconds - earlier.milliseconds))
}
