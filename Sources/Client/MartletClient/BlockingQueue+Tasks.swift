// Async reading from a queue that the event loop fills. At most one task may wait at a time.

package import Reactor

extension BlockingQueue {
    /// Returns the next value, or nil at the end of the stream and in a cancelled task.
    package func next() async throws(Failure) -> Value? {
        while true {
            await withTaskCancellationHandler {
                await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
                    whenReady { continuation.resume() }
                    // `onCancel` finds no waiter if the task was cancelled before.
                    if Task.isCancelled { wake() }
                }
            } onCancel: {
                wake()
            }
            if Task.isCancelled { return nil }
            // There is no result if the loop has removed the value before this task ran.
            if let result = takeFirst() { return try result.get() }
        }
    }
}
