// A broker must not act as a leader on outdated metadata, even if its heartbeats succeed.

import Basics
import Broker
import Testing

@Suite struct SessionLeaseTests {
    private var lease = SessionLease()

    private func time(_ seconds: Int) -> Instant { Instant(nanoseconds: 0) + .seconds(seconds) }

    private mutating func heartbeat(at seconds: Int, committed: Int64?, applied: Int64 = 0) {
        lease.renew(
            until: time(seconds + 9), metadataEnd: committed.map { Offset($0) }, timeout: .seconds(9), at: time(seconds)
        )
        lease.applied(upTo: Offset(applied))
    }

    @Test mutating func `heartbeats do not renew the lease while metadata lags`() {
        heartbeat(at: 0, committed: 10, applied: 10)
        for seconds in 20...100 { heartbeat(at: seconds, committed: 15, applied: 10) }
        #expect(lease.end == time(9))
        lease.applied(upTo: Offset(15))
        #expect(lease.end == time(109))
    }

    @Test mutating func `a broker that is always one heartbeat behind keeps its session`() {
        for seconds in 1...100 { heartbeat(at: seconds, committed: Int64(seconds), applied: Int64(seconds - 1)) }
        #expect(lease.end == time(108))
    }

    @Test mutating func `an expired session resumes after one timeout if the controller sends no offset`() {
        heartbeat(at: 0, committed: nil)
        for seconds in 20...28 { heartbeat(at: seconds, committed: nil) }
        #expect(lease.end == time(9))
        heartbeat(at: 29, committed: nil)
        #expect(lease.end == time(38))
    }
}
