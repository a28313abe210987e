// Collapses repeated event sequences in a group's history for display. A crash-looping member would otherwise fill the
// history with the same events.

package import Basics

/// A single group event, or the last occurrence of a repeated event sequence.
package struct GroupEventRun: Sendable {
    package var events: [GroupHistoryEvent]
    /// The number of consecutive occurrences.
    package var count = 1
    /// The time of the first occurrence.
    package var since: Timestamp

    /// Describes the repetition. Nil for a single occurrence.
    package var text: String? {
        guard count > 1 else { return nil }
        guard events.count > 1 else {
            return "the same event has occurred \(count) times since then; showing the latest"
        }
        return "the same \(events.count) events have occurred \(count) times since then; showing the latest"
    }
}

extension GroupHistory {
    /// The longest sequence to detect. A member joining and leaving produces six events.
    private static let maxLength = 8
    /// Sequences with fewer occurrences are easier to read uncollapsed.
    private static let minCount = 3

    /// The events, oldest first.
    package var runs: [GroupEventRun] {
        let keys = events.map(\.key)
        var runs: [GroupEventRun] = []
        var end = events.count
        while end > 0 {
            var length = 1
            var count = 1
            for candidateLength in 1...GroupHistory.maxLength {
                let found = GroupHistory.repetitions(of: candidateLength, before: end, in: keys)
                if found >= GroupHistory.minCount, found * candidateLength > length * count {
                    length = candidateLength
                    count = found
                }
            }
            let begin = end - length * count
            runs.append(
                GroupEventRun(events: Array(events[(end - length)..<end]), count: count, since: events[begin].time))
            end = begin
        }
        return runs.reversed()
    }

    /// Counts consecutive occurrences of the `length` keys that precede `end`.
    private static func repetitions(of length: Int, before end: Int, in keys: [String]) -> Int {
        guard length <= end else { return 0 }
        let last = keys[(end - length)..<end]
        var begin = end - length
        while begin >= length, keys[(begin - length)..<begin].elementsEqual(last) { begin -= length }
        return (end - begin) / length
    }
}

extension GroupHistoryEvent {
    /// Equal for equivalent events. Ignores digits in rebalance reasons, which contain varying numbers and times.
    fileprivate var key: String {
        kind + " " + (kind.hasPrefix("rebalance-") ? reason.filter { !$0.isNumber } : reason)
    }
}
