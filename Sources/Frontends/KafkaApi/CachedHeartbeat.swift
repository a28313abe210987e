// A cached response to a group member's heartbeat, which lets `KafkaSession` answer identical heartbeats without
// involving the group coordinator. The coordinator allows this through a `HeartbeatLease`. Renewing the lease keeps the
// member's session alive, and fails once the lease is no longer valid.

import Basics
import Bytes
import Groups
import KafkaProtocol

/// Owner: the connection's event loop.
final class CachedHeartbeat {
    /// Larger requests are not cached, because this memory is not charged to any budget.
    static let maxRequestBytes = 1024
    /// The byte offset of the correlation ID, both in a request without its length prefix and in a response with one.
    private static let correlationIdOffset = 4

    let key: ApiKey
    /// The request, followed by the response. They share one allocation, because CPU cache misses dominate the cost of
    /// an infrequent request.
    private let requestAndResponse: ByteSlice
    private let requestByteCount: Int
    private let response: [Outgoing]
    private let lease: HeartbeatLease

    /// `response` is the coordinator's response to `request`, and may be repeated under `lease`.
    init(_ response: [Outgoing], to request: ByteSlice, key: ApiKey, lease: HeartbeatLease) {
        self.key = key
        // Copy, because the request is in a buffer that many connections share.
        var bytes = request.array
        for case .bytes(let slice) in response { bytes += slice.array }
        requestAndResponse = ByteSlice(bytes)
        requestByteCount = request.count
        self.response = [.bytes(requestAndResponse.dropFirst(requestByteCount))]
        self.lease = lease
    }

    /// Returns the response if `frame` differs from the cached request only in its correlation ID and the lease is
    /// still valid; otherwise nil. The previous response must have been sent, because this call overwrites it.
    func response(to frame: ByteSlice, at now: Instant) -> [Outgoing]? {
        guard frame.count == requestByteCount else { return nil }
        let id = frame.load(Int32.self, at: CachedHeartbeat.correlationIdOffset)
        requestAndResponse.patch(id, at: CachedHeartbeat.correlationIdOffset)
        guard frame == requestAndResponse.prefix(requestByteCount), lease.recordHeartbeat(at: now) else { return nil }
        requestAndResponse.patch(id, at: requestByteCount + CachedHeartbeat.correlationIdOffset)
        return response
    }
}
