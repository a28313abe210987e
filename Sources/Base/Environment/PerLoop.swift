// A registry of one loop-confined object per event loop, through which loops address each other's objects.

package import Basics
import Synchronization

/// Any thread may call.
package final class PerLoop<Value: AnyObject>: Sendable {
    private let values: Mutex<[Confined<Value>?]>

    package init(count: Int) { values = Mutex(Array(repeating: nil, count: count)) }

    /// Call it inside `loop`.
    package func set(_ value: Value, in loop: any EventLoop) {
        let confined = Confined(value, to: loop)
        values.withLock { $0[loop.index] = confined }
    }

    /// The object of the loop with the index `number`, modulo the number of loops.
    package subscript(number: Int) -> Confined<Value> {
        guard let value = values.withLock({ $0[number % $0.count] }) else {
            preconditionFailure("work begins only when all loops have their objects")
        }
        return value
    }

    package var all: [Confined<Value>] { values.withLock { $0.compactMap(\.self) } }
}
