// The entry point for AMQP 0-9-1: opens the listeners and gives other threads access to each event loop's
// `AmqpEngine`. An engine is created on first use (a client, a peer message, or definitions in the metadata), so unused
// AMQP support costs only a socket.

import Basics
import Bytes
import ClusterImage
import Configuration
import DataPath
package import DelayedDelivery
import Environment
package import Listeners
package import MetadataService
import Monitoring
package import ReplicaManagement
package import ShareGroups

/// Thread-safe.
package final class AmqpServer: Sendable {
    let replicas: ReplicaService
    let shared: SharedState
    /// See `AmqpEngine+Loops`. It is the last loop, because the first runs the controller.
    let primaryLoop: Int
    private let engines: PerLoop<LazyAmqpEngine>

    package init(_ replicas: ReplicaService) {
        self.replicas = replicas
        shared = SharedState(replicas.node)
        primaryLoop = replicas.node.environment.loops.count - 1
        engines = PerLoop(count: replicas.node.environment.loops.count)
    }

    /// The server that `install` has added to the loop of these share groups; nil on a node that is not a broker.
    package static func installed(in groups: LocalShareGroups) -> AmqpServer? {
        (groups.queueFrontend as? LazyAmqpEngine)?.server
    }

    var node: NodeContext { replicas.node }

    /// Computes the AMQP definitions of a view.
    package static let indexDefinitions: ReplicaService.FrontendIndexer = { view, previous in
        var table = previous?.definitions ?? DefinitionTable()
        table.apply(view)
        return table
    }

    /// Installs AMQP support. Call on each loop. A broker without AMQP listeners still serves the queues that it leads.
    package func install(_ groups: LocalShareGroups, delays: LoopDelays) {
        let engine = LazyAmqpEngine(groups, delays: delays, server: self)
        engines.set(engine, in: groups.context.loop)
        if node.configuration.isBroker { groups.queueFrontend = engine } else { engine.close() }
    }

    /// Creates the engines if the stored metadata has definitions. Call after `install` has run on every loop, because
    /// a new engine posts to the others.
    package func restoreEngines() {
        guard replicas.view.image.hasAmqpDefinitions else { return }
        for loop in node.environment.loops.indices { post(to: loop) { _ in } }
    }

    /// Opens the AMQP and OpenWire listeners.
    package func start(_ listeners: Listeners) throws(StartFailure) {
        // OpenWire goes first, because a default AMQP listener can give way if both have the same port.
        try startOpenWire(listeners)
        try startAmqp(listeners)
    }

    /// Opens the listeners of `martlet.amqp.listeners`. A failure is fatal only if that setting is explicit; otherwise
    /// the listener is skipped.
    private func startAmqp(_ listeners: Listeners) throws(StartFailure) {
        for listener in node.configuration.amqpListeners {
            let descriptor = ListenerDescriptor(listener.name, for: .clients, closesIdleConnections: false) {
                AmqpSession($0, server: self)
            }
            do throws(StartFailure) {
                let address = try listeners.open(
                    descriptor, as: .amqp, for: listener, at: SocketAddress(host: listener.host, port: listener.port),
                    on: node.network(of: listener.name))
                node.logger.info(
                    "broker", message: "serving AMQP 0-9-1",
                    fields: [("listener", "\(listener.name.lowercased())://\(address)")])
            } catch {
                guard !node.configuration.needsAmqpListeners else { throw error }
                guard case .network(_, let cause, _) = error, cause.kind == .addressInUse else {
                    node.logger.warning(
                        "broker", message: "AMQP listener disabled: check martlet.amqp.listeners",
                        fields: [("reason", "\(error)")])
                    continue
                }
                node.logger.info(
                    "broker",
                    message: """
                        AMQP listener disabled: the default port is in use. Set martlet.amqp.listeners to change \
                        the port
                        """,
                    fields: [("address", "\(listener.host):\(listener.port)")])
            }
        }
    }

    /// Handles a management API request. `completion` runs on any thread, or not at all if the node stops.
    package func manage(
        _ request: ManagementRequest, by caller: ApiUser, completion: @escaping @Sendable (ManagementResponse) -> Void
    ) {
        post(to: primaryLoop) { engine in
            ApiCall.serve(request, by: caller, engine: engine) { response in
                caller.audit?.record(
                    request.method, resource: .path(request.auditedPath), request: "HTTP",
                    isAllowed: response.status != 401, rule: "tags: \(caller.tags.joined(separator: ", "))")
                completion(response)
            }
        }
    }

    /// Authenticates a management API user. `completion` runs on any thread and receives nil on failure.
    package func authenticate(
        _ user: [UInt8], password: [UInt8], from peer: String, isLocal: Bool,
        completion: @escaping @Sendable (ApiUser?) -> Void
    ) {
        let accounts = Accounts(replicas)
        let audit = AmqpAudit(
            log: node.audit, user: ShortString(user.prefix(255)),
            source: AuditSource(host: peer, listener: "MANAGEMENT"))
        let refuse: @Sendable (String) -> Void = { [node] reason in
            node.logger.warning(
                "connection", message: "management API authentication failed", fields: [("reason", reason)],
                atMostEvery: .seconds(10))
            audit.recordRefusedLogin(request: "HTTP", reason: reason)
            completion(nil)
        }
        guard user.count <= 255 else { return refuse(Accounts.wrongPassword) }
        switch accounts.authenticate(
            .password(user: ShortString(user), password), principal: .anonymous, isLocal: isLocal)
        {
        case .accepted(let name): completion(ApiUser(name, accounts: accounts, audit: audit))
        case .refused(let reason): refuse(reason)
        case .needsVerification(let name, let verify):
            node.environment.pool(for: .authentication).run {
                if verify() {
                    completion(ApiUser(name, accounts: accounts, audit: audit))
                } else {
                    refuse(Accounts.wrongPassword)
                }
            }
        }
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
    func engine(on loop: any EventLoop) -> AmqpEngine? { engines[loop.index].value.engine }

    /// Runs `task` on a loop's engine, unless the node has stopped. Calls from one thread run in order.
    func post(to loop: Int, task: @escaping @Sendable (AmqpEngine) -> Void) {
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

/// Creates `AmqpEngine` on first use.
///
/// Owner: the engine's event loop.
private final class LazyAmqpEngine: QueueFrontend {
    let server: AmqpServer
    private unowned let groups: LocalShareGroups
    private let delays: LoopDelays
    private var created: AmqpEngine?
    private var hasSeenQueue = false
    private var isClosed = false

    init(_ groups: LocalShareGroups, delays: LoopDelays, server: AmqpServer) {
        self.server = server
        self.groups = groups
        self.delays = delays
        delays.router = { [weak self] release, completion in
            guard let engine = self?.engine else { return completion(.retry, []) }
            engine.delayed.route(release, completion: completion)
        }
    }

    var engine: AmqpEngine? {
        if created == nil, !isClosed { created = AmqpEngine(groups, delays: delays, server: server) }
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
        server.receive(peerMessages: peerMessages, on: groups.context.loop, completion: completion)
    }

    var sample: AmqpSample? { created?.sample }

    /// A queue that only Kafka clients use has not started the engine.
    func recordHistory(at time: Timestamp) {
        (hasSeenQueue && !isClosed ? engine : created)?.leaders.recordHistory(at: time)
    }

    func sample(ofQueue id: Uuid) -> AmqpSample.Queue? {
        created?.table.queues[id].flatMap { created?.leaders.length(of: $0) }
    }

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
