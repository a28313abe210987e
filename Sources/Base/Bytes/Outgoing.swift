// The data that a connection sends: encoded bytes, forwarded bytes, and ranges of files.

/// An opaque handle to a file whose ranges can be sent. Only the file system that opened it can read it.
@usableFromInline
package protocol FileSource: AnyObject, Sendable {}

/// `count` bytes of a file starting at `position`, sent with `sendfile` to avoid copying them through this process.
@frozen
@usableFromInline
package struct FileRegion: Sendable {
    package let source: any FileSource
    package let position: Int
    @usableFromInline package let count: Int

    package init(source: any FileSource, position: Int, count: Int) {
        precondition(position >= 0 && count >= 0, "file region has a negative position or length")
        self.source = source
        self.position = position
        self.count = count
    }
}

/// One chunk of outgoing data.
@frozen
@usableFromInline
package enum Outgoing: Sendable {
    case bytes(ByteSlice)
    case file(FileRegion)

    @inlinable package var count: Int {
        switch self {
        case .bytes(let slice): slice.count
        case .file(let region): region.count
        }
    }
}

extension [Outgoing] {
    /// The total size of all chunks.
    package var byteCount: Int {
        // Use a span, because an iterator would copy each element.
        let chunks = span
        var count = 0
        for index in chunks.indices { count += chunks[index].count }
        return count
    }
}
