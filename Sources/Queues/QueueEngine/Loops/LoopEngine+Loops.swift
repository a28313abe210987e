// Decides which event loop owns what, and runs work on the engines of other loops.
//
// - A connection's channels run on the loop that accepted it.
// - A queue's handle and leader run on the loop of its share group, which the topic name determines.
// - A temporary queue runs on the loop that declared it, which chooses a matching queue ID.
// - The primary loop runs the links to other brokers, definition changes and the management API.

import Basics
import ShareGroups

extension LoopEngine {
    var isPrimary: Bool { loopIndex == service.primaryLoop }

    func loopIndex(of queue: QueueDefinition) -> Int { Int(queue.placementHash % UInt64(loopCount)) }

    func owns(_ queue: QueueDefinition) -> Bool { loopIndex(of: queue) == loopIndex }

    /// The loop whose `nextSerial` has returned this consumer ID or request number.
    func loopIndex(ofSerial serial: Int64) -> Int { Int(serial.magnitude % UInt64(loopCount)) }

    /// Returns a random ID that places a temporary queue on this loop.
    func makeTemporaryQueueId() -> Uuid {
        let id = makeId()
        return Uuid(high: id.high, low: id.low / 2 / UInt64(loopCount) * UInt64(loopCount) + UInt64(loopIndex))
    }

    /// Runs `task` on the engine of a loop, at once if it is this one.
    func run(on loop: Int, task: @escaping @Sendable (LoopEngine) -> Void) { mailbox.send(.task(task), to: loop) }

    func runOnAllLoops(_ task: @escaping @Sendable (LoopEngine) -> Void) {
        for loop in 0..<loopCount { run(on: loop, task: task) }
    }

    /// Runs `work` on the engine of a loop, and `completion` on this one. May call back synchronously.
    func run<Value: Sendable>(
        on target: Int, work: @escaping @Sendable (LoopEngine, @escaping (Value) -> Void) -> Void,
        completion: @escaping (Value) -> Void
    ) {
        let callback = Confined(completion, to: loop)
        run(on: target) { [origin = loopIndex] engine in
            work(engine) { value in engine.run(on: origin) { _ in callback.value(value) } }
        }
    }

    /// Collects one value from each loop, in loop order. By then, every loop has this engine's metadata.
    func gatherFromAllLoops<Value: Sendable>(
        _ read: @escaping @Sendable (LoopEngine) -> Value, completion: @escaping ([Value]) -> Void
    ) {
        gather(
            0..<loopCount, operation: { loop, done in run(on: loop, work: { $1(read($0)) }, completion: done) },
            completion: completion)
    }

    func handle(_ message: LoopMessage) {
        switch message {
        case .publish(let queue, let messages, let hints, let ticket):
            work.spend(messages.count - 1)
            queueHandle(of: queue).publish(messages, hints: hints) { [self] outcome in
                mailbox.send(.published(ticket, outcome), to: ticket.loop)
            }
        case .settle(let queue, let receipt, let disposition): handles[queue.id]?.settle(receipt, as: disposition)
        case .published(let ticket, let outcome): ticket.complete(outcome)
        case .deliver(let delivery):
            work.spend(delivery.run.count - 1)
            deliver(delivery)
        case .toPeer(let message, let node, let resetCount, let loop):
            peerTransport.send(message, to: node, resetCount: resetCount, fromLoop: loop)
        case .fromPeer(let message, let node): dispatch(message, from: node)
        case .task(let task): task(self)
        }
    }
}
