// Shares memory and event-loop time among management requests. Large requests wait for memory in arrival order. Long
// requests are split into steps, and one step runs per event-loop iteration, however many requests are in progress.
//
// Owner: the primary loop.

import Basics
import Environment
import MetadataService
import QueueEngine

final class ManagementScheduler: LoopFrontend {
    private struct Waiter {
        let memory: ManagementMemory
        let byteCount: Int
        let deadline: Instant
        let completion: (_ isGranted: Bool) -> Void
    }

    /// Requests in progress, including those that wait.
    var callCount = 0
    private unowned let engine: LoopEngine
    private var steps: Deque<() -> Void> = []
    private var waiters: [Waiter] = []
    private var isRetryScheduled = false

    init(_ engine: LoopEngine) { self.engine = engine }

    func close() {
        steps = []
        waiters = []
    }

    // MARK: Event-loop time

    /// Runs `step` in a later event-loop iteration, or not at all if the node stops.
    func schedule(_ step: @escaping () -> Void) {
        guard !engine.isClosed else { return }
        steps.append(step)
        if steps.count == 1 { engine.after(.zero, action: runStep) }
    }

    private func runStep() {
        let step = steps.popFirst()
        if !steps.isEmpty { engine.after(.zero, action: runStep) }
        step?()
    }

    // MARK: Memory

    /// Adds `byteCount` to `memory` once the budget has space. Calls back synchronously for a small request.
    func reserve(
        _ byteCount: Int, for memory: ManagementMemory, timeout: Duration,
        completion: @escaping (_ isGranted: Bool) -> Void
    ) {
        guard !engine.isClosed else { return }
        guard byteCount > ManagementMemory.smallBytes else {
            memory.resize(to: memory.byteCount + byteCount)
            return completion(true)
        }
        waiters.append(
            Waiter(memory: memory, byteCount: byteCount, deadline: engine.loop.now + timeout, completion: completion))
        admitWaiters()
    }

    /// A request that is larger than the management share runs when little else does.
    private func canAdmit(_ waiter: Waiter) -> Bool {
        let budget = engine.node.memory
        let share = budget.limit(of: .management)
        // The small bodies of later waiters do not count, because they are not released before this waiter has run.
        let waitingBytes = waiters.dropFirst().reduce(waiter.memory.byteCount) {
            $0 + min($1.memory.byteCount, ManagementMemory.smallBytes)
        }
        let used = budget.usedBytes(of: .management) - waitingBytes
        return (used + waiter.byteCount <= share || used <= share / 4)
            && budget.allows(waiter.byteCount, for: .management)
    }

    private func admitWaiters() {
        while let waiter = waiters.first, canAdmit(waiter) {
            waiters.removeFirst()
            waiter.memory.resize(to: waiter.memory.byteCount + waiter.byteCount)
            schedule { waiter.completion(true) }
        }
        let now = engine.loop.now
        for waiter in waiters where waiter.deadline <= now { schedule { waiter.completion(false) } }
        waiters.removeAll { $0.deadline <= now }
        guard !waiters.isEmpty, !isRetryScheduled else { return }
        isRetryScheduled = true
        engine.after(MemoryBudget.retryDelay) { [self] in
            isRetryScheduled = false
            admitWaiters()
        }
    }
}

extension LoopEngine {
    var management: ManagementScheduler { frontend(ManagementScheduler.self) }
}
