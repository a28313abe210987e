// Lets a value that belongs to one event loop be captured by closures that cross threads, like SwiftNIO's NIOLoopBound.

/// A serial execution context, such as an event loop.
public protocol Confinement: AnyObject, Sendable {
    /// Whether the caller is running in this context.
    var isInside: Bool { get }

    /// Traps unless the caller is running in this context.
    func assertInside()

    /// Runs `message` asynchronously in this context. May be called from any thread.
    func post(_ message: @escaping @Sendable () -> Void)

    /// Runs `message` in this context within `delay`. Avoids waking an idle event loop that is due to wake in that time
    /// anyway.
    func post(within delay: Duration, _ message: @escaping @Sendable () -> Void)
}

extension Confinement {
    public func post(within delay: Duration, _ message: @escaping @Sendable () -> Void) { post(message) }
}

/// A value that any thread may hold, but that can be accessed only in its execution context.
///
/// Proof of `@unchecked Sendable`: the only accessor is `value`, which asserts that the caller is in the context, so
/// all accesses happen on one thread.
@frozen
public struct Confined<Value>: @unchecked Sendable {
    private let content: Value
    public let confinement: any Confinement

    public init(_ content: Value, to confinement: any Confinement) {
        self.content = content
        self.confinement = confinement
    }

    public var value: Value {
        confinement.assertInside()
        return content
    }
}
