// Subprocess support for CLI commands. Not used on event loops.

package import Bytes
import CLinux
package import Environment
import Glibc

/// A running subprocess. Thread-safe, but `wait` may be called only once.
package struct ChildProcess: Sendable {
    package enum TerminationStatus: Hashable, Sendable {
        case exited(Int32)
        case killed(signal: Int32)
    }

    package let pid: Int32

    /// Runs a shell command with `input` as stdin. `variables` contains NAME=VALUE strings. Environment variables
    /// starting with `excludedPrefix` are not inherited.
    package init(shell command: String, variables: [[UInt8]], excludedPrefix: String, input: ByteSlice)
        throws(FileError)
    {
        let block = variables.reduce(into: [UInt8]()) { $0 += $1 + [0] }
        var child: Int32 = 0
        let result = unsafe block.withUnsafeBytes { block in
            unsafe input.withUnsafeBytes { input in
                // Safety: all buffers outlive the call, and the C function copies the data that the child needs.
                unsafe martlet_spawn(
                    command, block.baseAddress?.assumingMemoryBound(to: CChar.self), block.count, excludedPrefix,
                    input.baseAddress, input.count, &child)
            }
        }
        guard result == 0 else { throw FileError(errno: -result, operation: "start", path: "/bin/sh") }
        pid = child
    }

    /// Blocks until the child exits.
    package func wait() -> TerminationStatus {
        var result: Int32 = 0
        let error = unsafe martlet_await_child(pid, &result)
        precondition(error == 0, "cannot wait for the child process; it may already have been reaped")
        return result < 0 ? .killed(signal: -result) : .exited(result)
    }

    /// Whether any process remains in the child's process group. Call only after `wait`.
    package var isGroupAlive: Bool {
        // As PID 1 of a container, this process inherits the orphans, which exist until they are reaped.
        while waitpid(-pid, nil, WNOHANG) > 0 {}
        return martlet_signal_child(pid, 0) == 0
    }

    /// Sends SIGTERM to the child's process group.
    package func terminate() { _ = martlet_signal_child(pid, SIGTERM) }

    /// Sends SIGKILL to the child's process group.
    package func kill() { _ = martlet_signal_child(pid, SIGKILL) }
}
