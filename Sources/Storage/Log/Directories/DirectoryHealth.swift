// The health of one log directory: whether it is online, and how much space is free.
//
// Invariant: a log directory that is offline stays so until the process ends. The free space is measured at intervals.
// In between each accepted request is subtracted, so that fast producers cannot use up the reserve before the next
// measurement.

import Basics
import Environment
package import Synchronization

/// The health of a log directory. Any thread may call.
package final class DirectoryHealth: Sendable {
    package let path: String
    private let offline = Atomic(false)
    private let state = Mutex(State())
    /// Free bytes: the last measurement without what was accepted since.
    package let freeBytes = Atomic(Int.max)
    /// The size of the disk; 0 before the first measurement.
    package let diskBytes = Atomic(0)
    // Atomics, since every append reads them on every event loop.
    private let reserve = Atomic(SpaceLimits.none.reserve)
    private let throttle = Atomic(SpaceLimits.none.throttle)
    private let lastCheck = Mutex(Check())
    /// Produce requests that were rejected because the disk is full, and responses with a throttle time because it is
    /// almost full.
    package let rejectedCount = Atomic(0)
    package let throttledCount = Atomic(0)

    /// The last measurement.
    private struct Check {
        var verdict = SpaceLimits.Verdict.open
        var refusedCount = 0
        /// The free space at the last measurement after a rejection.
        var refusedFree = 0
    }

    private struct State {
        var failure: StorageError?
        var onFailure: (@Sendable (StorageError) -> Void)?
    }

    package init(_ path: String) { self.path = path }

    // MARK: Failure

    package var isOffline: Bool { offline.load(ordering: .acquiring) }

    /// The error that took the log directory offline; nil if it is online.
    package var failure: StorageError? { isOffline ? state.withLock { $0.failure } : nil }

    /// Takes the log directory offline. Only the first error counts.
    package func fail(_ error: StorageError) {
        let onFailure = state.withLock { state -> (@Sendable (StorageError) -> Void)? in
            guard state.failure == nil else { return nil }
            state.failure = error
            offline.store(true, ordering: .releasing)
            return state.onFailure
        }
        onFailure?(error)
    }

    /// Calls `action` once, on any thread, when the log directory goes offline, or now if it is. `action` must not
    /// block.
    package func onFailure(_ action: @escaping @Sendable (StorageError) -> Void) {
        let failure = state.withLock { state in
            state.onFailure = action
            return state.failure
        }
        if let failure { action(failure) }
    }

    // MARK: Space

    /// Records a measurement of the free space, and the limits. Returns what they mean for producers, before and now. A
    /// rejection since the last measurement counts as `refused`, even if a smaller request would fit, until there is
    /// more space than at that time.
    @discardableResult
    package func measured(
        free: Int, limits: SpaceLimits
    ) -> (before: SpaceLimits.Verdict, now: SpaceLimits.Verdict) {
        reserve.store(limits.reserve, ordering: .relaxed)
        throttle.store(limits.throttle, ordering: .relaxed)
        freeBytes.store(free, ordering: .relaxed)
        diskBytes.store(limits.total, ordering: .relaxed)
        let refusedCount = rejectedCount.load(ordering: .relaxed)
        return lastCheck.withLock { last in
            let before = last.verdict
            last.verdict = limits.verdict(free: free)
            if refusedCount > last.refusedCount {
                last.verdict = .refused
                last.refusedCount = refusedCount
                last.refusedFree = free
            } else if before == .refused, last.verdict != .open, free < last.refusedFree + limits.step {
                last.verdict = .refused
            }
            return (before, last.verdict)
        }
    }

    package var limits: SpaceLimits {
        SpaceLimits(
            total: 0, reserve: reserve.load(ordering: .relaxed), throttle: throttle.load(ordering: .relaxed))
    }

    /// What the free space means for producers.
    package var verdict: SpaceLimits.Verdict { limits.verdict(free: freeBytes.load(ordering: .relaxed)) }

    /// Whether produce requests are rejected, now or at the last measurement.
    package var isRejecting: Bool { verdict == .refused || lastCheck.withLock { $0.verdict == .refused } }

    /// Whether producers are throttled or rejected, now or at the last measurement, so that files should be deleted
    /// early.
    package var lacksSpace: Bool { verdict != .open || lastCheck.withLock { $0.verdict } != .open }

    /// Returns the throttle time for a produce response, and counts it if it is not zero.
    package func throttleProducer() -> Duration {
        let delay = verdict.delay
        if delay > .zero { throttledCount.add(1, ordering: .relaxed) }
        return delay
    }

    /// Subtracts `count` bytes from the free space. Returns false, and counts a rejection, if too little would be left
    /// for `priority`.
    package func reserveSpace(_ count: Int, priority: SpacePriority = .producer) -> Bool {
        guard freeBytes.load(ordering: .relaxed) - count >= priority.floor(ofReserve: reserve.load(ordering: .relaxed))
        else {
            rejectedCount.add(1, ordering: .relaxed)
            return false
        }
        freeBytes.subtract(count, ordering: .relaxed)
        return true
    }

    /// Adds `count` reserved bytes that were not written to the free space.
    package func returnSpace(_ count: Int) { freeBytes.add(count, ordering: .relaxed) }
}
