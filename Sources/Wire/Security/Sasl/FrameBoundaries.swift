// Tracks frame boundaries in the responses that a client receives, without buffering or altering them. Each frame
// starts with a big-endian int32 length.
//
// Only the client side (`SaslClientTransport`) uses the tracker. It normally passes the broker's bytes straight
// through, but must parse frames itself while it reauthenticates (KIP-368), and can make that switch only between two
// responses.

import Bytes

struct FrameBoundaries {
    /// The bytes of the length prefix received so far.
    private var lengthPrefix: [UInt8] = []
    /// The number of bytes remaining in the current frame.
    private var remaining = 0

    var isBetweenFrames: Bool { lengthPrefix.isEmpty && remaining == 0 }

    /// Scans the next bytes of the stream. Returns the position after the last frame that ends in them, or nil if none
    /// does.
    mutating func advance(over bytes: ByteSlice) -> Int? {
        var position = 0
        var lastBoundary: Int?
        while position < bytes.count {
            if remaining > 0 {
                let count = min(remaining, bytes.count - position)
                remaining -= count
                position += count
            } else {
                lengthPrefix.append(bytes[position])
                position += 1
                guard lengthPrefix.count == 4 else { continue }
                // The connection's handler also sees a negative length and closes the connection.
                remaining = max(0, Int(ByteSlice(lengthPrefix).load(Int32.self, at: 0)))
                lengthPrefix = []
            }
            if remaining == 0 { lastBoundary = position }
        }
        return lastBoundary
    }
}

extension ByteSlice {
    /// Creates a frame by prefixing `bytes` with their length.
    init(framing bytes: [UInt8]) {
        let length = UInt32(truncatingIfNeeded: bytes.count)
        self.init((0..<4).map { UInt8(truncatingIfNeeded: length >> (24 - 8 * $0)) } + bytes)
    }
}
