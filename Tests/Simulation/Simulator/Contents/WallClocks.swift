// Bounds the wall clocks of a cluster's nodes, which jump independently. All times are in milliseconds.

import Basics

final class WallClocks {
    /// An oracle sees an event at most this much later than the nodes.
    private static let inspectionDelay: Int64 = 100

    private let simulator: Simulator
    /// Includes every error that a clock has had.
    private var errors: ClosedRange<Int64> = 0...0

    init(_ simulator: Simulator) { self.simulator = simulator }

    func note(error: Int64) { errors = min(errors.lowerBound, error)...max(errors.upperBound, error) }

    var trueTime: Int64 { VirtualClock(simulator: simulator).wallClock.milliseconds }

    /// No clock has shown a later time.
    var latest: Int64 { trueTime + errors.upperBound }

    /// The most time that may seem to have passed since an event that was seen at the true time `start`.
    func maxTime(since start: Int64) -> Int64 { latest - (start + errors.lowerBound) + WallClocks.inspectionDelay }
}
