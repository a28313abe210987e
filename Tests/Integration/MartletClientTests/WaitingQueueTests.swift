import MartletClient
import Reactor
import Synchronization
import Testing

/// Tests the queue between the event loop and the consuming task.
@Suite struct WaitingQueueTests {
    /// Runs tasks only inside `run`.
    private final class ManualTaskExecutor: TaskExecutor {
        private let jobs = Mutex<[UnownedJob]>([])

        func enqueue(_ job: consuming ExecutorJob) {
            let job = UnownedJob(job)
            jobs.withLock { $0.append(job) }
        }

        /// Runs tasks until all of them wait.
        func run() {
            while let job = jobs.withLock({ $0.isEmpty ? nil : $0.removeFirst() }) {
                // Safety: each job is taken out once.
                unsafe job.runSynchronously(on: asUnownedTaskExecutor())
            }
        }
    }

    @Test func `the reader keeps waiting if a value is removed before it wakes`() async throws {
        let steps = ManualTaskExecutor()
        let inbox = BlockingQueue<Int, ClusterError>()
        let reader = Task(executorPreference: steps) { try await inbox.next() }
        steps.run()
        inbox.put(1)
        #expect(inbox.remove { $0 == 1 } == [1])
        steps.run()
        inbox.put(2)
        steps.run()
        #expect(try await reader.value == 2)
    }

    @Test(arguments: [true, false]) func `a cancelled reader gets nil`(isWaiting: Bool) async throws {
        let steps = ManualTaskExecutor()
        let inbox = BlockingQueue<Int, ClusterError>()
        let reader = Task(executorPreference: steps) { try await inbox.next() }
        if isWaiting { steps.run() }
        reader.cancel()
        steps.run()
        #expect(try await reader.value == nil)
    }

    @Test func `the first termination wins and is delivered after the queued values`() async throws {
        let inbox = BlockingQueue<Int, CancellationError>()
        inbox.put(2)
        inbox.put(1, before: { _ in true })
        inbox.finish(CancellationError())
        inbox.finish()
        #expect(try await inbox.next() == 1)
        #expect(try await inbox.next() == 2)
        await #expect(throws: CancellationError.self) { try await inbox.next() }
    }
}
