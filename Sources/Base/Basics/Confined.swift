// Values that belong to one event loop, carried through closures that cross threads.

/// Something that code runs inside or outside of, such as an event loop.
public protocol Confinement: AnyObject, Sendable {
    /// Whether the caller runs inside.
    var isInside: Bool { get }

    /// Stops the process unless the caller runs inside.
    func assertInside()

    /// Runs `message` inside, later. Any thread may call.
    func post(_ message: @escaping @Sendable () -> Void)

    /// Runs `message` inside, after at most `delay`. It does not wake a waiting event loop that wakes by itself in that
    /// time.
    func post(within delay: Duration, _ message: @escaping @Sendable () -> Void)
}

extension Confinement {
    public func post(within delay: Duration, _ message: @escaping @Sendable () -> Void) { post(message) }
}

/// A value that any code may hold, but only code inside its confinement may use.
///
/// Proof of `@unchecked Sendable`: the only access is `value`, which asserts that the caller is inside; so all accesses
/// happen on one thread.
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
