// Brings values to a thread that has no event loop, and waits for them.

package import Basics
import Synchronization

/// Any thread may put; one takes.
package final class WaitingQueue<Value: Sendable>: Sendable {
    private let point = WaitPoint()
    private let stored = Mutex<[Value]>([])

    package init() {}

    package func put(_ value: Value) {
        stored.withLock { $0.append(value) }
        point.locked { point.wakeAll() }
    }

    /// Waits for values and removes them in order.
    package func takeAll() -> [Value] {
        point.locked {
            while true {
                let taken = stored.withLock { exchange(&$0, with: []) }
                if !taken.isEmpty { return taken }
                point.wait()
            }
        }
    }
}

extension Confinement {
    /// Runs `body` inside the loop, and waits for the first value that it gives to its argument. Not for the thread of the loop.
    package func wait<Value: Sendable>(_ body: @escaping @Sendable (@escaping @Sendable (Value) -> Void) -> Void) -> Value {
        let queue = WaitingQueue<Value>()
        post { body { queue.put($0) } }
        return queue.takeAll()[0]
    }

    /// Makes an object inside the loop, and waits for it. Not for the thread of the loop.
    package func make<Value>(_ body: @escaping @Sendable () -> Value) -> Confined<Value> { wait { $0(Confined(body(), to: self)) } }
}
