// Why a group is behind, in a sentence, and what helps. The first cause that applies is the one that counts.

import AdminClient
import Basics
import Client

struct GroupVerdict {
    var tone: Layout.Tone
    var text: Html

    init(_ report: GroupLagReport, now: Timestamp) {
        self =
            GroupVerdict.ofState(report) ?? GroupVerdict.ofStandstill(report, now) ?? GroupVerdict.ofMembers(report, now)
            ?? GroupVerdict.ofPartitions(report) ?? GroupVerdict.ofSilence(report) ?? .ofPace(report)
    }

    private init(_ tone: Layout.Tone, _ text: Html) {
        self.tone = tone
        self.text = text
    }

    /// `12 records wait, the oldest for 3m20s`
    private static func backlog(_ report: GroupLagReport) -> Html {
        let age: Html = report.age.map { ", the oldest for \(TimeExpression.text($0))" } ?? .none
        return "\(Figures.waiting(report.lag))\(age)"
    }

    private static func ofState(_ report: GroupLagReport) -> GroupVerdict? {
        if let topic = report.group.markedTopic {
            return GroupVerdict(
                .note,
                """
                <strong>These offsets are marks.</strong> They say which <a href="dead-letters?name=\(query: topic)">dead letters of
                \(topic)</a> were put back. Nobody reads with this group: leave it as it is.
                """)
        }
        if let problem = report.history?.problem {
            return GroupVerdict(.bad, "<strong>The application cannot run.</strong> \(problem.reason)<br>\(problem.remedy)")
        }
        if report.group.state == "NotReady" {
            return GroupVerdict(
                .bad, "<strong>The group is not ready.</strong> The logs of its members say which topics do not fit.")
        }
        if report.isPaused {
            return GroupVerdict(
                .warning, "<strong>The group is paused.</strong> \(backlog(report)). Its members read on when you resume it.")
        }
        guard !report.partitions.isEmpty else {
            return GroupVerdict(.note, "<strong>Nothing to read.</strong> The group has no members, and has committed nothing.")
        }
        guard report.lag > 0 else {
            return GroupVerdict(.good, "<strong>Up to date.</strong> The group has read all records of its partitions.")
        }
        return nil
    }

    private static func ofStandstill(_ report: GroupLagReport, _ now: Timestamp) -> GroupVerdict? {
        let text = StandstillText(report: report, now: now)
        if let failing = text.failing { return GroupVerdict(.bad, failing) }
        guard !report.group.members.isEmpty else {
            return GroupVerdict(
                .bad,
                """
                <strong>Nobody reads.</strong> The group has no members, and \(backlog(report)). Start its consumers.
                \(lastLeave(report, now))
                """)
        }
        guard isRebalancing(report.group) else { return text.hanging.map { GroupVerdict(.bad, $0) } }
        return text.awaited.map { GroupVerdict(.bad, $0) }
    }

    private static func ofMembers(_ report: GroupLagReport, _ now: Timestamp) -> GroupVerdict? {
        if isRebalancing(report.group) {
            return GroupVerdict(
                .warning,
                "<strong>A rebalance is going on</strong>, so that members wait for their partitions. \(lastEvent(report))")
        }
        let rebalances = recentRebalances(report, now)
        if rebalances >= 4 {
            return GroupVerdict(
                .bad,
                """
                <strong>One rebalance follows the other</strong>, \(rebalances) in the last ten minutes, and members read little
                meanwhile. \(lastEvent(report)) The events below have the reasons.
                """)
        }
        let silent = (report.history?.members ?? [:]).count { $0.value.isStale }
        guard silent > 0 else { return nil }
        return GroupVerdict(
            .warning,
            """
            <strong>\(Figures.count(silent, "member")) sent no heartbeat for long.</strong> Without one, others get the partitions soon.
            """)
    }

    private static func ofPartitions(_ report: GroupLagReport) -> GroupVerdict? {
        guard let row = report.partitions.first(where: { $0.lag > 0 && $0.reader == nil }) else { return nil }
        return GroupVerdict(
            .warning,
            """
            <strong>No member reads \(row.partition.description).</strong> The members have subscribed to other topics, or the group has
            just changed.
            """)
    }

