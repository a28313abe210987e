// Limits the large frames that unauthenticated connections are sending. A signature covers the whole frame, and a
// producer's first request can be a large send. These frames reserve no request memory, because anybody could then block
// the large requests of all other clients.

import Remoting
import Synchronization

/// Thread-safe.
final class UnverifiedInput: Sendable {
    /// Smaller frames are bounded by the connection limits.
    static let freeBytes = 64 << 10
    private static let maxBytes = 4 * RemotingFrame.maxBytes

    private let usedBytes = Mutex(0)

    /// Replaces a connection's reservation. Returns false, and changes nothing, if there is no room.
    func resize(_ reservedBytes: inout Int, forFrameOf frameBytes: Int) -> Bool {
        let wanted = frameBytes > UnverifiedInput.freeBytes ? frameBytes : 0
        guard wanted != reservedBytes else { return true }
        return usedBytes.withLock { used in
            guard used - reservedBytes + wanted <= UnverifiedInput.maxBytes else { return false }
            used += wanted - reservedBytes
            reservedBytes = wanted
            return true
        }
    }
}
