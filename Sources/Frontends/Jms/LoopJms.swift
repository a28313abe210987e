// The state that the JMS connections of one event loop share.
//
// Owner: the engine's event loop.

import AmqpEncoding
import Basics
import QueueEngine

final class LoopJms: LoopFrontend {
    let connections: JmsConnectionIndex
    let poisonMessages: PoisonMessageMover
    /// Nil until a client subscribes.
    var advisories: JmsAdvisories?

    init(_ engine: LoopEngine) {
        connections = JmsConnectionIndex(engine)
        poisonMessages = PoisonMessageMover(engine)
    }

    func updateQueues(_ ids: Set<Uuid>) { advisories?.update(ids) }

    func handle(query: FieldTable) {
        if let successor = query["replace"]?.table { connections.closePredecessors(of: successor) }
    }
}

extension LoopEngine {
    var jms: LoopJms { frontend(LoopJms.self) }
}
