// Reads and atomically replaces checkpoint files.
//
// A replacement writes a temporary file, syncs it, renames it over the old file and syncs the directory, so a crash
// leaves either the old or the new content. Checkpoints use Kafka's text format (see `OffsetCheckpoint` for
// per-partition offsets):
//
//     0                        format version
//     2                        number of entries
//     orders 0 1234            one entry per line, fields separated by a space
//     orders 1 77
//
// A file that Kafka does not read can end with the line `crc32c:N`, the checksum of all earlier bytes. Earlier releases
// ignore that line.

package import Bytes
package import Environment

package enum CheckpointFile {
    /// The suffix of the temporary file.
    package static let temporarySuffix = ".tmp"

    /// Atomically and durably replaces the file `name` in `directory` with `content`.
    package static func replace(
        _ name: String, in directory: String, with content: ByteSlice, fileSystem: any FileSystem
    ) throws(StorageError) {
        let temporary = directory + "/" + name + temporarySuffix
        let file = try fileSystem.storage.open(temporary, mode: .replace)
        try file.storage.write([content], at: 0)
        try file.storage.sync()
        try fileSystem.storage.rename(temporary, to: directory + "/" + name)
        try fileSystem.storage.syncDirectory(directory)
    }

    /// The whole content of a file, or nil if it does not exist.
    package static func content(
        _ path: String, fileSystem: any FileSystem
    ) throws(StorageError) -> ByteSlice? {
        guard let attributes = try fileSystem.storage.attributes(path) else { return nil }
        return try fileSystem.storage.open(path, mode: .read).storage.read(at: 0, count: attributes.size)
    }

    /// Replaces a checkpoint's entries with `lines`.
    package static func write(
        _ lines: [String], to name: String, in directory: String, withChecksum: Bool = false, fileSystem: any FileSystem
    ) throws(StorageError) {
        var text = "0\n\(lines.count)\n" + lines.map { $0 + "\n" }.joined()
        if withChecksum { text += checksumLine(of: ByteSlice(text.utf8)) }
        try replace(name, in: directory, with: ByteSlice(Array(text.utf8)), fileSystem: fileSystem)
    }

    /// Reads a checkpoint's entries, split into fields. Returns nil if the file does not exist. Throws if the file is
    /// incomplete or has an unknown version; a zero-length file is an error, not an empty list.
    package static func read(
        _ path: String, fieldCount: Int, withChecksum: Bool = false, fileSystem: any FileSystem
    ) throws(StorageError) -> [[Substring]]? {
        guard let content = try content(path, fileSystem: fileSystem) else { return nil }
        let entries = try entries(of: content, at: path, fieldCount: fieldCount)
        guard !withChecksum || isIntact(content) else {
            throw .malformed(path: path, reason: "the file is truncated or does not match its checksum")
        }
        return entries
    }

    private static let checksumPrefix = "crc32c:"

    static func checksumLine(of content: ByteSlice) -> String { "\(checksumPrefix)\(content.crc32c())\n" }

    /// Whether `content` ends with a complete line, and matches its checksum if it has one.
    static func isIntact(_ content: ByteSlice) -> Bool {
        let bytes = content.array
        let newline = UInt8(ascii: "\n")
        guard bytes.last == newline else { return false }
        guard let previous = bytes.dropLast().lastIndex(of: newline) else { return true }
        let lastLine = bytes[(previous + 1)...]
        return !lastLine.starts(with: checksumPrefix.utf8)
            || lastLine.elementsEqual(checksumLine(of: content.prefix(previous + 1)).utf8)
    }

    /// Like `read`, for the `content` of the file at `path`.
    static func entries(of content: ByteSlice, at path: String, fieldCount: Int) throws(StorageError) -> [[Substring]] {
        // Splitting UTF-8 bytes is many times faster than splitting characters.
        let lines = content.string.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        guard lines.count >= 2, Substring(lines[0]) == "0" else {
            throw .malformed(path: path, reason: "the file is not a version 0 checkpoint")
        }
        guard let count = Int(Substring(lines[1])), count >= 0, count <= lines.count - 2 else {
            throw .malformed(
                path: path, reason: "the entry count on line 2 is invalid or exceeds the number of entries")
        }
        let entries = lines[2..<count + 2].map { line in line.split(separator: UInt8(ascii: " ")).map { Substring($0) }
        }
        guard entries.allSatisfy({ $0.count == fieldCount }) else {
            throw .malformed(path: path, reason: "an entry does not have \(fieldCount) fields")
        }
        return entries
    }
}
