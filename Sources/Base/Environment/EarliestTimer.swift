// One timer for an owner with many deadlines: it fires at the earliest one, and the owner then checks them all.

package import Basics

/// Fires at the earliest instant that was set. Owner: one event loop.
package final class EarliestTimer {
    private let loop: any EventLoop
    private let onFire: () -> Void
    private var token: TimerToken?
    private var instant = Instant.distantFuture

    package init(on loop: any EventLoop, onFire: @escaping () -> Void) {
        self.loop = loop
        self.onFire = onFire
    }

    /// When the timer fires; nil if it is not set.
    package var deadline: Instant? { token == nil ? nil : instant }

    /// Schedules the timer for `instant`, unless it is already due to fire earlier.
    package func set(_ instant: Instant) {
        guard instant < self.instant else { return }
        cancel()
        self.instant = instant
        token = loop.schedule(at: instant) { [weak self] in
            self?.token = nil
            self?.instant = .distantFuture
            self?.onFire()
        }
    }

    package func cancel() {
        if let token { loop.cancel(token) }
        token = nil
        instant = .distantFuture
    }
}
