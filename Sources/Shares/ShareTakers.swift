// The members that ask one partition for records, and which of them gets what: a record that has failed goes to another member, a queue gives
// each its share, and a group with `martlet.share.single.active` gives all to one.

package import Basics
import Configuration
import Environment

package struct ShareTakers: Sendable {
    /// A member that has asked so recently will ask again.
    private static let pauseMax = Duration.seconds(2)

    /// When each holder has asked last, or until when it waits.
    private var seenUntil: [Int32: Instant] = [:]
    /// The only holder that gets records, in a group that has one. It is in `seenUntil`.
    package private(set) var active: Int32?

    package init() {}

    var count: Int { seenUntil.count }

    package mutating func see(_ holder: Int32, until time: Instant) { seenUntil[holder] = time }

    /// A holder has acknowledged records.
    mutating func seeAgain(_ holder: Int32, at now: Instant) { if seenUntil[holder] ?? now < now { seenUntil[holder] = now } }

    package mutating func remove(_ holder: Int32) {
        seenUntil[holder] = nil
        if active == holder { active = nil }
    }

    /// Whether another holder asks for records, or will when it has done those that it `holds`.
    package func hasOther(than holder: Int32, at now: Instant, holds: ([Int32]) -> Bool) -> Bool {
        let others = seenUntil.filter { $0.key != holder }
        return others.values.contains { now < $0 + ShareTakers.pauseMax } || holds(Array(others.keys))
    }

    /// Makes the holder that has been here longest the active one, if there is none or it was not seen for `silence`. Nobody takes over while
    /// records are acquired: they may come back, and are the next ones then.
    package mutating func chooseActive(at now: Instant, silence: Duration, hasAcquired: Bool) {
        guard !hasAcquired, active.flatMap({ seenUntil[$0] }).map({ $0 + silence <= now }) ?? true else { return }
        active = seenUntil.filter { now < $0.value + ShareTakers.pauseMax }.keys.min()
    }
}

extension SharePartitionLeader {
    /// What `holder` may take now; nil if it stands by.
    func share(of holder: Int32, _ budget: ShareBudget) -> ShareBudget? {
        guard !group.settings.hasSingleActive else {
            let before = takers.active
            takers.chooseActive(at: loop.now, silence: window.settings.lockDuration, hasAcquired: window.counts.acquired > 0)
            if takers.active != before { group.serveParked() }
            return takers.active == holder ? budget : nil
        }
        guard queue.isQueue, takers.count > 1 else { return budget }
        // Else the first member takes all of a short queue, while the others have nothing to do.
        let waiting = Int(readableEnd.rawValue - window.passedOffset) - window.counts.delayed
        var share = budget
        (share.records, share.isExact) = (max(1, (waiting + takers.count - 1) / takers.count), true)
        return share.records < budget.records ? share : budget
    }

    /// Returns `holder` if the records that it had last are for other members; else nil.
    func avoided(_ holder: Int32) -> Int32? {
        guard window.counts.available > 0, !group.settings.hasSingleActive else { return nil }
        return takers.hasOther(than: holder, at: loop.now) { window.heldCount(by: $0) > 0 } ? holder : nil
    }
}
