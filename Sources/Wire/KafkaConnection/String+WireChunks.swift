// Splits long strings into chunks, because a Kafka protocol string is limited to 32,767 bytes.

extension String {
    /// One or more chunks, split at UTF-8 boundaries, whose concatenation is the original string.
    package var wireChunks: [String] {
        var chunks: [String] = []
        var rest = utf8[...]
        repeat {
            var end = rest.index(rest.startIndex, offsetBy: 32_000, limitedBy: rest.endIndex) ?? rest.endIndex
            while end < rest.endIndex, UTF8.isContinuation(rest[end]) { end = rest.index(before: end) }
            chunks.append(String(decoding: rest[..<end], as: UTF8.self))
            rest = rest[end...]
        } while !rest.isEmpty
        return chunks
    }
}
