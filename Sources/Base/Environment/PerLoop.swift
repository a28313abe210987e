// A registry of one loop-confined object per event loop, through which loops address each other's objects.

package import Basics
import Synchronization

/// Thread-safe.
package final class PerLoop<Value: AnyObject>: Sendable {
    private let values: Mutex<[Confined<Value>?]>

    package init(count: Int) { values = Mutex(Array(repeating: nil, count: count)) }

    /// Must be called on `loop`.
    package func set(_ value: Value, in loop: any EventLoop) {
        let confined = Confined(value, to: loop)
        values.withLock { $0[loop.index] = confined }
    }

    /// Returns the object for loop `number`, modulo the loop count.
    package subscript(number: Int) -> Confined<Value> {
        guard let value = values.withLock({ $0[number % $0.count] }) else {
            preconditionFailure("accessed before every event loop registered its object")
        }
        return value
    }

    package var all: [Confined<Value>] { values.withLock { $0.compactMap(\.self) } }
}
