// Tracks how long a broker may rely on its metadata being current.
//
// A heartbeat response alone is not enough: the broker may have been fenced and then unfenced by that same heartbeat,
// or its metadata fetches may be failing. It would then lead partitions that other brokers have taken over, and route
// AMQP messages by stale bindings. A renewal therefore takes effect only once the broker has applied the metadata that
// the controller had committed at the time.

package import Basics

package struct SessionLease {
    private static let distantPast = Instant(nanoseconds: .min)

    /// The time until which the broker may rely on its metadata. In the past if the broker has no lease.
    package private(set) var end = SessionLease.distantPast
    /// The expiry time of the latest session granted by a controller. Nil before the first one.
    private var grantedEnd: Instant?
    /// Renewals whose metadata has not been applied yet, oldest first.
    private var pending: [(end: Instant, metadataEnd: Offset)] = []
    /// Until this time, renewals that carry no metadata offset are ignored.
    private var catchUpEnd = SessionLease.distantPast

    package init() {}

    /// Whether the controller may have fenced the broker since the last renewal. This checks `grantedEnd`, not `end`.
    func hasExpired(at now: Instant) -> Bool { grantedEnd.map { $0 <= now } ?? false }

    /// Records an accepted heartbeat. Apache Kafka and older Martlet releases send no `metadataEnd`; in that case, a
    /// broker whose session has expired waits for `timeout` to let its metadata catch up.
    package mutating func renew(until newEnd: Instant, metadataEnd: Offset?, timeout: Duration, at now: Instant) {
        if hasExpired(at: now) { catchUpEnd = now + timeout }
        grantedEnd = newEnd
        pending.removeAll { $0.end <= now }
        if let metadataEnd {
            pending.append((newEnd, metadataEnd))
        } else if now >= catchUpEnd {
            pending = []
            end = newEnd
        }
    }

    /// Activates the pending renewals whose metadata the broker has now applied.
    package mutating func applied(upTo metadataEnd: Offset) {
        while let first = pending.first, first.metadataEnd <= metadataEnd { end = pending.removeFirst().end }
    }

    /// Ends the lease because the controller has fenced the broker.
    mutating func revoke(at now: Instant) {
        if grantedEnd != nil { grantedEnd = now }
        pending = []
        end = SessionLease.distantPast
    }
}
