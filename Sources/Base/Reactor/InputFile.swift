// Sequential input for CLI commands, from a regular file, pipe or device.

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

    /// Reads at least one byte into `memory` at `offset`. Returns the byte count, or 0 at end of file.
    package func read(into memory: Memory, at offset: Int) throws(FileError) -> Int {
        try StandardStream.read(descriptor.raw, into: memory, at: offset, path: path)
    }

    /// Reads an entire regular file, pipe or kernel pseudo-file. Returns nil if it exceeds `limit` bytes.
    package static func contents(of path: String, limit: Int) throws(FileError) -> ByteSlice? {
        let file = try InputFile(path)
        var memory = Memory(capacity: 64 << 10)
        var count = 0
        while true {
            let bytesRead = try file.read(into: memory, at: count)
            guard bytesRead > 0 else { return ByteSlice(memory, offset: 0, count: count) }
            count += bytesRead
            guard count <= limit else { return nil }
            if count == memory.capacity { memory = memory.doubled() }
        }
    }
}
