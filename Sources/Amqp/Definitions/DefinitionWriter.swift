// Changes definitions: asks the controller, and waits until every broker has the change. Else a publish at another broker, a millisecond after
// bind-ok, would be lost without a word.
//
// Owner: the loop of the queues.

import Basics
import Configuration
import Environment
import Metadata
import Monitoring
import WireProtocol

final class DefinitionWriter {
    private static let timeout = Duration.seconds(30)
    /// How long a removal waits for a broker that does not respond. Missing a removal loses no message.
    private static let removalTime = Duration.seconds(1)
    /// Removals in one change. The controller takes 10,000 records at once.
    private static let removalsMax = 4000

    /// Waits for brokers to have the metadata below an offset.
    private final class Barrier {
        let offset: Offset
        var awaited: Set<NodeId>
        let then: (Bool) -> Void
        var timer: TimerToken?

        init(_ offset: Offset, _ awaited: Set<NodeId>, _ then: @escaping (Bool) -> Void) {
            (self.offset, self.awaited, self.then) = (offset, awaited, then)
        }
    }

    private unowned let host: AmqpHost
    private var barriers: [Barrier] = []
    /// Queues that this broker has decided to delete.
    private var doomed: Set<Uuid> = []
    private var willSweep = false

    init(_ host: AmqpHost) { self.host = host }

    /// How long any other change waits. By then such a broker has the change, or has lost its session and routes nothing.
    var sessionTimeout: Duration { .milliseconds(host.node.configuration.int("broker.session.timeout.ms")) }

    private var table: DefinitionTable { host.table }

    /// `then` runs when the table has the change, and what it has made garbage is gone.
    func commit(_ change: DefinitionChange, then: @escaping (AmqpError?) -> Void) {
        // A request would cut it.
        guard change.entries.allSatisfy({ max($0.name.utf8.count, $0.value?.utf8.count ?? 0) <= Int16.max }) else {
            let error = AmqpError(.preconditionFailed, "a definition may have \(Int16.max) bytes: give it fewer arguments")
            return _ = host.after(.zero) { then(error) }
        }
        let wait = change.isRemoval ? DefinitionWriter.removalTime : sessionTimeout
        write(change) { [self] result in
            switch result {
            case .failure(let error): then(error)
            case .success(let offset):
                sweep(rounds: 8) { [self] in awaitOthers(max(offset, table.endOffset), for: wait) { then(nil) } }
            }
        }
    }

    private func write(_ change: DefinitionChange, then: @escaping (Result<Offset, AmqpError>) -> Void) {
        host.node.sendToController(change.request, timeout: DefinitionWriter.timeout, on: host.loop) { [self, host] result in
            guard !host.isClosed else { return }
            defer { host.wake() }
            let response = try? result.get()
            guard let response, response.metadataEnd >= 0, response.responses.first?.errorCode == ErrorCode.none else {
                return then(.failure(DefinitionWriter.error(response?.responses.first)))
            }
            let offset = Offset(response.metadataEnd)
            wait(for: [host.nodeId], offset, DefinitionWriter.timeout) {
                then($0 ? .success(offset) : .failure(DefinitionWriter.error(nil)))
            }
        }
    }

    private static func error(_ result: IncrementalAlterConfigsResponse.AlterConfigsResourceResponse?) -> AmqpError {
        guard let result, ![.notController, .requestTimedOut, .kafkaStorageError].contains(result.errorCode) else {
            return AmqpError(
                .resourceError, "no controller has stored the change: start more than half of the controllers, and try again")
        }
        let text = result.errorMessage ?? result.errorCode.message
        let isOld = text.hasSuffix("resource type \(DescribeConfigsRequest.amqpType)") || result.errorCode == .unsupportedVersion
        return AmqpError(
            .preconditionFailed,
            isOld ? "the active controller runs Apache Kafka or an older release of Martlet: upgrade it first" : text)
    }

    // MARK: Barriers

    private func awaitOthers(_ offset: Offset, for time: Duration, then: @escaping () -> Void) {
        let others = host.mailroom.others
        for node in others { host.mailroom.send(.catchUp(offset), to: node) }
        wait(for: Set(others), offset, time) { [host] isComplete in
            if !isComplete {
                host.logger.warning(
                    "metadata", "a broker has not confirmed an AMQP definition in time; check the network between the brokers",
                    atMostEvery: .seconds(60))
            }
            then()
        }
    }

