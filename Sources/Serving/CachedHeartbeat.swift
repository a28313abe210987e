// The response to a heartbeat, which the connection repeats as long as the coordinator's `HeartbeatLease` is valid.

import Basics
import Bytes
import Groups
import WireProtocol

/// Owner: the loop of one connection.
final class CachedHeartbeat {
    /// Longer requests are not cached: no limit counts this memory.
    static let requestMax = 1024
    /// Position of the correlation id, both in a request without its length and in a response with its length.
    private static let idPosition = 4

    let key: ApiKey
    /// The request, followed by the response. One block for both, since a rare request costs most where memory has left the
    /// processor's caches.
    private let requestAndResponse: ByteSlice
    private let requestCount: Int
    private let response: [Outgoing]
    private let lease: HeartbeatLease

    /// `response` is the coordinator's response to `request`, and may be repeated under `lease`.
    init(_ response: [Outgoing], to request: ByteSlice, _ key: ApiKey, _ lease: HeartbeatLease) {
        self.key = key
        // Copies, since the request lies in memory that many connections share.
        var bytes = request.array
        for case .bytes(let slice) in response { bytes += slice.array }
        requestAndResponse = ByteSlice(bytes)
        requestCount = request.count
        self.response = [.bytes(requestAndResponse.dropFirst(requestCount))]
        self.lease = lease
    }

    /// Returns the response to a request that differs from the cached one only by its correlation id; nil for other requests, and
    /// when the coordinator must handle the request. The previous response must have left, since this call overwrites it.
    func response(to frame: ByteSlice, at now: Instant) -> [Outgoing]? {
        guard frame.count == requestCount else { return nil }
        let id = frame.load(Int32.self, at: CachedHeartbeat.idPosition)
        requestAndResponse.patch(id, at: CachedHeartbeat.idPosition)
        guard frame == requestAndResponse.prefix(requestCount), lease.renew(at: now) else { return nil }
        requestAndResponse.patch(id, at: requestCount + CachedHeartbeat.idPosition)
        return response
    }
}
