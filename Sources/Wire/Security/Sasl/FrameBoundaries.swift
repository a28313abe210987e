// Tracks frame boundaries in a byte stream without consuming it. Each frame starts with a big-endian int32 length.

import Bytes

struct FrameBoundaries {
    /// The bytes of the length prefix received so far.
    private var head: [UInt8] = []
    /// Bytes of the current frame that are still to come.
    private var remaining = 0

    var isBetweenFrames: Bool { head.isEmpty && remaining == 0 }

    /// Scans the next bytes of the stream. Returns the position after the last frame that ends in them, or nil if none
    /// does.
    mutating func advance(over bytes: ByteSlice) -> Int? {
        var position = 0
        var last: Int?
        while position < bytes.count {
            if remaining > 0 {
                let count = min(remaining, bytes.count - position)
                remaining -= count
                position += count
            } else {
                head.append(bytes[position])
                position += 1
                guard head.count == 4 else { continue }
                // The connection's handler also sees a negative length and closes the connection.
                remaining = max(0, Int(ByteSlice(head).load(Int32.self, at: 0)))
                head = []
            }
            if remaining == 0 { last = position }
        }
        return last
    }
}

extension ByteSlice {
    /// A frame of these bytes, with their length before them.
    init(framing bytes: [UInt8]) {
        let length = UInt32(truncatingIfNeeded: bytes.count)
        self.init((0..<4).map { UInt8(truncatingIfNeeded: length >> (24 - 8 * $0)) } + bytes)
    }
}
