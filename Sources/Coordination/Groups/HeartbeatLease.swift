// A heartbeat lease lets a connection respond to heartbeats on the coordinator's behalf.
//
// While a group is unchanged, a member's heartbeats are identical and get identical responses. The connection repeats
// the leased response and records the time, without a message to the coordinator's event loop.
//
// Invariant: the lease ends before any change to the group becomes visible. The coordinator then reads the last
// heartbeat time, so it behaves as it would without leases.

package import Basics
import Synchronization

/// The coordinator and one connection share this object, each on its event loop.
package final class HeartbeatLease: Sendable {
    private static let ended = Int64.min

    /// The time of the last heartbeat; `ended` after the end of the lease.
    private let heartbeatAt: Atomic<Int64>
    private let limit: Instant

    /// Creates a lease that ends at `limit` at the latest.
    init(heardAt: Instant, limit: Instant) {
        self.heartbeatAt = Atomic(heardAt.nanoseconds)
        self.limit = limit
    }

    /// Records a heartbeat like the last one. Returns false if the lease has ended: then the coordinator must respond.
    package func renew(at now: Instant) -> Bool {
        guard now < limit else { return false }
        var known = heartbeatAt.load(ordering: .relaxed)
        while known != HeartbeatLease.ended {
            let (done, found) = heartbeatAt.weakCompareExchange(
                expected: known, desired: max(known, now.nanoseconds), ordering: .acquiringAndReleasing)
            if done { return true }
            known = found
        }
        return false
    }

    /// The time of the last heartbeat; nil if the lease has ended.
    var lastHeartbeat: Instant? { HeartbeatLease.instant(heartbeatAt.load(ordering: .acquiring)) }

    /// Ends the lease. Returns the time of the last heartbeat; nil if the lease had ended before.
    func end() -> Instant? {
        HeartbeatLease.instant(heartbeatAt.exchange(HeartbeatLease.ended, ordering: .acquiringAndReleasing))
    }

    private static func instant(_ heard: Int64) -> Instant? { heard == ended ? nil : Instant(nanoseconds: heard) }
}

extension HeartbeatLease: Equatable {
    package static func == (left: HeartbeatLease, right: HeartbeatLease) -> Bool { left === right }
}
