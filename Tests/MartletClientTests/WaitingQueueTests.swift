import MartletClient
import Reactor
import Synchronization
import Testing

/// The promises of the queue between the event loop and the reading task.
@Suite struct WaitingQueueTests {
    /// Runs tasks only inside `run`.
    private final class StepByStep: TaskExecutor {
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

    @Test func `what was taken out again before its reader woke does not end the reading`() async throws {
        let steps = StepByStep()
        let inbox = WaitingQueue<Int, ClusterError>()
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
        let steps = StepByStep()
        let inbox = WaitingQueue<Int, ClusterError>()
        let reader = Task(executorPreference: steps) { try await inbox.next() }
        if isWaiting { steps.run() }
        reader.cancel()
        steps.run()
        #expect(try await reader.value == nil)
    }

    @Test func `the first end counts, and comes after the values`() async throws {
        let inbox = WaitingQueue<Int, CancellationError>()
        inbox.put(2)
        inbox.put(1, before: { _ in true })
        inbox.end(CancellationError())
        inbox.end()
        #expect(try await inbox.next() == 1)
        #expect(try await inbox.next() == 2)
        await #expect(throws: CancellationError.self) { try await inbox.next() }
    }
}
