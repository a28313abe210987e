// Tracks a channel's outstanding publisher confirms, by run.

import Basics

struct ConfirmTracker {
    typealias Confirm = (tag: UInt64, isStored: Bool, isMultiple: Bool)

    /// The first tag of each run whose confirms have not been sent.
    private var outstanding = SortedDictionary<UInt64, Void>()
    private var nextTag: UInt64 = 1
    /// The completed runs among them.
    private var due: [(tags: Range<UInt64>, outcome: RunOutcome)] = []

    var hasDue: Bool { !due.isEmpty }

    /// Returns the tags of a new run.
    mutating func add(count: Int) -> Range<UInt64> {
        let tags = nextTag..<nextTag + UInt64(count)
        outstanding[tags.lowerBound] = ()
        nextTag = tags.upperBound
        return tags
    }

    mutating func finish(_ tags: Range<UInt64>, outcome: RunOutcome) { due.append((tags, outcome)) }

    /// Returns the confirms to send, in order. Acks are combined when no earlier publish is pending.
    mutating func takeDue() -> [Confirm] {
        var confirms: [Confirm] = []
        var canMergeWithLast = false
        for (tags, outcome) in exchange(&due, with: []).sorted(by: { $0.tags.lowerBound < $1.tags.lowerBound }) {
            let isOldest = outstanding.first?.key == tags.lowerBound
            outstanding[tags.lowerBound] = nil
            for (index, tag) in tags.enumerated() {
                let isStored = outcome[index] == .stored
                if isOldest, isStored, canMergeWithLast {
                    confirms[confirms.count - 1] = (tag, true, true)
                } else {
                    confirms.append((tag, isStored, false))
                }
                canMergeWithLast = isOldest && isStored
            }
        }
        return confirms
    }
}
