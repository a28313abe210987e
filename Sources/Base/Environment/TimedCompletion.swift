// A completion handler that runs exactly once, with the first result or with a timeout value at the deadline. Prevents
// a request from waiting forever on an unresponsive disk or node.

package import Basics

/// Confined to its event loop.
package final class TimedCompletion<Value> {
    private let loop: any EventLoop
    private var timer: TimerToken?
    private var completion: ((Value) -> Void)?

    package init(
        on loop: any EventLoop, by deadline: Instant, timeoutValue: Value, completion: @escaping (Value) -> Void
    ) {
        self.loop = loop
        self.completion = completion
        timer = loop.schedule(at: deadline) {
            self.timer = nil
            self.finish(timeoutValue)
        }
    }

    package var isFinished: Bool { completion == nil }

    /// Runs the completion. Later results are ignored.
    package func finish(_ value: Value) {
        if let timer { loop.cancel(timer) }
        timer = nil
        let completion = completion
        self.completion = nil
        completion?(value)
    }
}
