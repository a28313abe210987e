// Tests how repeated events in a group's history are collapsed for display.

import AdminClient
import Basics
import ClientCore
import Testing

@Suite struct GroupEventRunTests {
    private func history(_ events: [(kind: String, reason: String)]) -> GroupHistory {
        var history = GroupHistory()
        history.events = events.enumerated().map { index, event in
            GroupHistoryEvent(
                number: Int64(index), time: Timestamp(milliseconds: Int64(index)), kind: event.kind,
                member: "m\(index)", reason: event.reason)
        }
        return history
    }

    private func visit(_ generation: Int, _ client: String = "a") -> [(kind: String, reason: String)] {
        let rebalance = "generation \(generation), after \(generation * 7) ms"
        return [("member-joined", client), ("rebalance-ended", rebalance), ("member-left", client)]
    }

    @Test func `a repeating event sequence collapses into its last occurrence`() {
        let runs = history([("paused", "")] + (1...5).flatMap { visit($0) } + [("resumed", "")]).runs
        #expect(runs.map(\.count) == [1, 5, 1] && runs.map(\.events.count) == [1, 3, 1])
        #expect(runs[1].since == Timestamp(milliseconds: 1) && runs[1].events[0].number == 13)
        #expect(runs[1].text?.contains("3 events have occurred 5 times") == true && runs[0].text == nil)
    }

    @Test func `a repeating single event collapses into one entry`() {
        let runs = history(Array(repeating: ("member-fenced", "late"), count: 9)).runs
        #expect(runs.map(\.count) == [9] && runs[0].events.map(\.number) == [8])
    }

    @Test func `other events stay as they are`() {
        let events = visit(1) + visit(2) + visit(3, "b") + visit(4, "c")
        let runs = history(events).runs
        #expect(runs.flatMap(\.events).map(\.number) == Array(0..<12) && runs.allSatisfy { $0.text == nil })
        #expect(history([]).runs.isEmpty)
    }
}
