// What must be true of records in a share group, whatever happens to its leader, its members and its log:
//
// 1. Each offset of the window has one state.
// 2. Two members never have one record at once, while one leader lives.
// 3. A record whose acceptance was confirmed is never delivered again.
// 4. A record is passed over only if somebody has done it, or has given it up, or the log has it no more.
// 5. The stored start never falls.
// 6. While one leader lives, no record is delivered more often than the limit, but once more after the limit was lowered. Deliveries after
//    which it was accepted do not count.
// 7. When the faults end, all records are done.
// 8. The count of finished records is what a scan of the window counts.
// 9. Each record that is given up has its dead letter first.
// 10. What is stored is what the leader knows, when it writes nothing.
// 11. Of the records with one key, none is delivered before an earlier one is done.
// 12. No record comes back before its delay is over, also from a new leader where delays are stored.
// 13. No record gets a dead letter after its last member has accepted it.

import Basics
import Shares

final class ShareOracle {
    private(set) var violations: [String] = []
    /// Who has each record, and until when.
    private var held: [Int64: (member: Int, until: Instant)] = [:]
    private var accepted: Set<Int64> = []
    /// Records of which a member has said that they are done, without an answer: they may come again or not.
    private var perhapsDone: Set<Int64> = []
    private var letters: Set<Int64> = []
    /// Deliveries by the present leader, and by all.
    private var deliveries: [Int64: Int] = [:]
    private var delivered: Set<Int64> = []
    /// Records whose last member has accepted them.
    private var acceptedLast: Set<Int64> = []
    private var notBefore: [Int64: Instant] = [:]
    private var lastStart: Int64 = 0
    /// Whether it is stored where the group begins.
    private var hasBegun = false
    /// The highest limit since the present leader began.
    var deliveryCountLimit = 5
    var hasDeadLetters = false
    var isOrderedByKey = false
    var storesDelays = false

    func violate(_ text: String) { violations.append(text) }

    // MARK: Deliveries

    func deliver(_ offset: Int64, to member: Int, at now: Instant, until: Instant, _ log: ShareLog) {
        if let other = held[offset], other.until > now { violate("\(offset) is with \(other.member) and goes to \(member)") }
        if accepted.contains(offset) { violate("\(offset) was accepted and is delivered again") }
        if let time = notBefore.removeValue(forKey: offset), time > now {
            violate("\(offset) is delivered before its delay is over")
        }
        if !log.hasRecord(at: offset) { violate("\(offset) is delivered, and is no record") }
        checkOrder(offset, log)
        held[offset] = (member, until)
        delivered.insert(offset)
        if acceptedLast.remove(offset) != nil { deliveries[offset, default: 1] -= 1 }
        deliveries[offset, default: 0] += 1
        let count = deliveries[offset] ?? 0
        if count > deliveryCountLimit + 1 { violate("\(offset) is delivered \(count) times by one leader") }
    }

    private func checkOrder(_ offset: Int64, _ log: ShareLog) {
        guard isOrderedByKey, let key = log.keys[offset], key != 0 else { return }
        for earlier in min(lastStart, offset)..<offset where log.keys[earlier] == key && log.hasRecord(at: earlier) {
            if !isDone(earlier) { violate("\(offset) overtakes \(earlier), which has the same key") }
        }
    }

    /// Whether the record can be done, as far as anybody outside of the leader knows.
    private func isDone(_ offset: Int64) -> Bool {
        if accepted.contains(offset) || letters.contains(offset) { return true }
        return perhapsDone.contains(offset) || (!hasDeadLetters && delivered.contains(offset))
    }

    /// Whether the member has the record. Nobody else can say anything of it.
    func has(_ offset: Int64, _ member: Int) -> Bool { held[offset]?.member == member }

    /// The member has said something, and does not know yet whether it is stored.
    func say(_ type: AcknowledgeType, _ offset: Int64) {
        if type == .accept || type == .gap { perhapsDone.insert(offset) }
        if type == .accept { acceptedLast.insert(offset) } else { acceptedLast.remove(offset) }
    }

    /// The member knows that its acknowledgement is stored. `time` is the end of the delay of a released record.
    func confirm(_ type: AcknowledgeType, _ offset: Int64, notBefore time: Instant?) {
        held[offset] = nil
        if type == .accept { accepted.insert(offset) }
        if type == .release { notBefore[offset] = time }
    }

    func renew(_ offset: Int64, until: Instant) { if let holder = held[offset] { held[offset] = (holder.member, until) } }

    /// The connection of the member has ended.
    func release(_ member: Int) { held = held.filter { $0.value.member != member } }

    /// The locks of these records have ended.
    func expire(at now: Instant) { held = held.filter { $0.value.until > now } }

    func writeLetter(_ offset: Int64) {
        if acceptedLast.contains(offset) { violate("\(offset) was accepted, and gets a dead letter") }
        letters.insert(offset)
    }

    func endLeader() {
        (held, deliveries, acceptedLast) = ([:], [:], [])
        if !storesDelays { notBefore = [:] }
    }

    // MARK: The window

    /// Compares the window with the log and with what is stored.
    func check(_ window: SharePartition, _ store: ShareStore, _ log: ShareLog, now: Instant) {
        if !hasBegun, let start = store.startOffset {
            (hasBegun, lastStart) = (true, start)
            for offset in delivered.sorted() where offset < start && log.hasRecord(at: offset) { checkDone(offset) }
        }
        let stored = store.startOffset ?? 0
        if stored < lastStart { violate("the stored start fell from \(lastStart) to \(stored)") }
        for offset in lastStart..<max(lastStart, stored) where log.hasRecord(at: offset) { checkDone(offset) }
        lastStart = max(stored, lastStart)
        let counts = window.counts
        let total = counts.unfinished + counts.complete
        if Int64(total) != window.endOffset - window.startOffset { violate("the window has \(total) states for its offsets") }
        guard !window.isWriting, !window.needsWrite else { return }
        for offset in window.startOffset..<window.endOffset where offset >= stored {
            guard let (state, _) = window.state(of: offset) else { return violate("\(offset) has no state") }
            let known = store.records[offset]?.state ?? .available
            guard known.isFinal != state.isFinal, log.hasRecord(at: offset) else { continue }
            // A write whose answer was lost has stored what the leader took back.
            if state.isFinal || !isDone(offset) { violate("\(offset) is \(state), and stored as \(known)") }
        }
    }

    private func checkDone(_ offset: Int64) {
        if !isDone(offset) { violate("\(offset) was passed over, and nobody has done it") }
    }
}
