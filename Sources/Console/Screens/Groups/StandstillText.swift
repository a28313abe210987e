// What a group page says of members that make no progress. The record at fault is known to their logs alone: a member may have fetched
// many before it fails. So the page names where to look, and leaves it to people to name the record behind which the group goes on.

import AdminClient
import Basics
import Client

struct StandstillText {
    let report: GroupLagReport
    let now: Timestamp

    /// Members that come and go, and get no further. Nil if there are none.
    var failing: Html? {
        for standstill in report.standstills {
            guard case .departures(let count) = standstill.cause else { continue }
            return """
                <strong>Members fail again and again.</strong> \(Figures.count(count)) have gone since \(time(standstill)), and none has
                come further. They may fail at \(candidates(standstill)). Their logs say why. \(way(standstill))
                \(report.group.members.isEmpty ? "Now the group has no members." : Html.none)
                """
        }
        return nil
    }

    /// Members that are there and commit nothing.
    var hanging: Html? {
        let texts = report.standstills.prefix(3).compactMap { standstill -> Html? in
            guard let member = standstill.member else { return nil }
            let place: Html =
                standstill.readsElsewhere
                ? "does not get further in \(standstill.candidates[0].partition.description)" : "stands still"
            return """
                <strong>\(member.clientId) \(place).</strong> It has committed nothing\(standstill.readsElsewhere ? " there" : Html.none) since
                \(time(standstill)), though records wait. It may hang at \(candidates(standstill)). Its log says at which.
                \(way(standstill)) Then restart the member: before, another one would get the same record.
                """
        }
        return texts.isEmpty ? nil : texts.joined(by: "<br>")
    }

    /// Members that hold up a rebalance.
    var awaited: Html? {
        guard let history = report.history, let begin = history.events.last(where: { $0.kind == "rebalance-began" })?.time else {
            return nil
        }
        let time = Duration.milliseconds(now.milliseconds - begin.milliseconds)
        let late = report.group.members.filter { history.members[$0.id]?.isAwaited ?? false }
        guard time > .seconds(10), !late.isEmpty else { return nil }
        return """
            <strong>All members wait for \(late.prefix(3).map(\.clientId).joined(separator: ", ")).</strong> A rebalance has been going
            on for \(TimeExpression.text(time)), and nobody reads before its end. That member may hang: restart it.
            """
    }

    private func time(_ standstill: GroupStandstill) -> Html {
        let begin = (now.milliseconds - standstill.duration.wholeMilliseconds) / 1000 * 1000
        return "\(Figures.time(Timestamp(milliseconds: begin))), for \(TimeExpression.text(standstill.duration))"
    }

    private func candidates(_ standstill: GroupStandstill) -> Html {
        let links = standstill.candidates.prefix(6).map { RecordPage.link($0.partition, $0.offset) }
        let rest = standstill.candidates.count - links.count
        return standstill.candidates.count == 1
            ? "the record at \(links.joined()), or soon after it"
            : "one of these records, or soon after: \(links.joined(by: ", "))\(rest > 0 ? " and \(rest) more" : Html.none)"
    }

    private func way(_ standstill: GroupStandstill) -> Html {
        let links = standstill.candidates.prefix(3).map { place -> Html in
            let address: Html = "group-offsets?name=\(query: report.group.id)&amp;topic=\(query: place.partition.topic)"
            return """
                <a href="\(address)&amp;partition=\(place.partition.partition)&amp;to=offset">go on behind it in
                \(place.partition.description)</a>
                """
        }
        return links.isEmpty ? .none : "If a record is bad, \(links.joined(by: " or "))."
    }
}