    private func wait(for nodes: Set<NodeId>, _ offset: Offset, _ time: Duration, then: @escaping (Bool) -> Void) {
        guard !nodes.subtracting(table.endOffset >= offset ? [host.nodeId] : []).isEmpty else { return then(true) }
        let barrier = Barrier(offset, nodes, then)
        barriers.append(barrier)
        barrier.timer = host.after(time) { [self] in
            barriers.removeAll { $0 === barrier }
            then(false)
        }
    }

    /// `node` has the metadata below `offset`.
    func markCaughtUp(_ node: NodeId, _ offset: Offset) {
        for barrier in barriers where barrier.offset <= offset { barrier.awaited.remove(node) }
        let done = barriers.filter(\.awaited.isEmpty)
        barriers.removeAll(where: \.awaited.isEmpty)
        for barrier in done {
            if let timer = barrier.timer { host.loop.cancel(timer) }
            barrier.then(true)
        }
    }

    /// Tells `node` when this broker has the metadata below `offset`.
    func catchUp(to offset: Offset, for node: NodeId) {
        wait(for: [host.nodeId], offset, sessionTimeout) { [host] in
            if $0 { host.mailroom.send(.caughtUp(offset), to: node) }
        }
    }

    func close() { barriers = [] }

    // MARK: Removal

    /// The change that deletes queues with their bindings. Bindings beyond a limit become garbage.
    func removal(of queues: [QueueDefinition]) -> DefinitionChange {
        var change = DefinitionChange()
        for queue in queues.prefix(DefinitionWriter.removalsMax / 8) where table.queues[queue.id] === queue {
            if queue.home == nil { change.removeTopic(queue.id, in: queue.doomedIn) } else { remove(queue.key, in: &change) }
            // The controller may keep the queue.
            guard queue.home != nil || !queue.isDoomed else { continue }
            let host = table.host(queue.declaration.host)
            let keys = (host.incoming[.queue(queue.name)] ?? []).map { DefinitionKey($0, in: host.name).text }.sorted()
            for key in keys where change.entries.count < DefinitionWriter.removalsMax { remove(key, in: &change) }
        }
        return change
    }

    /// Adds the removal of the definition that the table has under `key`, and not of a later one.
    func remove(_ key: String, in change: inout DefinitionChange) { if let value = table.value(key) { change.remove(key, value) } }

    /// Deletes queues that have lost their reason, and tries until they are gone. `then` runs after the first attempt.
    func discard(_ queues: [QueueDefinition], then: @escaping () -> Void = {}) {
        guard !queues.isEmpty, !host.isClosed else { return then() }
        host.count(.queueDeleted, queues.count)
        for queue in queues {
            queue.doomedIn = host.place(of: queue)?.epoch ?? LeaderEpoch.none
            doomed.insert(queue.id)
        }
        commit(removal(of: queues)) { [self] _ in
            sweepLater()
            then()
        }
    }

    private func sweep(rounds: Int, then: @escaping () -> Void) {
        guard rounds > 0, !table.garbage.isEmpty else { return then() }
        var change = DefinitionChange()
        for (key, value) in table.garbage.sorted(by: <).prefix(DefinitionWriter.removalsMax) { change.remove(key, value) }
        write(change) { [self] result in sweep(rounds: (try? result.get()) == nil ? 0 : rounds - 1, then: then) }
    }

    /// Every broker removes garbage after a while, since the one that has made it may be gone.
    func sweepLater() {
        doomed = doomed.filter { table.queues[$0]?.isDoomed ?? false }
        guard !willSweep, !table.garbage.isEmpty || !doomed.isEmpty else { return }
        willSweep = true
        host.after(.seconds(1)) { [self] in
            let change = removal(of: doomed.sorted().compactMap { table.queues[$0] })
            let finish = { [self] in
                willSweep = false
                sweepLater()
            }
            if change.entries.isEmpty { sweep(rounds: 1, then: finish) } else { commit(change) { _ in finish() } }
        }
    }
}
