// The data that a connection sends: encoded bytes, forwarded bytes, and ranges of files.

/// A file whose ranges can be sent. Only the file system that opened it knows its content.
@usableFromInline
package protocol FileSource: AnyObject, Sendable {}

/// `count` bytes of a file from `position` on. `sendfile` sends them without a copy in this process.
@frozen
@usableFromInline
package struct FileRegion: Sendable {
    package let source: any FileSource
    package let position: Int
    @usableFromInline package let count: Int

    package init(source: any FileSource, position: Int, count: Int) {
        precondition(position >= 0 && count >= 0, "a region lies inside its file")
        self.source = source
        self.position = position
        self.count = count
    }
}

/// One piece of the data to send.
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
    /// The bytes of all pieces.
    package var byteCount: Int {
        // A span, since an iterator copies each element.
        let chunks = span
        var count = 0
        for index in chunks.indices { count += chunks[index].count }
        return count
    }
}
