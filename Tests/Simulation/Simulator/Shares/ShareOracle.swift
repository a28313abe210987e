// Checks the invariants of a share partition under leader, member and log faults:
//
// 1. Each in-flight offset has one state.
// 2. Under one leader, a record is never acquired by two members at once.
// 3. A record whose acceptance was confirmed is never delivered again.
// 4. The start offset passes only records that were acknowledged, discarded or removed from the log.
// 5. The persisted start offset never decreases.
// 6. Under one leader, deliveries do not exceed the limit, except by one after it is lowered. Accepted deliveries are
//    not counted.
// 7. After the faults, all records complete.
// 8. The completed count matches a scan of the in-flight records.
// 9. A record is dead-lettered before it is discarded.
// 10. With no write pending, the persisted state matches the leader's.
// 11. A record is not delivered until earlier records with its key are complete.
// 12. A record is not redelivered before its retry delay ends, even by a new leader if delays are persisted.
// 13. A record that its last consumer accepted is not dead-lettered.

import Basics
import ShareGroups

final class ShareOracle {
    private(set) var violations: [String] = []
    /// The member that has acquired each record, and the lock's expiry.
    private var acquired: [Int64: (member: Int, until: Instant)] = [:]
    private var accepted: Set<Int64> = []
    /// Records acknowledged without a response. They may or may not be redelivered.
    private var perhapsDone: Set<Int64> = []
    private var deadLetters: Set<Int64> = []
    /// Deliveries by the present leader, and by all.
    private var deliveries: [Int64: Int] = [:]
    private var delivered: Set<Int64> = []
    /// Records whose last member has accepted them.
    private var acceptedLast: Set<Int64> = []
    private var notBefore: [Int64: Instant] = [:]
    private var lastStart: Int64 = 0
    /// Whether the initial start offset has been persisted.
    private var hasBegun = false
    /// The highest limit since the present leader began.
    var deliveryCountLimit = 5
    var hasDeadLetters = false
    var isOrderedByKey = false
    var storesDelays = false

    func recordViolation(_ text: String) { violations.append(text) }

    // MARK: Deliveries

    func deliver(_ offset: Int64, to member: Int, at now: Instant, until: Instant, log: ShareLog) {
        if let other = acquired[offset], other.until > now {
            recordViolation("\(offset) is with \(other.member) and goes to \(member)")
        }
        if accepted.contains(offset) { recordViolation("\(offset) was accepted and is delivered again") }
        if let time = notBefore.removeValue(forKey: offset), time > now {
            recordViolation("\(offset) is delivered before its delay is over")
        }
        if !log.hasRecord(at: offset) { recordViolation("\(offset) is delivered, and is no record") }
        checkOrder(offset, log: log)
        acquired[offset] = (member, until)
        delivered.insert(offset)
        if acceptedLast.remove(offset) != nil { deliveries[offset, default: 1] -= 1 }
        deliveries[offset, default: 0] += 1
        let count = deliveries[offset] ?? 0
        if count > deliveryCountLimit + 1 { recordViolation("\(offset) is delivered \(count) times by one leader") }
    }

    private func checkOrder(_ offset: Int64, log: ShareLog) {
        guard isOrderedByKey, let key = log.keys[offset], key != 0 else { return }
        for earlier in min(lastStart, offset)..<offset where log.keys[earlier] == key && log.hasRecord(at: earlier) {
            if !isDone(earlier) { recordViolation("\(offset) overtakes \(earlier), which has the same key") }
        }
    }

    /// Whether the record can be done, as far as anybody outside of the leader knows.
    private func isDone(_ offset: Int64) -> Bool {
        if accepted.contains(offset) || deadLetters.contains(offset) { return true }
        return perhapsDone.contains(offset) || (!hasDeadLetters && delivered.contains(offset))
    }

    /// Whether the member has acquired the record, and so may acknowledge it.
    func has(_ offset: Int64, member: Int) -> Bool { acquired[offset]?.member == member }

    /// Records an acknowledgement that is not yet known to be persisted.
    func acknowledge(_ type: AcknowledgeType, offset: Int64) {
        if type == .accept || type == .gap { perhapsDone.insert(offset) }
        if type == .accept { acceptedLast.insert(offset) } else { acceptedLast.remove(offset) }
    }

    /// The member knows that its acknowledgement is stored. `time` is the end of the delay of a released record.
    func confirm(_ type: AcknowledgeType, offset: Int64, notBefore time: Instant?) {
        acquired[offset] = nil
        if type == .accept { accepted.insert(offset) }
        if type == .release { notBefore[offset] = time }
    }

    func renew(_ offset: Int64, until: Instant) {
        if let holder = acquired[offset] { acquired[offset] = (holder.member, until) }
    }

    /// The connection of the member has ended.
    func release(_ member: Int) { acquired = acquired.filter { $0.value.member != member } }

    /// The locks of these records have ended.
    func expire(at now: Instant) { acquired = acquired.filter { $0.value.until > now } }

    func writeDeadLetter(_ offset: Int64) {
        if acceptedLast.contains(offset) { recordViolation("\(offset) was accepted, and gets a dead letter") }
        deadLetters.insert(offset)
    }

    func endLeader() {
        acquired = [:]
        deliveries = [:]
        acceptedLast = []
        if !storesDelays { notBefore = [:] }
    }

    // MARK: The window

    /// Compares the window with the log and with what is stored.
    func check(_ window: SharePartition, store: ShareStore, log: ShareLog, now: Instant) {
        if !hasBegun, let start = store.startOffset {
            hasBegun = true
            lastStart = start
            for offset in delivered.sorted() where offset < start && log.hasRecord(at: offset) { checkDone(offset) }
        }
        let stored = store.startOffset ?? 0
        if stored < lastStart { recordViolation("the stored start fell from \(lastStart) to \(stored)") }
        for offset in lastStart..<max(lastStart, stored) where log.hasRecord(at: offset) { checkDone(offset) }
        lastStart = max(stored, lastStart)
        let counts = window.counts
        let total = counts.unfinished + counts.complete
        if Int64(total) != window.endOffset - window.startOffset {
            recordViolation("the window has \(total) states for its offsets")
        }
        guard !window.isWriting, !window.needsWrite else { return }
        for offset in window.startOffset..<window.endOffset where offset >= stored {
            guard let (state, _) = window.state(of: offset) else { return recordViolation("\(offset) has no state") }
            let known = store.records[offset]?.state ?? .available
            guard known.isFinal != state.isFinal, log.hasRecord(at: offset) else { continue }
            // A write whose response was lost may have persisted state that the leader rolled back.
            if state.isFinal || !isDone(offset) { recordViolation("\(offset) is \(state), and stored as \(known)") }
        }
    }

    private func checkDone(_ offset: Int64) {
        if !isDone(offset) { recordViolation("\(offset) was passed over, and nobody has done it") }
    }
}
