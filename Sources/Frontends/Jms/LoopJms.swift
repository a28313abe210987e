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
    var matchers = SortedDictionary<Int64, QueueMatcher>()
    private unowned let engine: LoopEngine

    init(_ engine: LoopEngine) {
        self.engine = engine
        connections = JmsConnectionIndex(engine)
        poisonMessages = PoisonMessageMover(engine)
    }

    func updateQueues(_ ids: Set<Uuid>) {
        advisories?.update(ids)
        guard !matchers.isEmpty else { return }
        // The engine has not finished applying the metadata.
        engine.after(.zero) { [self] in
            for (_, matcher) in matchers { matcher.update(ids) }
        }
    }

    func handle(query: FieldTable) {
        if let successor = query["replace"]?.table { connections.closePredecessors(of: successor) }
    }
}

extension LoopEngine {
    var jms: LoopJms { frontend(LoopJms.self) }
}
