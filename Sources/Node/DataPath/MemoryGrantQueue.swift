// Makes an event loop's background work wait for the node's memory budget, in arrival order for each use.
//
// A task must ask for all of its memory at once: tasks that held one grant while waiting for another could deadlock.
// Each use may have one small grant beyond the budget, so that callers who do not queue cannot starve those who do.
// Rewrites get none: they all queue, and the overdrafts of many loops would starve the large ones.
//
// Owner: the event loop.

import Basics
package import Environment

package final class MemoryGrantQueue {
    private struct Request {
        let id: Int
        let bytes: Int
        let start: (MemoryGrant) -> Void
    }

    private final class Waiters {
        var requests: Deque<Request> = []
        /// The latest grant beyond the budget.
        weak var overdraft: MemoryGrant?
    }

    private static let maxGrantsPerStep = 64

    private let budget: MemoryBudget
    private let loop: any EventLoop
    private let waitersByUse = MemoryBudget.Use.allCases.map { _ in Waiters() }
    private var nextId = 0
    private lazy var timer = EarliestTimer(on: loop) { [weak self] in self?.serve() }

    init(_ budget: MemoryBudget, on loop: any EventLoop) {
        self.budget = budget
        self.loop = loop
    }

    /// Calls `start` once the memory is reserved, possibly before returning.
    package func reserve(_ bytes: Int, for use: MemoryBudget.Use, start: @escaping (MemoryGrant) -> Void) {
        let waiters = waitersByUse[use.rawValue]
        if waiters.requests.isEmpty || bytes == 0, let grant = tryGrant(bytes, for: use) { return start(grant) }
        waiters.requests.append(Request(id: nextId, bytes: bytes, start: start))
        nextId += 1
        timer.set(loop.now + MemoryBudget.retryDelay)
    }

    /// Like `reserve`, but leaves the queue at `deadline` and calls `start` with nil.
    func reserve(
        _ bytes: Int, for use: MemoryBudget.Use, until deadline: Instant?, start: @escaping (MemoryGrant?) -> Void
    ) {
        guard let deadline else { return reserve(bytes, for: use, start: start) }
        let expiry = loop.schedule(at: deadline) { [waiters = waitersByUse[use.rawValue], id = nextId] in
            waiters.requests.removeAll { $0.id == id }
            start(nil)
        }
        reserve(bytes, for: use) { [loop] grant in
            loop.cancel(expiry)
            start(grant)
        }
    }

    /// Releases the grant except for `bytes`, and wakes the waiting tasks.
    package func release(_ grant: MemoryGrant, keeping bytes: Int = 0) {
        grant.resize(to: bytes)
        if !waitersByUse[grant.use.rawValue].requests.isEmpty { timer.set(loop.now) }
    }

    private func tryGrant(_ bytes: Int, for use: MemoryBudget.Use) -> MemoryGrant? {
        let grant = MemoryGrant(budget, use: use)
        if bytes == 0 || grant.tryGrow(by: bytes) { return grant }
        let waiters = waitersByUse[use.rawValue]
        guard use != .rewrites, bytes <= budget.limit / 16, waiters.overdraft?.byteCount ?? 0 == 0 else { return nil }
        grant.resize(to: bytes)
        waiters.overdraft = grant
        return grant
    }

    private func serve() {
        for (use, waiters) in zip(MemoryBudget.Use.allCases, waitersByUse) {
            for _ in 0..<MemoryGrantQueue.maxGrantsPerStep {
                guard let next = waiters.requests.first, let grant = tryGrant(next.bytes, for: use) else { break }
                waiters.requests.removeFirst()
                next.start(grant)
            }
            // Poll, because other threads and uses release memory without notice.
            if !waiters.requests.isEmpty { timer.set(loop.now + MemoryBudget.retryDelay) }
        }
    }
}