    /// A partition in which nothing is committed for some seconds. Members may commit seldom, so it is too early for a cause.
    private static func ofSilence(_ report: GroupLagReport) -> GroupVerdict? {
        let silent = report.partitions.compactMap { row -> (partition: TopicPartition, time: Duration)? in
            guard row.lag > 0, let age = row.age, let progress = report.history?.progress[row.partition] else { return nil }
            return (row.partition, min(age, progress))
        }.max { $0.time < $1.time }
        guard let silent, silent.time >= .seconds(10) else { return nil }
        return GroupVerdict(
            .note,
            """
            <strong>Nothing was committed in \(silent.partition.description) for \(TimeExpression.text(silent.time)),</strong> though
            \(backlog(report)). After half a minute this page says whether a member hangs.
            """)
    }

    /// Compares how fast the group reads with how fast records come.
    private static func ofPace(_ report: GroupLagReport) -> GroupVerdict {
        let backlog = backlog(report)
        guard let read = report.readRate, let write = report.writeRate else {
            return GroupVerdict(
                .note, "<strong>\(backlog).</strong> This page measures how fast the group reads: a few seconds more.")
        }
        let speeds: Html = "It reads \(Figures.rate(read)), and \(Figures.rate(write)) come in."
        if report.lag < Int64(write * 15) { return GroupVerdict(.good, "<strong>Keeps up.</strong> \(backlog). \(speeds)") }
        if read == 0 {
            return GroupVerdict(
                .bad,
                """
                <strong>The group reads nothing.</strong> \(backlog). Its members are connected and commit nothing: their programs may hang,
                or fail before they commit. Their logs say more.
                """)
        }
        if let left = report.timeLeft {
            return GroupVerdict(
                .note, "<strong>Catching up</strong>, in about \(TimeExpression.text(left)). \(backlog). \(speeds)")
        }
        let advice: Html =
            report.readers < report.partitions.count
            ? "Start more consumers: there are \(report.readers) for \(report.partitions.count) partitions now."
            : "Each partition has its own consumer already: only faster ones help, or more partitions."
        return GroupVerdict(.bad, "<strong>The group reads too slowly.</strong> \(backlog). \(speeds) \(advice)")
    }

    private static func isRebalancing(_ group: DescribedGroup) -> Bool {
        ["preparingrebalance", "completingrebalance", "assigning", "reconciling"].contains(group.state.lowercased())
    }

    private static func recentRebalances(_ report: GroupLagReport, _ now: Timestamp) -> Int {
        let events = report.history?.events ?? []
        // Those that a pause begins and ends are no trouble.
        return zip(events, events.dropFirst()).count { former, event in
            event.kind == "rebalance-began" && !["paused", "resumed"].contains(former.kind)
                && now.milliseconds - event.time.milliseconds < 600_000
        }
    }

    private static func lastEvent(_ report: GroupLagReport) -> Html {
        report.history?.events.last { !$0.reason.isEmpty }.map { "The last event: \($0.reason)." } ?? .none
    }

    private static func lastLeave(_ report: GroupLagReport, _ now: Timestamp) -> Html {
        guard let event = report.history?.events.last(where: { $0.kind == "member-left" || $0.kind == "member-fenced" }) else {
            return .none
        }
        let reason: Html = event.reason.isEmpty || event.reason == "it left" ? .none : ": \(event.reason)"
        return " The last one left at \(Figures.time(event.time))\(reason).\(silence(before: event, report, now))"
    }

    /// A client leaves by itself when its program does not ask for records for too long.
    private static func silence(before event: GroupHistoryEvent, _ report: GroupLagReport, _ now: Timestamp) -> Html {
        let stands = report.partitions.compactMap { $0.lag > 0 ? report.history?.progress[$0.partition] : nil }.min()
        let gone = now.milliseconds - event.time.milliseconds
        guard let stands, stands.wholeMilliseconds - gone > 60_000 else { return .none }
        let time = TimeExpression.text(Duration.milliseconds(stands.wholeMilliseconds - gone))
        return " It had committed nothing for \(time): perhaps one record took longer than max.poll.interval.ms."
    }
}
