// Measures the fraction of recent time during which a condition was true, without a timer.

import Basics

struct TimeShare {
    /// After this long without a change, earlier times no longer count.
    private static let windowNanoseconds = 5e9

    private var average = 0.0
    private var isTrue = false
    private var changedAt: Instant?

    mutating func set(_ condition: Bool, at now: Instant) {
        guard condition != isTrue else { return }
        average = changedAt == nil ? 1 : fraction(at: now)
        isTrue = condition
        changedAt = now
    }

    /// From 0 to 1.
    func fraction(at now: Instant) -> Double {
        guard let changedAt else { return 0 }
        let weight = min(1, Double(now.nanoseconds - changedAt.nanoseconds) / TimeShare.windowNanoseconds)
        return average + ((isTrue ? 1 : 0) - average) * weight
    }
}
