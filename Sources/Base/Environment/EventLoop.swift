// The event loop abstraction, implemented by `RealLoop` and by the simulator.

package import Basics
package import Bytes

/// Runs I/O callbacks, posted messages and timers serially on one thread, so state confined to a loop needs no locks.
///
/// `post` is thread-safe. Posted messages run asynchronously, and messages from the same thread run in order. All other
/// functions must be called on the loop.
package protocol EventLoop: Confinement {
    /// The index of this loop in `Environment.loops`.
    var index: Int { get }
    /// Monotonic time at the start of the current iteration. Cheaper than reading the clock.
    var now: Instant { get }
    /// The buffer pool for received data and responses.
    var buffers: BufferPool { get }

    /// Runs `action` on the loop at or shortly after `instant`, unless canceled.
    func schedule(at instant: Instant, action: @escaping () -> Void) -> TimerToken

    /// Cancels a timer. Does nothing if it has already fired.
    func cancel(_ token: TimerToken)

    /// Runs `action` after the current batch of events has been handled.
    func runNext(_ action: @escaping () -> Void)

    /// Whether multi-step operations should yield through `runNext` so that other loops can interleave. True only in
    /// the simulator, which runs all loops on one thread.
    var interleavesSteps: Bool { get }

    /// Calls `observer` after each iteration with its start and end times. Never called in the simulator, where
    /// iterations take no time.
    func observeIterations(_ observer: @escaping (_ start: Instant, _ end: Instant) -> Void)
}

extension EventLoop {
    package var interleavesSteps: Bool { false }

    package func observeIterations(_ observer: @escaping (_ start: Instant, _ end: Instant) -> Void) {}
}

/// Identifies a timer within the loop that scheduled it.
@frozen
package struct TimerToken: Hashable, Sendable {
    package let rawValue: UInt64

    package init(rawValue: UInt64) { self.rawValue = rawValue }
}
