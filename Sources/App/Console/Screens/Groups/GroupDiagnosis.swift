// Explains why a group is lagging and suggests a fix. The first matching cause wins.

import AdminClient
import Basics
import ClientCore

struct GroupDiagnosis {
    var tone: Layout.Tone
    var text: Html

    init(_ report: GroupLagReport, now: Timestamp) {
        self =
            GroupDiagnosis.diagnoseState(report) ?? GroupDiagnosis.diagnoseStall(report, now: now)
            ?? GroupDiagnosis.diagnoseMembers(report, now: now)
            ?? GroupDiagnosis.diagnosePartitions(report) ?? GroupDiagnosis.diagnoseMissingCommits(report)
            ?? .diagnoseThroughput(report)
    }

    private init(_ tone: Layout.Tone, text: Html) {
        self.tone = tone
        self.text = text
    }

    /// Describes the lag and the age of the oldest unread record.
    private static func backlog(_ report: GroupLagReport) -> Html {
        let age: Html = report.age.map { ", the oldest for \(TimeExpression.text($0))" } ?? .none
        return "\(DisplayFormat.waiting(report.lag))\(age)"
    }

    private static func diagnoseState(_ report: GroupLagReport) -> GroupDiagnosis? {
        if let topic = report.group.redriveTopic {
            return GroupDiagnosis(
                .note,
                text: """
                    <strong>These offsets are marks.</strong> They say which <a href="dead-letters?name=\(query: topic)">dead letters of
                    \(topic)</a> were put back. Nobody reads with this group: leave it as it is.
                    """)
        }
        if let problem = report.history?.problem {
            return GroupDiagnosis(
                .bad, text: "<strong>The application cannot run.</strong> \(problem.reason)<br>\(problem.remedy)")
        }
        if report.group.state == "NotReady" {
            return GroupDiagnosis(
                .bad,
                text: "<strong>The group is not ready.</strong> The logs of its members say which topics do not fit.")
        }
        if report.isPaused {
            return GroupDiagnosis(
                .warning,
                text:
                    "<strong>The group is paused.</strong> \(backlog(report)). Its members read on when you resume it.")
        }
        guard !report.partitions.isEmpty else {
            return GroupDiagnosis(
                .note, text: "<strong>Nothing to read.</strong> The group has no members, and has committed nothing.")
        }
        guard report.lag > 0 else {
            return GroupDiagnosis(
                .good, text: "<strong>Up to date.</strong> The group has read all records of its partitions.")
        }
        return nil
    }

    private static func diagnoseStall(_ report: GroupLagReport, now: Timestamp) -> GroupDiagnosis? {
        let text = StallMessages(report: report, now: now)
        if let failing = text.failing { return GroupDiagnosis(.bad, text: failing) }
        guard !report.group.members.isEmpty else {
            return GroupDiagnosis(
                .bad,
                text: """
                    <strong>Nobody reads.</strong> The group has no members, and \(backlog(report)). Start its consumers.
                    \(lastLeave(report, now: now))
                    """)
        }
        guard isRebalancing(report.group) else { return text.hanging.map { GroupDiagnosis(.bad, text: $0) } }
        return text.blockingRebalance.map { GroupDiagnosis(.bad, text: $0) }
    }

    private static func diagnoseMembers(_ report: GroupLagReport, now: Timestamp) -> GroupDiagnosis? {
        if isRebalancing(report.group) {
            return GroupDiagnosis(
                .warning,
                text:
                    "<strong>A rebalance is going on</strong>, so that members wait for their partitions. \(lastEvent(report))"
            )
        }
        let rebalances = recentRebalances(report, now: now)
        if rebalances >= 4 {
            return GroupDiagnosis(
                .bad,
                text: """
                    <strong>One rebalance follows the other</strong>, \(rebalances) in the last ten minutes, and members read little
                    meanwhile. \(lastEvent(report)) The events below have the reasons.
                    """)
        }
        let staleMemberCount = (report.history?.members ?? [:]).count { $0.value.isStale }
        guard staleMemberCount > 0 else { return nil }
        return GroupDiagnosis(
            .warning,
            text: """
                <strong>\(DisplayFormat.count(staleMemberCount, singular: "member")) sent no heartbeat for long.</strong> Without one, others get the partitions soon.
                """)
    }

    private static func diagnosePartitions(_ report: GroupLagReport) -> GroupDiagnosis? {
        guard let row = report.partitions.first(where: { $0.lag > 0 && $0.owner == nil }) else { return nil }
        return GroupDiagnosis(
            .warning,
            text: """
                <strong>No member reads \(row.partition.description).</strong> The members have subscribed to other topics, or the group has
                just changed.
                """)
    }

