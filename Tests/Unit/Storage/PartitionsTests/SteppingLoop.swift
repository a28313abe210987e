import Basics
import Bytes
import Environment

/// An event loop that runs the steps of an operation one by one, as the simulator does, so that a test can act between
/// them.
final class SteppingLoop: EventLoop {
    private let loop: any EventLoop

    init(_ loop: any EventLoop) { self.loop = loop }

    var interleavesSteps: Bool { true }
    var index: Int { loop.index }
    var now: Instant { loop.now }
    var buffers: BufferPool { loop.buffers }
    var isInside: Bool { loop.isInside }

    func assertInside() { loop.assertInside() }
    func post(_ message: @escaping @Sendable () -> Void) { loop.post(message) }
    func schedule(at instant: Instant, action: @escaping () -> Void) -> TimerToken {
        loop.schedule(at: instant, action: action)
    }
    func cancel(_ token: TimerToken) { loop.cancel(token) }
    func runNext(_ action: @escaping () -> Void) { loop.runNext(action) }
}
