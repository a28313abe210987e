// Records that are handed out one by one, for as long as their holder likes: so do queues of AMQP. What becomes of such a record takes effect
// at once, and is stored with the next write.

import Basics
import Coordination

extension SharePartition {
    /// No member of a share group has this number.
    private static let cursorHolder: Int32 = -1

    /// The first record that waits for a holder, if the log has one there.
    var firstReady: Int64 { runs.first(.deliverable)?.first ?? endOffset }

    /// Returns how often a record that waits was delivered; nil if it does not wait.
    func deliveryCount(ofReady offset: Int64) -> Int16? {
        guard offset < endOffset else { return 0 }
        guard let run = runs.run(from: offset), run.first <= offset, run.condition.isDeliverable else { return nil }
        return run.condition.deliveryCount
    }

    /// Returns false if the record does not wait.
    mutating func hold(_ offset: Int64) -> Bool {
        guard let count = deliveryCount(ofReady: offset) else { return false }
        var held = ShareCondition()
        (held.state, held.holder, held.lockEnd) = (.acquired, SharePartition.cursorHolder, .distantFuture)
        held.deliveryCount = min(count, .max - 1) + 1
        if offset >= endOffset {
            extend(through: offset - 1)
            extend(through: offset, held)
        } else {
            runs.change([offset...offset], { $0 }) { condition, _ in
                // The next write has how often it has come back.
                (held.expiry, held.storage) = (condition.expiry, condition.storage)
                condition = held
            }
        }
        return true
    }

    /// The held records of `ranges` wait again. Unless they `wereSent`, that was no delivery.
    mutating func release(held ranges: [ClosedRange<Int64>], wereSent: Bool) {
        changeHeld(ranges) { condition in
            (condition.state, condition.holder, condition.lockEnd) = (.available, 0, .none)
            if !wereSent { condition.deliveryCount -= 1 }
        }
    }

    /// The held records of `ranges` are done; with a cause they get dead letters, if the group has a topic for them.
    mutating func finish(held ranges: [ClosedRange<Int64>], _ cause: DeadLetterCause?) {
        let settings = settings
        changeHeld(ranges) { condition in
            if let cause, settings.hasDeadLetters { return settings.giveUp(&condition, cause) }
            condition.archive()
            condition.state = .acknowledged
        }
    }

    private mutating func changeHeld(_ ranges: [ClosedRange<Int64>], _ change: (inout ShareCondition) -> Void) {
        // The log may have lost them meanwhile.
        let known = ranges.filter { $0.upperBound >= startOffset }.map { max($0.lowerBound, startOffset)...$0.upperBound }
        runs.change(known, { $0 }) { condition, _ in
            guard condition.state == .acquired, condition.holder == SharePartition.cursorHolder else { return }
            change(&condition)
            condition.storage = .changed
        }
    }

    /// All records below `end` that wait are done.
    mutating func purge(below end: Int64) {
        extend(through: end - 1)
        runs.changeAll(.available) { $0.condition.archive() }
    }
}
