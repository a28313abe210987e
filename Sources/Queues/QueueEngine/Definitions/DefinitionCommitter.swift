// Commits changes to AMQP definitions through the controller and waits until every broker has applied them. Otherwise a
// publish on another broker right after bind-ok could be silently lost. If another broker does not confirm in time, the
// change still succeeds, with a warning.
//
// Also sweeps garbage: orphaned definitions, such as the bindings of a deleted queue.
//
// Owner: the primary loop.

import Basics
import Configuration
import DataPath
import Environment
import KafkaProtocol
import MetadataService
import Monitoring
import ReplicaManagement
import Synchronization

final class DefinitionCommitter {
    private static let timeout = Duration.seconds(30)
    /// How long a removal waits for a broker that does not respond. Missing a removal loses no message; see
    /// `DefinitionChange.awaitsEveryBroker` for the exception.
    private static let removalTimeout = Duration.seconds(1)

    /// Waits until a set of brokers has applied the metadata up to an offset.
    private final class Barrier {
        let offset: Offset
        var pendingBrokers: Set<NodeId>
        let completion: (Bool) -> Void
        var timer: TimerToken?

        init(_ offset: Offset, pendingBrokers: Set<NodeId>, completion: @escaping (Bool) -> Void) {
            self.offset = offset
            self.pendingBrokers = pendingBrokers
            self.completion = completion
        }
    }

    private unowned let engine: LoopEngine
    private var barriers: [Barrier] = []
    private var isSweepScheduled = false

    init(_ engine: LoopEngine) { self.engine = engine }

    private var table: DefinitionTable { engine.table }

    /// Calls back once the change is applied, after a best-effort sweep of the definitions that it orphaned.
    func commit(_ change: DefinitionChange, completion: @escaping (QueueError?) -> Void) {
        // The request encoding would truncate a longer string.
        guard change.entries.allSatisfy({ max($0.name.utf8.count, $0.value?.utf8.count ?? 0) <= Int16.max }) else {
            let error = QueueError(
                .preconditionFailed,
                explanation: "the definition exceeds the limit of \(Int16.max) bytes: use fewer arguments")
            _ = engine.after(.zero) { completion(error) }
            return
        }
        let removed = change.removedTopics.compactMap { engine.context.view.topic($0) }
        guard let upload = FinalUpload(of: removed, context: engine.context) else {
            return writeAndPropagate(change, completion: completion)
        }
        upload.run { [self, engine] in
            if !engine.isClosed { writeAndPropagate(change, completion: completion) }
        }
    }

    private func writeAndPropagate(_ change: DefinitionChange, completion: @escaping (QueueError?) -> Void) {
        let awaitsEveryBroker = !change.isRemoval || change.awaitsEveryBroker
        let wait = awaitsEveryBroker ? engine.writer.sessionTimeout : DefinitionCommitter.removalTimeout
        write(change) { [self] result in
            switch result {
            case .failure(let error): completion(error)
            case .success(let offset):
                sweep(rounds: 8) { [self] in
                    awaitOtherBrokers(max(offset, table.endOffset), for: wait) { [self] in
                        if awaitsEveryBroker { markPropagated(offset) }
                        completion(nil)
                    }
                }
            }
        }
    }

    /// Sends the change to the controller and waits until this broker has applied it. Reports the metadata end offset.
    private func write(_ change: DefinitionChange, completion: @escaping (Result<Offset, QueueError>) -> Void) {
        engine.node.sendToController(change.request, timeout: DefinitionCommitter.timeout, on: engine.loop) {
            [self, engine] result in
            guard !engine.isClosed else { return }
            defer { engine.wake() }
            let response = try? result.get()
            guard let response, response.metadataEnd >= 0, response.responses.first?.errorCode == ErrorCode.none else {
                return completion(.failure(DefinitionCommitter.error(response?.responses.first)))
            }
            let offset = Offset(response.metadataEnd)
            awaitThisBroker(offset, for: DefinitionCommitter.timeout) {
                completion($0 ? .success(offset) : .failure(DefinitionCommitter.error(nil)))
            }
        }
    }

    private static func error(_ result: IncrementalAlterConfigsResponse.AlterConfigsResourceResponse?) -> QueueError {
        guard let result, ![.notController, .requestTimedOut, .kafkaStorageError].contains(result.errorCode) else {
            return QueueError(
                .resourceLimit,
                explanation:
                    """
                    the controller did not confirm the change: check that a majority of the controllers are \
                    running and try again
                    """)
        }
        let text = result.errorMessage ?? result.errorCode.message
        let isUnsupported =
            text.hasSuffix("resource type \(DiagnosticRpc.amqp.rawValue)")
            || result.errorCode == .unsupportedVersion
        return QueueError(
            .preconditionFailed,
            explanation: isUnsupported
                ? "the active controller runs Apache Kafka or an older release of Martlet: upgrade it first" : text)
    }

