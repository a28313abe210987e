// Wakes the owner of a replica's reader when records are committed. However often the owner asks, at most one wakeup is
// pending, so an owner that asks again after each wakeup does not multiply them.
//
// Owner: one event loop.

package import Basics
package import Environment

package final class HighWatermarkWatch {
    private enum State {
        case idle
        case watching(Partition.WatchToken)
        /// The high watermark had already passed the offset, so there is no token, and the wakeup is on its way.
        case posted
        case closed
    }

    private let replica: Partition
    private let loop: any EventLoop
    private let onWake: () -> Void
    private var state = State.idle

    package init(_ replica: Partition, on loop: any EventLoop, onWake: @escaping () -> Void) {
        self.replica = replica
        self.loop = loop
        self.onWake = onWake
    }

    /// Calls `onWake` later, once the high watermark exceeds `offset` or the replica's role changes. Does nothing if a
    /// wakeup is pending.
    package func start(above offset: Offset) {
        guard case .idle = state else { return }
        let owner = Confined(self, to: loop)
        let notify: @Sendable () -> Void = { owner.confinement.post { owner.value.wake() } }
        if let token = replica.watch(above: offset, notify: notify) {
            state = .watching(token)
        } else {
            state = .posted
            notify()
        }
    }

    package func close() {
        if case .watching(let token) = state { replica.unwatch(token) }
        state = .closed
    }

    private func wake() {
        if case .closed = state { return }
        state = .idle
        onWake()
    }
}
