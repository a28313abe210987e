// Request, response and byte counters for outgoing connections, used by metrics.

import Synchronization

/// Thread-safe counters that several channels may share.
package final class ChannelTraffic: Sendable {
    private let requests = Atomic(0)
    private let responses = Atomic(0)
    private let sent = Atomic(0)
    private let received = Atomic(0)

    package init() {}

    package var requestCount: Int { requests.load(ordering: .relaxed) }
    package var responseCount: Int { responses.load(ordering: .relaxed) }
    package var sentBytes: Int { sent.load(ordering: .relaxed) }
    package var receivedBytes: Int { received.load(ordering: .relaxed) }

    func countRequest(_ byteCount: Int) {
        requests.add(1, ordering: .relaxed)
        sent.add(byteCount, ordering: .relaxed)
    }

    func countResponse() { responses.add(1, ordering: .relaxed) }
    func countReceived(_ byteCount: Int) { received.add(byteCount, ordering: .relaxed) }
}
