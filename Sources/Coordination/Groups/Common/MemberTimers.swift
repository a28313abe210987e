// Member timeouts for consumer, share and streams groups. They are not persisted, and restart when a coordinator loads
// the group.
//
// `next` is a lower bound on the earliest deadline, because keeping it exact would require a scan on every heartbeat.
// If it is too early, `takeExpired` returns nothing and recomputes it.

package import Basics

/// Deadlines by member and kind.
package struct MemberTimers: Sendable, Equatable {
    enum Kind: Int8, Sendable {
        /// The deadline for the next heartbeat.
        case session
        /// The deadline for revoking partitions.
        case rebalance
        /// The deadline for a classic member to rejoin.
        case join
        /// The deadline for a classic member to send SyncGroup.
        case sync
        /// The deadline for a classic member to join with its newly issued member ID.
        case firstJoin
    }

    struct Key: Hashable, Comparable, Sendable {
        var memberId: String
        var kind: Kind

        static func < (left: Key, right: Key) -> Bool {
            (left.memberId, left.kind.rawValue) < (right.memberId, right.kind.rawValue)
        }
    }

    private var deadlines: [Key: Instant] = [:]
    /// Each member's epoch when its rebalance timer started. The member must advance past it before the timer fires.
    private var epochs: [String: Int32] = [:]
    package private(set) var next: Instant?

    package init() {}

    mutating func set(_ kind: Kind, memberId: String, deadline: Instant) {
        deadlines[Key(memberId: memberId, kind: kind)] = deadline
        next = next.map { min($0, deadline) } ?? deadline
    }

    /// Postpones a deadline, if there is one before `instant`.
    mutating func postpone(_ kind: Kind, memberId: String, until instant: Instant) {
        let key = Key(memberId: memberId, kind: kind)
        if let known = deadlines[key], known < instant { deadlines[key] = instant }
    }

    mutating func setRebalance(_ memberId: String, epoch: Int32, deadline: Instant) {
        epochs[memberId] = epoch
        set(.rebalance, memberId: memberId, deadline: deadline)
    }

    func rebalanceEpoch(_ memberId: String) -> Int32? { epochs[memberId] }

    func has(_ kind: Kind, memberId: String) -> Bool { deadlines[Key(memberId: memberId, kind: kind)] != nil }

    mutating func cancel(_ kind: Kind, memberId: String) { deadlines[Key(memberId: memberId, kind: kind)] = nil }

    mutating func forget(_ memberId: String) {
        for kind in [Kind.session, .rebalance, .join, .sync, .firstJoin] { cancel(kind, memberId: memberId) }
        epochs[memberId] = nil
    }

    /// Whether a deadline has passed. Afterwards `next` is exact.
    mutating func isDue(_ now: Instant) -> Bool {
        next = deadlines.values.min()
        return next.map { $0 <= now } ?? false
    }

    /// Removes and returns the timeouts that have passed, sorted by member.
    mutating func takeExpired(_ now: Instant) -> [Key] {
        guard let next, next <= now else { return [] }
        let takeExpired = deadlines.filter { $0.value <= now }.keys.sorted()
        for key in takeExpired { deadlines[key] = nil }
        self.next = deadlines.values.min()
        return takeExpired
    }
}
