// A heartbeat lease lets a connection respond to heartbeats on the coordinator's behalf.
//
// While a group is unchanged, a member's heartbeats are identical and get identical responses. The connection repeats
// the leased response and records the time, without a message to the coordinator's event loop.
//
// Invariant: the lease ends before any change to the group becomes visible. The coordinator then reads the last
// heartbeat time, so it behaves as it would without leases.

package import Basics
import Synchronization

/// Shared by the coordinator and one connection, which may run on different event loops.
package final class HeartbeatLease: Sendable {
    private static let revoked = Int64.min

    /// The time of the last heartbeat, or `revoked` once the lease is revoked.
    private let heartbeatAt: Atomic<Int64>
    private let expiresAt: Instant

    /// Creates a lease that ends at `expiresAt` at the latest.
    init(grantedAt: Instant, expiresAt: Instant) {
        self.heartbeatAt = Atomic(grantedAt.nanoseconds)
        self.expiresAt = expiresAt
    }

    /// Records a repeated heartbeat, without extending `expiresAt`. Returns false if the lease has expired or was
    /// revoked, in which case the request must go to the coordinator.
    package func recordHeartbeat(at now: Instant) -> Bool {
        guard now < expiresAt else { return false }
        var known = heartbeatAt.load(ordering: .relaxed)
        while known != HeartbeatLease.revoked {
            let (exchanged, found) = heartbeatAt.weakCompareExchange(
                expected: known, desired: max(known, now.nanoseconds), ordering: .acquiringAndReleasing)
            if exchanged { return true }
            known = found
        }
        return false
    }

    /// The time of the last heartbeat, or of the grant if there was none. Nil only if the lease was revoked; an expired
    /// lease still returns the time.
    var lastHeartbeat: Instant? { HeartbeatLease.instant(heartbeatAt.load(ordering: .acquiring)) }

    /// Revokes the lease. Returns the time of the last heartbeat, or nil if it was already revoked.
    func revoke() -> Instant? {
        HeartbeatLease.instant(heartbeatAt.exchange(HeartbeatLease.revoked, ordering: .acquiringAndReleasing))
    }

    private static func instant(_ nanoseconds: Int64) -> Instant? {
        nanoseconds == revoked ? nil : Instant(nanoseconds: nanoseconds)
    }
}

extension HeartbeatLease: Equatable {
    package static func == (left: HeartbeatLease, right: HeartbeatLease) -> Bool { left === right }
}
