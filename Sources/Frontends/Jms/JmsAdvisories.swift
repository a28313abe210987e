// Tells JMS connections which temporary destinations exist. The client refuses to send to an unknown one.
//
// A declaration completes only after every event loop of every broker has applied it, and the advisories are written at
// that moment. They therefore precede any message that names the destination as its reply address.
//
// Owner: the engine's event loop.

import DataPath
import Basics
import OpenWire
import QueueEngine

final class JmsAdvisories {
    private unowned let engine: LoopEngine
    /// By queue ID.
    private var destinations: [Uuid: JmsDestination] = [:]
    /// By connection ID.
    private var subscribers = SortedDictionary<UInt64, (DestinationInfo) -> Void>()

    init(_ engine: LoopEngine) {
        self.engine = engine
        update(Set(engine.table.queues.keys))
    }

    func subscribe(_ connection: UInt64, notify: @escaping (DestinationInfo) -> Void) {
        subscribers[connection] = notify
        for (_, destination) in destinations.sorted(by: { $0.key < $1.key }) {
            notify(DestinationInfo(destination, isRemoval: false))
        }
    }

    func unsubscribe(_ connection: UInt64) { subscribers[connection] = nil }

    /// Removals come first, because a client that has failed over declares its destinations again.
    func update(_ changedQueues: Set<Uuid>) {
        let ids = changedQueues.sorted()
        for id in ids where engine.table.queues[id] == nil {
            if let destination = destinations.removeValue(forKey: id) { announce(destination, isRemoval: true) }
        }
        let host = Accounts(engine.context.replicas).defaultVirtualHost
        for id in ids where destinations[id] == nil {
            guard let queue = engine.table.queues[id], queue.declaration.isExclusive, queue.declaration.host == host,
                let destination = JmsDestination(temporary: queue.name)
            else { continue }
            destinations[id] = destination
            announce(destination, isRemoval: false)
        }
    }

    private func announce(_ destination: JmsDestination, isRemoval: Bool) {
        for (_, notify) in subscribers { notify(DestinationInfo(destination, isRemoval: isRemoval)) }
    }
}

extension DestinationInfo {
    fileprivate init(_ destination: JmsDestination, isRemoval: Bool) {
        self.init()
        self.destination = destination
        self.isRemoval = isRemoval
    }
}
