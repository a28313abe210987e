// A text of Kafka's protocol has at most 32,767 bytes. A longer one travels in pieces.

extension String {
    /// At least one piece. Joined, they are the text again.
    package var wirePieces: [String] {
        var (pieces, rest) = ([String](), utf8[...])
        repeat {
            var end = rest.index(rest.startIndex, offsetBy: 32_000, limitedBy: rest.endIndex) ?? rest.endIndex
            while end < rest.endIndex, UTF8.isContinuation(rest[end]) { end = rest.index(before: end) }
            pieces.append(String(decoding: rest[..<end], as: UTF8.self))
            rest = rest[end...]
        } while !rest.isEmpty
        return pieces
    }
}
