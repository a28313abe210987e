// A program that a command starts. Only command-line programs use it, outside of event loops.

package import Bytes
package import Environment
import CLinux
import Glibc

/// A running program. Any thread may call, but only one may wait.
package struct ChildProcess: Sendable {
    /// How a program has ended.
    package enum Ending: Hashable, Sendable {
        case exited(Int32)
        case killed(signal: Int32)
    }

    package let identifier: Int32

    /// Starts a command of the shell, with `input` as its standard input. `variables` has texts NAME=VALUE. Variables of this
    /// process that begin with `prefix` are not passed on.
    package init(shell command: String, variables: [[UInt8]], prefix: String, input: ByteSlice) throws(FileError) {
        let block = variables.reduce(into: [UInt8]()) { $0 += $1 + [0] }
        var child: Int32 = 0
        let result = unsafe block.withUnsafeBytes { block in
            unsafe input.withUnsafeBytes { input in
                // Safety: all buffers live during the call, and the C function copies what the child needs.
                unsafe martlet_spawn(
                    command, block.baseAddress?.assumingMemoryBound(to: CChar.self), block.count, prefix, input.baseAddress,
                    input.count,
                    &child)
            }
        }
        guard result == 0 else { throw FileError(errno: -result, "start", path: "/bin/sh") }
        identifier = child
    }

    /// Waits for the end of the program.
    package func wait() -> Ending {
        var result: Int32 = 0
        let error = unsafe martlet_await_child(identifier, &result)
        precondition(error == 0, "a child is awaited once")
        return result < 0 ? .killed(signal: -result) : .exited(result)
    }

    /// Asks the program and those that it has started to end.
    package func terminate() { _ = martlet_signal_child(identifier, SIGTERM) }

    /// Ends the program and those that it has started, whatever they do.
    package func kill() { _ = martlet_signal_child(identifier, SIGKILL) }
}
