// The entry point of the queue engine, which gives front ends access to each event loop's `LoopEngine`. An engine is
// created on first use (a client, a peer message, or definitions in the metadata), so unused support for queues costs
// only a socket.

import AmqpEncoding
import Basics
import Bytes
import ClusterImage
import Configuration
import DataPath
package import DelayedDelivery
package import Environment
package import MetadataService
import Monitoring
package import ReplicaManagement
package import ShareGroups

/// Thread-safe.
package final class QueueService: Sendable {
    package let replicas: ReplicaService
    package let shared: SharedState
    let conventions: any QueueConventions
    /// See `LoopEngine+Loops`. It is the last loop, because the first runs the controller.
    package let primaryLoop: Int
    private let engines: PerLoop<LazyEngine>

    package init(_ replicas: ReplicaService, conventions: any QueueConventions) {
        self.conventions = conventions
        self.replicas = replicas
        shared = SharedState(replicas.node)
        primaryLoop = replicas.node.environment.loops.count - 1
        engines = PerLoop(count: replicas.node.environment.loops.count)
    }

    /// The service that `install` has added to the loop of these share groups; nil on a node that is not a broker.
    package static func installed(in groups: LocalShareGroups) -> QueueService? {
        (groups.queueFrontend as? LazyEngine)?.service
    }

    package var node: NodeContext { replicas.node }

    /// Computes the AMQP definitions of a view.
    package static let indexDefinitions: ReplicaService.FrontendIndexer = { view, previous in
        var table = previous?.definitions ?? DefinitionTable()
        table.apply(view)
        return table
    }

    /// Installs the engine. Call on each loop. A broker without AMQP listeners still serves the queues that it leads.
    package func install(_ groups: LocalShareGroups, delays: LoopDelays) {
        let engine = LazyEngine(groups, delays: delays, service: self)
        engines.set(engine, in: groups.context.loop)
        if node.configuration.isBroker { groups.queueFrontend = engine } else { engine.close() }
    }

    /// Creates the engines if the stored metadata has definitions. Call after `install` has run on every loop, because
    /// a new engine posts to the others.
    package func restoreEngines() {
        guard replicas.view.image.hasAmqpDefinitions else { return }
        for loop in node.environment.loops.indices { post(to: loop) { _ in } }
    }

    /// Records which definitions were imported at startup. If this fails, the next start imports them again.
    package func storeStartupHash(_ hash: String, completion: @escaping @Sendable () -> Void) {
        post(to: primaryLoop) { engine in
            var change = DefinitionChange()
            change.set(StoredDefinitions.startupHashKey, value: hash)
            engine.writer.commit(change) { _ in completion() }
        }
    }

    /// Whether `guest` can log in to the node, and whether its password is `guest`.
    package static func guestStatus(of replicas: ReplicaService) -> (
        access: GuestAccess, canLogIn: Bool, hasDefaultPassword: Bool
    ) {
        let accounts = Accounts(replicas)
        let access = accounts.guestAccess
        let result = accounts.authenticate(
            .password(user: "guest", Array("guest".utf8)), principal: .anonymous, isLocal: true)
        if case .accepted = result { return (access, true, true) }
        return (access, access != .disabled && accounts.hasGuestAccount, false)
    }

    /// Call on `loop`. Nil once the node has stopped.
    package func engine(on loop: any EventLoop) -> LoopEngine? { engines[loop.index].value.engine }

    /// Runs `task` on a loop's engine, unless the node has stopped. Calls from one thread run in order.
    package func post(to loop: Int, task: @escaping @Sendable (LoopEngine) -> Void) {
        node.environment.loops[loop].post { [engines] in engines[loop].value.engine.map(task) }
    }

    /// Passes another broker's peer messages to the primary loop, and calls back on `loop` with the receipt.
    fileprivate func receive(peerMessages: ByteSlice, on loop: any EventLoop, completion: @escaping (ByteSlice) -> Void)
    {
        // Peer generations derive from the broker epoch, so the broker must be registered first.
        guard node.brokerEpoch >= 0 else { return completion(.empty) }
        let primary = engines[primaryLoop]
        let receive: @Sendable () -> ByteSlice = { primary.value.engine?.peerTransport.receive(peerMessages) ?? .empty }
        guard loop.index != primaryLoop else { return completion(receive()) }
        let callback = Confined(completion, to: loop)
        primary.confinement.post {
            let receipt = receive()
            loop.post { callback.value(receipt) }
        }
    }
}

/// Creates `LoopEngine` on first use.
///
/// Owner: the engine's event loop.
private final class LazyEngine: QueueFrontend {
    let service: QueueService
    private unowned let groups: LocalShareGroups
    private let delays: LoopDelays
    private var created: LoopEngine?
    private var hasSeenQueue = false
    private var isClosed = false

    init(_ groups: LocalShareGroups, delays: LoopDelays, service: QueueService) {
        self.service = service
        self.groups = groups
        self.delays = delays
        delays.router = { [weak self] release, completion in
            guard let engine = self?.engine else { return completion(.retry, []) }
            engine.delayed.route(release, completion: completion)
        }
    }

    var engine: LoopEngine? {
        if created == nil, !isClosed { created = LoopEngine(groups, delays: delays, service: service) }
        return created
    }

    func updateView() {
        if let created { return created.updateView() }
        let view = groups.context.view
        hasSeenQueue =
            hasSeenQueue || view.changedTopicIds.contains { view.topic($0)?.configuration.queue.isQueue ?? false }
        let hasQueues = view.changedTopicIds.contains { view.topic($0)?.configuration.queue.isDeclared ?? false }
        if hasQueues || !view.changes.shards(of: .amqpDefinitions).isEmpty { _ = engine }
    }

    func receive(peerMessages: ByteSlice, completion: @escaping (ByteSlice) -> Void) {
        service.receive(peerMessages: peerMessages, on: groups.context.loop, completion: completion)
    }

    var sample: AmqpSample? { created?.sample }

    /// A queue that only Kafka clients use has not started the engine.
    func recordHistory(at time: Timestamp) {
        (hasSeenQueue && !isClosed ? engine : created)?.leaders.recordHistory(at: time)
    }

    func sample(ofQueue id: Uuid) -> AmqpSample.Queue? {
        created?.table.queues[id].flatMap { created?.leaders.length(of: $0) }
    }

    func startLeader(ofQueue id: Uuid) { engine?.leaders.start(id) }

    func finishCommits(_ completion: @escaping () -> Void) {
        if let created { created.acceptedWrites.whenNone(completion) } else { completion() }
    }

    func prepareHandover(_ completion: @escaping () -> Void) {
        if let created { created.leaders.prepareHandover(completion) } else { completion() }
    }

    func close() {
        isClosed = true
        created.take()?.close()
    }
}
