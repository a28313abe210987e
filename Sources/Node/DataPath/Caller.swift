// The interface between a read or append operation and the request that started it, in any protocol.

/// Why a parked request is woken early.
package enum WakeReason {
    /// The connection is closed, so nobody can get a response.
    case disconnected
    /// The node is shutting down, so respond with what is available.
    case nodeStopping
    /// A follower wants the response to its fetch now.
    case interrupted
}

/// A request in flight. Owner: the loop of its connection.
package protocol Caller: AnyObject {
    /// Whether the request still needs a result, and the client can get it.
    var canRespond: Bool { get }
    /// From now on the request waits for replicas, for records or for other clients.
    func markWaiting()
    /// The request waits. `onWake` runs if the connection closes or the node stops before it has its result.
    func park(_ onWake: @escaping (WakeReason) -> Void)
    /// Runs `work` now for a resumed request, and charges the time to the client's quota.
    func resumeWork(_ work: () -> Void)
    /// Runs `work` on the pool, then `completion` in the loop. Later requests of the client can begin meanwhile.
    func runOnPool<Value: Sendable>(_ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void)
    /// Runs `work` on the pool, then `completion` in the loop. No later request of the client begins before that.
    func runOnPoolInOrder<Value: Sendable>(
        _ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void)
    /// Holds back the client's later requests until a matching `resumeConnection`. Calls nest.
    func pauseConnection()
    func resumeConnection()
}

/// The caller for operations that the broker starts itself.
package final class InternalCaller: Caller {
    private let context: LoopContext

    package init(_ context: LoopContext) { self.context = context }

    package var canRespond: Bool { true }
    package func markWaiting() {}
    package func park(_ onWake: @escaping (WakeReason) -> Void) {}
    package func resumeWork(_ work: () -> Void) { work() }
    package func pauseConnection() {}
    package func resumeConnection() {}

    package func runOnPool<Value: Sendable>(
        _ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
    ) {
        context.runOnPool(work, completion: completion)
    }

    package func runOnPoolInOrder<Value: Sendable>(
        _ work: @escaping @Sendable () -> Value, completion: @escaping (Value) -> Void
    ) {
        context.runOnPool(work, completion: completion)
    }
}
