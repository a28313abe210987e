// Messages for the group page about members that make no progress. Only a member's own log identifies the offending
// record, because it may have fetched many before failing. The messages therefore list candidates and let the operator
// choose the offset to skip to.

import AdminClient
import Basics
import ClientCore

struct StallMessages {
    let report: GroupLagReport
    let now: Timestamp

    /// Describes members that repeatedly join and leave without progress, if any.
    var failing: Html? {
        for stall in report.stalls {
            guard case .departures(let count) = stall.cause else { continue }
            return """
                <strong>Members fail again and again.</strong> \(DisplayFormat.count(count)) have gone since \(time(stall)), and none has
                come further. They may fail at \(candidates(stall)). Their logs say why. \(skipRecordLinks(stall))
                \(report.group.members.isEmpty ? "Now the group has no members." : Html.none)
                """
        }
        return nil
    }

    /// Describes members that are connected but not committing.
    var hanging: Html? {
        let texts = report.stalls.prefix(3).compactMap { stall -> Html? in
            guard let member = stall.member else { return nil }
            let symptom: Html =
                stall.progressesElsewhere
                ? "does not get further in \(stall.candidates[0].partition.description)" : "stands still"
            return """
                <strong>\(member.clientId) \(symptom).</strong> It has committed nothing\(stall.progressesElsewhere ? " there" : Html.none) since
                \(time(stall)), though records wait. It may hang at \(candidates(stall)). Its log says at which.
                \(skipRecordLinks(stall)) Then restart the member: before, another one would get the same record.
                """
        }
        return texts.isEmpty ? nil : texts.joined(by: "<br>")
    }

    /// Describes members that are blocking a rebalance, if any.
    var blockingRebalance: Html? {
        guard let history = report.history,
            let start = history.events.last(where: { $0.kind == "rebalance-began" })?.time
        else {
            return nil
        }
        let time = Duration.milliseconds(now.milliseconds - start.milliseconds)
        let late = report.group.members.filter { history.members[$0.id]?.isAwaited ?? false }
        guard time > .seconds(10), !late.isEmpty else { return nil }
        return """
            <strong>All members wait for \(late.prefix(3).map(\.clientId).joined(separator: ", ")).</strong> A rebalance has been going
            on for \(TimeExpression.text(time)), and nobody reads before its end. That member may hang: restart it.
            """
    }

    private func time(_ stall: GroupStall) -> Html {
        let start = (now.milliseconds - stall.duration.wholeMilliseconds) / 1000 * 1000
        return "\(DisplayFormat.time(Timestamp(milliseconds: start))), for \(TimeExpression.text(stall.duration))"
    }

    private func candidates(_ stall: GroupStall) -> Html {
        let links = stall.candidates.prefix(6).map { RecordPage.link($0.partition, offset: $0.offset) }
        let rest = stall.candidates.count - links.count
        return stall.candidates.count == 1
            ? "the record at \(links.joined()), or soon after it"
            : "one of these records, or soon after: \(links.joined(by: ", "))\(rest > 0 ? " and \(rest) more" : Html.none)"
    }

    private func skipRecordLinks(_ stall: GroupStall) -> Html {
        let links = stall.candidates.prefix(3).map { candidate -> Html in
            let url: Html = "group-offsets?name=\(query: report.group.id)&amp;topic=\(query: candidate.partition.topic)"
            return """
                <a href="\(url)&amp;partition=\(candidate.partition.partition)&amp;to=offset">go on behind it in
                \(candidate.partition.description)</a>
                """
        }
        return links.isEmpty ? .none : "If a record is bad, \(links.joined(by: " or "))."
    }
}
