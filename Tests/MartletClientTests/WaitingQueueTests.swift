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
}
