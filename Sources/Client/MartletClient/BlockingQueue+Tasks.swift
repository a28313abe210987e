// Async reading from a queue that the event loop fills. At most one task may wait at a time.

package import Reactor

extension BlockingQueue {
    /// Returns the next value, or nil if the stream has ended or the task is canceled.
    package func next() async throws(Failure) -> Value? {
        while true {
            await withTaskCancellationHandler {
                await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
                    whenReady { continuation.resume() }
                    // If the task was already canceled, `onCancel` ran before the waiter was registered.
                    if Task.isCancelled { wake() }
                }
            } onCancel: {
                wake()
            }
            if Task.isCancelled { return nil }
            // The event loop may have removed the value before this task resumed.
            if let result = takeFirst() { return try result.get() }
        }
    }
}
