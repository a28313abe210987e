// A thread pool with a single FIFO queue.
//
// Invariant: tasks queued before `stop` run exactly once; later tasks are dropped. `run` is thread-safe.

import Basics
import Environment
import Glibc
import Synchronization

/// The production `Pool`.
package final class ThreadPool: Pool {
    private struct Queue {
        var work = Deque<@Sendable () -> Void>()
        var isStopped = false
        var threads: [Thread] = []
    }

    private let queue = Mutex(Queue())
    private let workAvailable = ConditionLock()

    package init() {}

    /// Starts `count` additional threads.
    package func start(count: Int, stackSize: Int) {
        precondition(count > 0, "a pool requires at least one thread")
        let threads = (0..<count).map { index in
            Thread(name: "pool-\(index)", stackSize: stackSize) { self.work() }
        }
        queue.withLock { $0.threads += threads }
    }

    package func run(_ work: @escaping @Sendable () -> Void) {
        queue.withLock { if !$0.isStopped { $0.work.append(work) } }
        workAvailable.withLock { workAvailable.wakeOne() }
    }

    package func forEach(_ count: Int, body: @escaping @Sendable (Int) -> Void) {
        let shared = ForEach(count: count, body: body)
        let helpers = min(queue.withLock { $0.threads.count }, count - 1)
        for _ in 0..<max(0, helpers) { run { shared.work() } }
        shared.work()
        shared.wait()
    }

    private func work() {
        while true {
            let (item, isStopped) = queue.withLock { ($0.work.popFirst(), $0.isStopped) }
            if let item {
                item()
            } else if isStopped {
                return
            } else {
                workAvailable.withLock {
                    while queue.withLock({ $0.work.isEmpty && !$0.isStopped }) { workAvailable.wait() }
                }
            }
        }
    }

    /// Finishes all queued work and joins the threads. Must not be called from a pool thread.
    package func stop() {
        let threads = queue.withLock { queue in
            queue.isStopped = true
            defer { queue.threads = [] }
            return queue.threads
        }
        workAvailable.withLock { workAvailable.wakeAll() }
        for thread in threads { thread.join() }
    }
}

/// The shared state of a parallel `forEach`. Threads claim indices until none remain.
private final class ForEach: Sendable {
    private let count: Int
    private let body: @Sendable (Int) -> Void
    private let next = Atomic(0)
    private let completedCount = Atomic(0)
    private let finished = ConditionLock()

    init(count: Int, body: @escaping @Sendable (Int) -> Void) {
        self.count = count
        self.body = body
    }

    func work() {
        while true {
            let index = next.add(1, ordering: .relaxed).oldValue
            guard index < count else { return }
            body(index)
            guard completedCount.add(1, ordering: .acquiringAndReleasing).newValue == count else { continue }
            finished.withLock { finished.wakeAll() }
        }
    }

    func wait() {
        finished.withLock {
            while completedCount.load(ordering: .acquiring) < count { finished.wait() }
        }
    }
}
