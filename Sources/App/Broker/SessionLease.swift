// The time until which a broker may rely on its metadata.
//
// A heartbeat response alone is not enough. The broker may have been fenced and unfenced by that very heartbeat, or its
// metadata fetches may be failing. It would then lead partitions that others have taken over, and route by outdated
// bindings. So a renewal takes effect only when the broker has applied the metadata that the controller had committed
// at the time.

package import Basics

package struct SessionLease {
    private static let never = Instant(nanoseconds: .min)

    package private(set) var end = SessionLease.never
    /// The end of the last session that a controller has granted; nil before the first.
    private var grantedEnd: Instant?
    /// Renewals that wait for metadata, oldest first.
    private var pending: [(end: Instant, metadataEnd: Offset)] = []
    /// Renewals without an offset are ignored until then.
    private var catchUpEnd = SessionLease.never

    package init() {}

    /// Whether the controller may have fenced the broker since the last renewal.
    func hasExpired(at now: Instant) -> Bool { grantedEnd.map { $0 <= now } ?? false }

    /// Apache Kafka and older releases send no `metadataEnd`. After an expired session, the broker then allows itself
    /// `timeout` to catch up.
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

    package mutating func applied(upTo metadataEnd: Offset) {
        while let first = pending.first, first.metadataEnd <= metadataEnd { end = pending.removeFirst().end }
    }

    /// The controller has fenced the broker.
    mutating func revoke(at now: Instant) {
        if grantedEnd != nil { grantedEnd = now }
        pending = []
        end = SessionLease.never
    }
}
