// Limits an event loop to starting one server-side TLS handshake per iteration. Each takes milliseconds of CPU time,
// and many clients connect at once after a restart. The limit lets established connections make progress in between.
// Only a handshake's first step is queued, so any number of handshakes can be in progress.

import Basics
import Environment

/// Confined to its event loop.
final class HandshakeScheduler {
    private let loop: any EventLoop
    private var waiting: [() -> Bool] = []
    /// The index of the next step in `waiting`.
    private var head = 0
    /// Whether a handshake has run in this iteration.
    private var hasRunThisIteration = false

    init(_ loop: any EventLoop) { self.loop = loop }

    /// Runs `step` now, or queues it for a later iteration. `step` returns false if it no longer had work to do.
    func run(_ step: @escaping () -> Bool) {
        if hasRunThisIteration { return waiting.append(step) }
        if step() { yieldIteration() }
    }

    private func yieldIteration() {
        hasRunThisIteration = true
        // A timer that is already due would run in this iteration, so schedule it slightly later.
        _ = loop.schedule(at: loop.now + Duration.nanoseconds(1)) { [self] in next() }
    }

    private func next() {
        hasRunThisIteration = false
        while head < waiting.count {
            let step = waiting[head]
            // Release the closure's captures.
            waiting[head] = { false }
            head += 1
            if step() { return yieldIteration() }
        }
        waiting = []
        head = 0
    }
}
