// A file that a command reads from start to end: a regular file, a pipe, or a device.

package import Bytes
import CLinux
package import Environment

/// An open file. Calls block, so only command-line programs use it, outside of event loops.
package struct InputFile: Sendable {
    private let descriptor: Descriptor
    private let path: String

    package init(_ path: String) throws(FileError) {
        let number = unsafe martlet_open(path, MARTLET_READ)
        guard number >= 0 else { throw FileError(errno: -number, operation: "open", path: path) }
        descriptor = Descriptor(number)
        self.path = path
    }

    /// Reads the available bytes, at least one, to `memory` from `offset` on. Returns 0 at the end.
    package func read(into memory: Memory, at offset: Int) throws(FileError) -> Int {
        try StandardStream.read(descriptor.raw, into: memory, at: offset, path: path)
    }

    /// Reads the whole file at `path`: a regular file, a pipe, or a file of the kernel. Returns nil if it has more than
    /// `limit` bytes, or does not end.
    package static func contents(of path: String, limit: Int) throws(FileError) -> ByteSlice? {
        let file = try InputFile(path)
        var memory = Memory(capacity: 64 << 10)
        var count = 0
        while true {
            let added = try file.read(into: memory, at: count)
            guard added > 0 else { return ByteSlice(memory, offset: 0, count: count) }
            count += added
            guard count <= limit else { return nil }
            if count == memory.capacity { memory = memory.doubled() }
        }
    }
}
