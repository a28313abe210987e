// The order of the handshakes of one event loop. Each takes some milliseconds of the processor, and many clients connect at once when a
// node comes back. The loop does one in a turn, so that who is connected waits for no more than that.

import Basics
import Environment

/// Used only inside its event loop.
final class HandshakeTurns {
    private let loop: any EventLoop
    private var waiting: [() -> Bool] = []
    /// Those before it in `waiting` are done.
    private var head = 0
    /// A handshake was done, and the next one needs a later turn.
    private var isTaken = false

    init(_ loop: any EventLoop) { self.loop = loop }

    /// Runs `step` now, or after all that wait, in a later turn. It returns false if it had nothing to do any more.
    func run(_ step: @escaping () -> Bool) {
        if isTaken { return waiting.append(step) }
        if step() { endTurn() }
    }

    private func endTurn() {
        isTaken = true
        // Later than now, since the timers of now belong to this turn.
        _ = loop.schedule(at: loop.now + Duration.nanoseconds(1)) { [self] in next() }
    }

    private func next() {
        isTaken = false
        while head < waiting.count {
            let step = waiting[head]
            // What has run keeps nothing alive.
            waiting[head] = { false }
            head += 1
            if step() { return endTurn() }
        }
        (waiting, head) = ([], 0)
    }
}
