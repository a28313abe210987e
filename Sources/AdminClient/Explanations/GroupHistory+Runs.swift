// What happens to a group again and again is one entry for people: a member that starts, fails at a record and leaves would
// otherwise fill the history with the same events.

package import Basics

/// An event of a group, or the last ones of several that came in the same order again and again.
package struct GroupEventRun: Sendable {
    package var events: [GroupHistoryEvent]
    /// How often they came, one after the other.
    package var count = 1
    /// When they came for the first time.
    package var since: Timestamp

    /// Nil if they came only once.
    package var text: String? {
        guard count > 1 else { return nil }
        guard events.count > 1 else { return "the same event came \(count) times since then; here is the last one" }
        return "the same \(events.count) events came \(count) times since then; here are the last ones"
    }
}

extension GroupHistory {
    /// The most events that are looked for as one sequence. A start and an end of a member are six.
    private static let lengthMax = 8
    /// Fewer are easier to read one by one.
    private static let countMin = 3

    /// The events, oldest first.
    package var runs: [GroupEventRun] {
        let keys = events.map(\.key)
        var runs: [GroupEventRun] = []
        var end = events.count
        while end > 0 {
            var (length, count) = (1, 1)
            for other in 1...GroupHistory.lengthMax {
                let found = GroupHistory.repetitions(of: other, before: end, in: keys)
                if found >= GroupHistory.countMin, found * other > length * count { (length, count) = (other, found) }
            }
            let begin = end - length * count
            runs.append(GroupEventRun(events: Array(events[(end - length)..<end]), count: count, since: events[begin].time))
            end = begin
        }
        return runs.reversed()
    }

    /// How often the last `length` keys before `end` stand there one after the other.
    private static func repetitions(of length: Int, before end: Int, in keys: [String]) -> Int {
        guard length <= end else { return 0 }
        let last = keys[(end - length)..<end]
        var begin = end - length
        while begin >= length, keys[(begin - length)..<begin].elementsEqual(last) { begin -= length }
        return (end - begin) / length
    }
}

extension GroupHistoryEvent {
    /// What two events have in common that tell the same. Rebalances have numbers and times in their reasons.
    fileprivate var key: String { kind + " " + (kind.hasPrefix("rebalance-") ? reason.filter { !$0.isNumber } : reason) }
}
