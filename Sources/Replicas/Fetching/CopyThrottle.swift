// The throttle of the replicas that the balance copies to this broker (`martlet.balance.bytes.per.second`).
//
// It is apart from the quotas of KIP-73, which belong to the operator, and it ends with the reassignment, so that nobody has to remove it.
// Copies come in small pieces, and each piece delays the next one. What producers write during a copy does not count: so the copy gains
// on its leader at the full rate, and ends however busy its partition is.

import Basics
import Records
import Synchronization

/// The throttle of a node. Any thread may call.
package final class CopyThrottle: Sendable {
    private let state = Mutex((next: Instant(nanoseconds: .min), bytes: 0))

    /// No piece is fetched before this time.
    var nextPiece: Instant { state.withLock { $0.next } }

    /// The bytes that have counted since the start of the node.
    package var copiedBytes: Int { state.withLock { $0.bytes } }

    /// A piece is what the rate allows in a tenth of a second.
    static func pieceBytes(rate: Int) -> Int32 { Int32(clamping: rate / 10) }

    func record(_ bytes: Int, rate: Int, at now: Instant) {
        guard bytes > 0 else { return }
        state.withLock { state in
            state.next = max(state.next, now) + .seconds(Double(bytes) / Double(rate))
            state.bytes += bytes
        }
    }
}

/// What the throttle knows of one copy.
struct CopyProgress {
    /// Records that the leader has got since the copy began, and that no piece has been credited with.
    private var credit = 0

    /// Returns the bytes of `batches` that count. `growth` is the rise of the leader's high watermark since the piece before.
    mutating func count(_ batches: [RecordBatch], growth: Int64) -> Int {
        credit += Int(min(max(0, growth), 1 << 32))
        return batches.reduce(0) { sum, batch in
            let records = max(1, Int(batch.header.recordCount))
            let free = min(credit, records)
            credit -= free
            return sum + batch.header.byteCount * (records - free) / records
        }
    }
}
