// A single, lazily started low-priority thread for long-running work that must not delay clients.

import Environment
import Synchronization

package final class BackgroundPool: Pool {
    private let pool = ThreadPool()
    private let stackSize: Int
    private let hasStarted = Mutex(false)

    package init(stackSize: Int) { self.stackSize = stackSize }

    package func run(_ work: @escaping @Sendable () -> Void) {
        hasStarted.withLock { hasStarted in
            guard !hasStarted else { return }
            hasStarted = true
            pool.start(count: 1, stackSize: stackSize)
            pool.run { Thread.lowerPriority() }
        }
        pool.run(work)
    }

    /// Finishes the queued work and stops the thread.
    package func stop() { if hasStarted.withLock(\.self) { pool.stop() } }
}
