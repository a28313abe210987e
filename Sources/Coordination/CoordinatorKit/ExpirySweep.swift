// Spreads a coordinator's periodic expiry check over short steps, so that requests on its event loop are served in
// between. Keys are visited in sorted order, which keeps the coordinator deterministic.

package import Basics

package struct ExpirySweep: Sendable {
    /// The work of one step, in groups, offsets or transactional IDs.
    package static let stepSize = 256
    private static let pause = Duration.milliseconds(1)

    /// When the next step is due; nil until `schedule` is called.
    package private(set) var deadline: Instant?
    private var nextStart: Instant?
    private var remaining = Heap<String>()

    package init() {}

    /// Schedules the start of the first sweep.
    package mutating func schedule(at start: Instant) {
        nextStart = start
        deadline = start
    }

    /// Whether the caller must call `start` before the next step.
    package func needsStart(at now: Instant) -> Bool { remaining.min == nil && nextStart.map { $0 <= now } ?? false }

    package mutating func start(_ keys: [String], repeatingAt next: Instant) {
        remaining = Heap(keys)
        nextStart = next
    }

    /// Returns the next key to check, or nil at the end of the sweep.
    package mutating func next() -> String? { remaining.minPop() }

    /// Schedules the next step, or the next sweep if no keys remain.
    package mutating func endStep(at now: Instant) {
        guard remaining.min == nil else {
            deadline = now + ExpirySweep.pause
            return
        }
        remaining = Heap()
        deadline = nextStart.map { max($0, now) }
    }
}