    /// Reports a partition with lag and no commit for at least 10 seconds. Members may simply commit infrequently, so
    /// no cause is given yet.
    private static func diagnoseMissingCommits(_ report: GroupLagReport) -> GroupDiagnosis? {
        let longestStall = report.partitions.compactMap { row -> (partition: TopicPartition, time: Duration)? in
            guard row.lag > 0, let age = row.age, let progress = report.history?.timeSinceProgress[row.partition] else {
                return nil
            }
            return (row.partition, min(age, progress))
        }.max { $0.time < $1.time }
        guard let longestStall, longestStall.time >= .seconds(10) else { return nil }
        return GroupDiagnosis(
            .note,
            text: """
                <strong>Nothing was committed in \(longestStall.partition.description) for \(TimeExpression.text(longestStall.time)),</strong> though
                \(backlog(report)). After half a minute this page says whether a member hangs.
                """)
    }

    /// Compares the consume rate with the produce rate.
    private static func diagnoseThroughput(_ report: GroupLagReport) -> GroupDiagnosis {
        let backlog = backlog(report)
        guard let read = report.readRate, let write = report.writeRate else {
            return GroupDiagnosis(
                .note,
                text: "<strong>\(backlog).</strong> This page measures how fast the group reads: a few seconds more.")
        }
        let rates: Html = "It reads \(DisplayFormat.rate(read)), and \(DisplayFormat.rate(write)) come in."
        if report.lag < Int64(write * 15) {
            return GroupDiagnosis(.good, text: "<strong>Keeps up.</strong> \(backlog). \(rates)")
        }
        if read == 0 {
            return GroupDiagnosis(
                .bad,
                text: """
                    <strong>The group reads nothing.</strong> \(backlog). Its members are connected and commit nothing: their programs may hang,
                    or fail before they commit. Their logs say more.
                    """)
        }
        if let left = report.catchUpTime {
            return GroupDiagnosis(
                .note,
                text: "<strong>Catching up</strong>, in about \(TimeExpression.text(left)). \(backlog). \(rates)")
        }
        let advice: Html =
            report.activeMemberCount < report.partitions.count
            ? "Start more consumers: there are \(report.activeMemberCount) for \(report.partitions.count) partitions now."
            : "Each partition has its own consumer already: only faster ones help, or more partitions."
        return GroupDiagnosis(
            .bad, text: "<strong>The group reads too slowly.</strong> \(backlog). \(rates) \(advice)")
    }

    private static func isRebalancing(_ group: DescribedGroup) -> Bool {
        ["preparingrebalance", "completingrebalance", "assigning", "reconciling"].contains(group.state.lowercased())
    }

    private static func recentRebalances(_ report: GroupLagReport, now: Timestamp) -> Int {
        let events = report.history?.events ?? []
        // Ignore rebalances caused by pausing or resuming the group.
        return zip(events, events.dropFirst()).count { previous, event in
            event.kind == "rebalance-began" && !["paused", "resumed"].contains(previous.kind)
                && now.milliseconds - event.time.milliseconds < 600_000
        }
    }

    private static func lastEvent(_ report: GroupLagReport) -> Html {
        report.history?.events.last { !$0.reason.isEmpty }.map { "The last event: \($0.reason)." } ?? .none
    }

    private static func lastLeave(_ report: GroupLagReport, now: Timestamp) -> Html {
        guard let event = report.history?.events.last(where: { $0.kind == "member-left" || $0.kind == "member-fenced" })
        else {
            return .none
        }
        let reason: Html = event.reason.isEmpty || event.reason == "it left" ? .none : ": \(event.reason)"
        return
            " The last one left at \(DisplayFormat.time(event.time))\(reason).\(pollIntervalHint(before: event, report: report, now: now))"
    }

    /// Suggests that the member left because it exceeded max.poll.interval.ms, if it had stopped committing well
    /// before.
    private static func pollIntervalHint(before event: GroupHistoryEvent, report: GroupLagReport, now: Timestamp)
        -> Html
    {
        let timeSinceProgress = report.partitions.compactMap {
            $0.lag > 0 ? report.history?.timeSinceProgress[$0.partition] : nil
        }.min()
        let millisecondsSinceLeave = now.milliseconds - event.time.milliseconds
        guard let timeSinceProgress, timeSinceProgress.wholeMilliseconds - millisecondsSinceLeave > 60_000 else {
            return .none
        }
        let time = TimeExpression.text(
            Duration.milliseconds(timeSinceProgress.wholeMilliseconds - millisecondsSinceLeave))
        return " It had committed nothing for \(time): perhaps one record took longer than max.poll.interval.ms."
    }
}
