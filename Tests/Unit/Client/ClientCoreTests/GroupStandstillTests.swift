// Tests that the diagnosis of a stalled group distinguishes failing members from stopped members.

import AdminClient
import Basics
import ClientCore
import Testing

@Suite struct GroupStandstillTests {
    private let partition = TopicPartition("t", 0)

    /// Returns the causes at second 100, which is 60 seconds after the last progress.
    private func causes(_ events: [(second: Int64, kind: String, member: String)], skewMs: Int64? = nil) -> [GroupStall
        .Cause]
    {
        var history = GroupHistory()
        if skewMs != nil { history.time = Timestamp(milliseconds: 100_000) }
        history.timeSinceProgress[partition] = .seconds(60)
        history.events = events.enumerated().map { index, event in
            GroupHistoryEvent(
                number: Int64(index), time: Timestamp(milliseconds: event.second * 1000), kind: event.kind,
                member: event.member, reason: "")
        }
        let unread = LaggingPartition(partition: partition, next: Offset(7), age: .seconds(90), owner: nil)
        return GroupStall.detect([unread], history: history, now: Timestamp(milliseconds: 100_000 + (skewMs ?? 0))).map(
            \.cause)
    }

    @Test func `members that join and leave without progress are reported as failing`() {
        let visits = ["a", "b", "c"].enumerated().flatMap { index, member in
            let joined = Int64(30 + index * 20)
            let fenced = joined + 11
            return [
                (second: joined, kind: "member-joined", member: member),
                (second: fenced, kind: "member-fenced", member: member),
            ]
        }
        #expect(causes(visits) == [.departures(3)])
        #expect(causes(visits, skewMs: 30_000) == [.departures(3)])
    }

    @Test func `the members of a group that was stopped have not failed`() {
        let joined = ["a", "b", "c", "d"].map { (second: Int64(1), kind: "member-joined", member: $0) }
        let left = ["a", "b", "c", "d"].map { (second: Int64(50), kind: "member-left", member: $0) }
        #expect(causes(joined + left).isEmpty)
    }
}
