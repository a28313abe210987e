// Builds changes to AMQP definitions, and passes them to the primary loop's `DefinitionCommitter`.
//
// Owner: the engine's event loop.

import Monitoring
package import Basics
import Configuration
import MetadataService
import Synchronization

package final class DefinitionWriter {
    private unowned let engine: LoopEngine
    private let pendingDeletions: SharedQueueMap<LeaderEpoch>
    /// The entries of `pendingDeletions` that this loop has added. Only this loop may remove them, because another
    /// one can apply the deletion earlier.
    private var discarded: Set<Uuid> = []

    init(_ engine: LoopEngine) {
        self.engine = engine
        pendingDeletions = engine.shared.pendingDeletions
    }

    /// How long changes other than removals wait for a broker. By then it has the change, or has lost its session and
    /// routes nothing.
    package var sessionTimeout: Duration { .milliseconds(engine.node.configuration[BrokerKeys.brokerSessionTimeoutMs]) }

    private var table: DefinitionTable { engine.table }

    /// Calls back once every loop and broker has applied the change. Never calls back synchronously.
    package func commit(_ change: DefinitionChange, completion: @escaping (QueueError?) -> Void) {
        engine.run(
            on: engine.service.primaryLoop, work: { $0.committer.commit(change, completion: $1) },
            completion: completion
        )
    }

    /// The metadata offset that some loop or broker must still reach to have the queue or exchange, with its bindings.
    func unpropagatedOffset(of id: Uuid) -> Offset? {
        table.definedAt[id].flatMap(ifUnpropagated)
    }

    /// The same for a definition that is gone, and whose offset is therefore unknown.
    package var unpropagatedEnd: Offset? { ifUnpropagated(table.endOffset) }

    private func ifUnpropagated(_ offset: Offset) -> Offset? {
        offset.rawValue > engine.shared.propagatedEnd.load(ordering: .acquiring) ? offset : nil
    }

    /// Calls back once every loop and broker has applied the metadata below `offset`, possibly synchronously.
    package func propagate(upTo offset: Offset, completion: @escaping (()) -> Void) {
        engine.run(
            on: engine.service.primaryLoop,
            work: { engine, done in engine.committer.propagate(upTo: offset) { done(()) } },
            completion: completion)
    }

    /// The change that deletes a queue at a client's request, whatever its leader epoch.
    func removal(of queue: QueueDefinition) -> DefinitionChange { removal(of: [(queue, nil)]) }

    /// The change that completes the pending deletions among `queues`, unless their leaders have changed.
    func pendingRemoval(of queues: [QueueDefinition]) -> DefinitionChange {
        // Each entry is read once, because the queue's loop can cancel it at any time.
        removal(of: queues.compactMap { queue in pendingDeletions[queue.id].map { (queue, $0) } })
    }

    /// The change that deletes up to 500 of the queues with their bindings. Bindings that do not fit become
    /// garbage. A queue without a `temporaryHome` broker is deleted by deleting its topic.
    private func removal(of queues: [(QueueDefinition, condition: LeaderEpoch?)]) -> DefinitionChange {
        var change = DefinitionChange()
        for (queue, epoch) in queues.prefix(DefinitionTable.maxRemovals / 8) where table.queues[queue.id] != nil {
            if queue.temporaryHome == nil {
                change.removeTopic(queue.id, in: epoch)
            } else {
                remove(queue.key, in: &change)
            }
            // Keep the bindings if the deletion is conditional on the leader epoch, because the controller may skip it.
            guard queue.temporaryHome != nil || epoch == nil else { continue }
            let host = table.host(queue.declaration.host)
            guard let bindings = host.bindingsByDestination[.queue(queue.name)],
                change.entries.count + bindings.count <= DefinitionTable.maxRemovals
            else { continue }
            for key in bindings.map({ DefinitionKey($0, in: host.name).text }).sorted() { remove(key, in: &change) }
        }
        return change
    }

    /// Adds a removal of `key` that applies only if its value is still the current one.
    func remove(_ key: String, in change: inout DefinitionChange) {
        if let value = table.value(key) { change.remove(key, value: value) }
    }

    /// Deletes queues that are no longer needed, retrying until they are gone or their leader changes. Calls back after
    /// the first attempt.
    func discard(_ queues: [QueueDefinition], completion: @escaping () -> Void = {}) {
        guard !queues.isEmpty, !engine.isClosed else { return completion() }
        engine.count(.queueDeleted, count: queues.count)
        for queue in queues { pendingDeletions.insert(engine.location(of: queue)?.epoch ?? .none, for: queue.id) }
        discarded.formUnion(queues.lazy.map(\.id))
        commit(pendingRemoval(of: queues)) { [engine] _ in
            engine.run(on: engine.service.primaryLoop) { $0.committer.scheduleSweep() }
            completion()
        }
    }

    func isPendingDeletion(_ queue: QueueDefinition) -> Bool { pendingDeletions[queue.id] != nil }

    /// Stops retrying the deletion that `discard` began on this loop.
    func cancelDiscard(of id: Uuid) { if discarded.remove(id) != nil { pendingDeletions.remove(id) } }
}
