// What an operation needs of the one who has asked for it, in whichever protocol.

/// Why a parked request stops to wait.
package enum WakeReason {
    /// The connection is closed, so nobody can get a response.
    case disconnected
    /// The node stops: the request gets what there is.
    case nodeStopping
    /// A follower wants the response to its fetch now.
    case interrupted
}

/// A request in flight. Owner: the loop of its connection.
package protocol Caller: AnyObject {
    /// Whether the request still needs a result, and the client can get it.
    var canBeAnswered: Bool { get }
    /// From now on the request waits for replicas, for records or for other clients.
    func waitsForOthers()
    /// The request waits. `onWake` runs if the connection closes or the node stops before it has its result.
    func park(_ onWake: @escaping (WakeReason) -> Void)
    /// Runs `work` now, for a request that has waited. Its time counts for the quota of the client.
    func resumeWork(_ work: () -> Void)
    /// Runs `work` on the pool, then `then` in the loop. Later requests of the client can begin meanwhile.
    func runOnPool<Value: Sendable>(_ work: @escaping @Sendable () -> Value, then: @escaping (Value) -> Void)
    /// Runs `work` on the pool, then `then` in the loop. No later request of the client begins before that.
    func runOnPoolInOrder<Value: Sendable>(_ work: @escaping @Sendable () -> Value, then: @escaping (Value) -> Void)
    /// No later request of the client begins until as many calls of `resumeConnection`.
    func pauseConnection()
    func resumeConnection()
}

/// The broker itself, for work that no connection waits for.
package final class OwnCaller: Caller {
    private let context: LoopContext

    package init(_ context: LoopContext) { self.context = context }

    package var canBeAnswered: Bool { true }
    package func waitsForOthers() {}
    package func park(_ onWake: @escaping (WakeReason) -> Void) {}
    package func resumeWork(_ work: () -> Void) { work() }
    package func pauseConnection() {}
    package func resumeConnection() {}

    package func runOnPool<Value: Sendable>(_ work: @escaping @Sendable () -> Value, then: @escaping (Value) -> Void) {
        context.runOnPool(work, then: then)
    }

    package func runOnPoolInOrder<Value: Sendable>(_ work: @escaping @Sendable () -> Value, then: @escaping (Value) -> Void) {
        context.runOnPool(work, then: then)
    }
}
