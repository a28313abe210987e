// The standard streams of a program, as bytes. Calls block, so only command-line programs use them, outside of event
// loops.

package import Bytes
package import Environment
import Glibc

/// Standard input, output and error.
package enum StandardStream: Int32, Sendable {
    case input = 0
    case output = 1
    case error = 2

    private var path: String {
        switch self {
        case .input: "<stdin>"
        case .output: "<stdout>"
        case .error: "<stderr>"
        }
    }

    /// Whether the stream is a terminal.
    package var isTerminal: Bool { isatty(rawValue) == 1 }

    /// Reads the available bytes, at least one, to `memory` from `offset` on. Returns 0 at the end of the stream.
    package func read(into memory: Memory, at offset: Int) throws(FileError) -> Int {
        try Self.read(rawValue, into: memory, at: offset, path: path)
    }

    static func read(
        _ descriptor: Int32, into memory: Memory, at offset: Int, path: String
    ) throws(FileError) -> Int {
        while true {
            let count = unsafe memory.withMutableBytes(in: offset..<memory.capacity) { bytes in
                // Safety: the block's own range, which lives during the call.
                unsafe Glibc.read(descriptor, bytes.baseAddress, bytes.count)
            }
            if count >= 0 { return count }
            let number = errno
            guard number == EINTR else { throw FileError(.inputOutput, operation: "read", path: path, errno: number) }
        }
    }

    /// Writes all of `slice`. Throws an error with errno EPIPE if the reader has closed the stream.
    package func write(_ slice: ByteSlice) throws(FileError) {
        var rest = slice
        while !rest.isEmpty {
            let count = unsafe rest.withUnsafeBytes { bytes in
                // Safety: the slice lives during the call.
                unsafe Glibc.write(rawValue, bytes.baseAddress, bytes.count)
            }
            if count >= 0 {
                rest = rest.dropFirst(count)
                continue
            }
            let number = errno
            guard number == EINTR else { throw FileError(.inputOutput, operation: "write", path: path, errno: number) }
        }
    }

    /// The error number of a stream without a reader.
    package static var brokenPipe: Int32 { EPIPE }

    /// Prompts for a password with echo disabled. Returns nil at EOF or if stdin is not a terminal.
    package static func readPassword(_ prompt: String) -> String? {
        guard StandardStream.input.isTerminal else { return nil }
        var before = termios()
        guard unsafe tcgetattr(STDIN_FILENO, &before) == 0 else { return nil }
        var hidden = before
        hidden.c_lflag &= ~tcflag_t(ECHO)
        // Discard input typed before the prompt.
        guard unsafe tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden) == 0 else { return nil }
        Process.write(prompt, toError: true)
        defer {
            _ = unsafe tcsetattr(STDIN_FILENO, TCSAFLUSH, &before)
            Process.write("\n", toError: true)
        }
        return readLine()
    }
}