    // MARK: Barriers

    /// The barrier of a commit, for a change that another connection has made.
    func propagate(upTo offset: Offset, completion: @escaping () -> Void) {
        awaitThisBroker(offset, for: DefinitionCommitter.timeout) { [self] _ in
            awaitOtherBrokers(offset, for: engine.writer.sessionTimeout) { [self] in
                markPropagated(offset)
                completion()
            }
        }
    }

    private func markPropagated(_ offset: Offset) {
        engine.shared.propagatedEnd.max(offset.rawValue, ordering: .releasing)
    }

    /// Waits for every event loop, because each routes with its own view.
    private func awaitThisBroker(_ offset: Offset, for timeout: Duration, completion: @escaping (Bool) -> Void) {
        wait(for: [engine.nodeId], offset: offset, timeout: timeout) { [engine] isComplete in
            guard isComplete else { return completion(false) }
            engine.gatherFromAllLoops({ _ in () }) { _ in completion(true) }
        }
    }

    private func awaitOtherBrokers(_ offset: Offset, for timeout: Duration, completion: @escaping () -> Void) {
        let others = engine.peers.otherBrokers
        for node in others { engine.peers.send(.catchUp(offset), to: node) }
        wait(for: Set(others), offset: offset, timeout: timeout) { [engine] isComplete in
            if !isComplete {
                engine.logger.warning(
                    "metadata",
                    message:
                        """
                        timed out waiting for a broker to apply an AMQP definition change; check the network \
                        between the brokers
                        """,
                    atMostEvery: .seconds(60))
            }
            completion()
        }
    }

    private func wait(for nodes: Set<NodeId>, offset: Offset, timeout: Duration, completion: @escaping (Bool) -> Void) {
        guard !nodes.subtracting(table.endOffset >= offset ? [engine.nodeId] : []).isEmpty else {
            return completion(true)
        }
        let barrier = Barrier(offset, pendingBrokers: nodes, completion: completion)
        barriers.append(barrier)
        barrier.timer = engine.after(timeout) { [self] in
            barriers.removeAll { $0 === barrier }
            completion(false)
        }
    }

    /// Records that `node` has applied the metadata up to `offset` (exclusive).
    func markCaughtUp(_ node: NodeId, offset: Offset) {
        for barrier in barriers where barrier.offset <= offset { barrier.pendingBrokers.remove(node) }
        let done = barriers.filter(\.pendingBrokers.isEmpty)
        barriers.removeAll(where: \.pendingBrokers.isEmpty)
        for barrier in done {
            if let timer = barrier.timer { engine.loop.cancel(timer) }
            barrier.completion(true)
        }
    }

    /// Notifies `node` once this broker has applied the metadata up to `offset` (exclusive).
    func catchUp(to offset: Offset, for node: NodeId) {
        awaitThisBroker(offset, for: engine.writer.sessionTimeout) { [engine] in
            if $0 { engine.peers.send(.caughtUp(offset), to: node) }
        }
    }

    func updateView() {
        markCaughtUp(engine.nodeId, offset: table.endOffset)
        scheduleSweep()
    }

    func close() { barriers = [] }

    // MARK: Garbage

    private func sweep(rounds: Int, completion: @escaping () -> Void) {
        guard rounds > 0, !table.garbage.isEmpty else { return completion() }
        var change = DefinitionChange()
        for (key, value) in table.nextGarbage { change.remove(key, value: value) }
        write(change) { [self] result in
            sweep(rounds: (try? result.get()) == nil ? 0 : rounds - 1, completion: completion)
        }
    }

    /// Schedules garbage removal. Every broker does this, because the one that caused the garbage may be down.
    func scheduleSweep() {
        let pendingDeletions = engine.shared.pendingDeletions
        guard !isSweepScheduled, !table.garbage.isEmpty || !pendingDeletions.isEmpty else { return }
        isSweepScheduled = true
        engine.after(.seconds(1)) { [self] in
            let change = engine.writer.pendingRemoval(of: pendingDeletions.ids.compactMap { table.queues[$0] })
            let finish = { [self] in
                isSweepScheduled = false
                scheduleSweep()
            }
            if change.entries.isEmpty { sweep(rounds: 1, completion: finish) } else { commit(change) { _ in finish() } }
        }
    }
}
