// The throttle of the replicas that the balance copies to this broker (`martlet.balance.bytes.per.second`).
//
// It is apart from the quotas of KIP-73, which belong to the operator, and it ends with the reassignment, so that
// nobody has to remove it. Copies come in small pieces, and each piece delays the next one.

import Basics
import Synchronization

/// The throttle of a node. Any thread may call.
package final class CopyThrottle: Sendable {
    private let state = Mutex((next: Instant(nanoseconds: .min), bytes: 0))

    /// No piece is fetched before this time.
    var nextChunk: Instant { state.withLock { $0.next } }

    /// Since the start of the node.
    package var copiedBytes: Int { state.withLock { $0.bytes } }

    /// A piece is what the rate allows in a tenth of a second.
    static func chunkBytes(rate: Int) -> Int32 { Int32(clamping: rate / 10) }

    /// `speedup` is that of `CopyProgress`.
    func record(_ bytes: Int, rate: Int, speedup: Int, at now: Instant) {
        guard bytes > 0 else { return }
        state.withLock { state in
            state.next = max(state.next, now) + .seconds(Double(bytes) / Double(rate) / Double(speedup))
            state.bytes += bytes
        }
    }
}
