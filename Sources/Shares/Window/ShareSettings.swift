// How a share group wants its records delivered, and how long a record waits after a failure.

import Basics

/// When a record that was released, or whose lock has ended, may be delivered again.
package enum ShareRetryPolicy: Hashable, Sendable {
    case atOnce
    /// The same delay after each failure.
    case fixed(Duration)
    /// A delay that doubles with each failure (KIP-1395).
    case exponential(Duration, max: Duration)
    /// A delay for each failure; the last one counts for all further ones. It is stored, and survives a change of the leader.
    case levels([Duration])

    /// Whether delayed records leave their place in the window to others.
    package var freesWindow: Bool { if case .levels = self { true } else { false } }

    /// Returns the delay after delivery number `count`, from 1. Delays that double differ by up to a fifth, by `seed`, so that records which
    /// failed together do not return together.
    package func delay(afterDelivery count: Int16, seed: Int64) -> Duration {
        let failures = max(1, Int(count))
        switch self {
        case .atOnce: return .zero
        case .fixed(let delay): return delay
        case .levels(let delays): return delays.isEmpty ? .zero : delays[min(failures, delays.count) - 1]
        case .exponential(let first, let most):
            let doubled = first * (1 << min(failures - 1, 30))
            let mixed = (UInt64(bitPattern: seed) &+ UInt64(failures)) &* 0x9e37_79b9_7f4a_7c15
            return min(doubled * (800 + Int(mixed >> 33 % 401)) / 1000, most)
        }
    }
}

package struct ShareSettings: Hashable, Sendable {
    /// Time that a member has for an acquired record.
    package var lockDuration: Duration = .seconds(30)
    /// Deliveries after which a record is given up.
    package var deliveryCountLimit: Int16 = 5
    /// New records are delivered only while fewer records than this are delivered and not done.
    package var windowMax = 2000
    /// Delayed records beyond `windowMax`, if the retry policy frees the window.
    package var delayedMax = 10_000
    /// Records that are not done, delayed ones included. The stored state has room for so many, whatever becomes of each.
    package var unfinishedMax = Int.max
    package var allowsRenewal = true
    package var retry = ShareRetryPolicy.atOnce
    /// Records that are given up are copied to another topic first.
    package var hasDeadLetters = false
    /// Of the records with one key, one after the other is delivered.
    package var isOrderedByKey = false
    /// Records with a higher priority are delivered first.
    package var hasPriorities = false

    package init() {}

    /// Whether the content of records decides on their delivery.
    package var needsTraits: Bool { isOrderedByKey || hasPriorities }
}
