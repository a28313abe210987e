// Remembers the content of an offset checkpoint file, so that the file is replaced only when it changes.

import Bytes
import Environment

struct CachedCheckpoint: Sendable {
    let name: String
    private var count = 0
    private var entries = ByteSlice.empty
    /// The extra entry of the last write, or nil if the file may differ from `entries`.
    private var writtenExtra: String?

    init(name: String) { self.name = name }

    /// Whether the file has the entries of the last `update`.
    var isWritten: Bool { writtenExtra != nil }

    mutating func update(_ checkpoint: OffsetCheckpoint) {
        let lines = checkpoint.lines
        let encoded = ByteSlice(Array(lines.map { $0 + "\n" }.joined().utf8))
        guard encoded != entries else { return }
        count = lines.count
        entries = encoded
        invalidate()
    }

    /// Forces the next write.
    mutating func invalidate() { writtenExtra = nil }

    /// Replaces the file unless it has this content already. `extra` is one more line, or empty. Changing only that
    /// line does not encode the others again.
    mutating func write(extra: String, in directory: String, fileSystem: any FileSystem) throws(StorageError) {
        guard writtenExtra != extra else { return }
        invalidate()
        let head = "0\n\(count + (extra.isEmpty ? 1 : 2))\n"
        let checksum = OffsetCheckpoint.checksumLine(
            head: ByteSlice(head.utf8), entries: [ByteSlice(extra.utf8), entries])
        var writer = ByteWriter(capacity: entries.count + extra.utf8.count + 64)
        writer.write(utf8: head + checksum + extra)
        writer.write(entries)
        try CheckpointFile.replace(name, in: directory, with: writer.finishSlice(), fileSystem: fileSystem)
        writtenExtra = extra
    }
}
