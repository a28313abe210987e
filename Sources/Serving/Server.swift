// The network side of a node: its listeners, the limits for connections, and one `Shard` per event loop.

package import Basics
import Bytes
package import ClusterImage
package import Configuration
package import Environment
package import Metadata
import Monitoring
import Quotas
import Records
package import Replicas
package import Security
package import Synchronization
package import Telemetry
package import WireProtocol

/// Any thread may call.
package final class Server: Sendable {
    package let node: NodeContext
    package let replicas: ReplicaService
    let apis: ApiTable
    /// The logins of the listeners that have them, by name.
    let logins: [String: LoginRules]
    let sampleHistory = SampleHistory()
    /// The metrics that clients push.
    package let telemetry = Mutex(TelemetryTable())
    /// The sessions of members of share groups, on all loops.
    package let shareSessionCount = Atomic(0)
    let quotas: SharedQuotas
    /// The longest time that the quota of requests makes a client wait.
    let requestDelayMax: Duration
    let connectionGate: Mutex<ConnectionGate>
    let clientLimits: ClientLimits
    /// A request is under way that is larger than the room of a loop.
    private let hasHugeRequest = Atomic(false)
    private let state = Mutex(State())

    private struct State: Sendable {
        var shards: [Confined<Shard>] = []
        var listeners: [any ListeningSocket] = []
        /// Connections that were accepted before the node serves them.
        var earlyConnections: [AcceptedConnection] = []
        /// Clients are served.
        var isServing = false
        /// Other controllers are served, which happens before clients are.
        var isServingControllers = false
    }

    /// A connection that is not read yet.
    private struct AcceptedConnection: Sendable {
        let transport: Confined<any Transport>
        let listener: String
    }

    package init(node: NodeContext, replicas: ReplicaService, apis: ApiTable, logins: [String: LoginRules]) {
        self.node = node
        self.replicas = replicas
        self.apis = apis
        self.logins = logins
        let length = Duration.seconds(Int64(node.configuration.int("quota.window.size.seconds")))
        let window = QuotaWindow(count: node.configuration.int("quota.window.num"), length: length)
        quotas = SharedQuotas(window)
        requestDelayMax = length
        connectionGate = Mutex(ConnectionGate(window))
        clientLimits = ClientLimits(
            node.environment.network, node.environment.background, node.environment.clock, node.logger)
    }

    /// The shards of all loops.
    package var shards: [Confined<Shard>] { state.withLock { $0.shards } }

    /// Creates the shard of each loop; `completion` runs inside the controller's loop when all exist.
    package func makeShards(_ completion: @escaping @Sendable () -> Void) {
        let loops = node.environment.loops
        let limits = Limits(node.configuration, loops: loops.count, memory: node.environment.memoryBytes)
        for loop in loops {
            loop.post {
                let shard = Confined(Shard(loop: loop, server: self, limits: limits), to: loop)
                let isLast = self.state.withLock { state in
                    state.shards.append(shard)
                    return state.shards.count == loops.count
                }
                self.replicas.addViewer(Confined({ shard.value.updateView($0) }, to: loop))
                if isLast { self.node.controllerLoop.post(completion) }
            }
        }
    }

    // MARK: Listening

    /// Opens all listeners and returns the advertised endpoints of those for clients.
    package func listen() throws(StartFailure) -> [RegisterBrokerRecord.BrokerEndpoint] {
        let configuration = node.configuration
        clientLimits.update(replicas.setting(ClientLimits.key) ?? "")
        for listener in configuration.listeners where configuration.controllerListenerNames.contains(listener.name) {
            _ = try open(listener)
        }
        var endpoints: [RegisterBrokerRecord.BrokerEndpoint] = []
        for listener in configuration.brokerListeners {
            let port = try open(listener)
            let advertised = configuration.brokerEndpoints.first { $0.name == listener.name } ?? listener
            endpoints.append(
                RegisterBrokerRecord.BrokerEndpoint(
                    name: listener.name, host: advertised.isEverywhere ? "localhost" : advertised.host,
                    port: advertised.port == 0 ? port : advertised.port, securityProtocol: listener.protocolId))
        }
        return endpoints
    }

    /// Opens the listener and returns its port.
    private func open(_ listener: Listener) throws(StartFailure) -> UInt16 {
        let opened: any ListeningSocket
        do throws(NetworkError) {
            opened = try node.network(of: listener.name).listen(node.configuration.address(of: listener)) { transport in
                self.accept(transport, listener: listener.name)
            }
        } catch {
            throw .network("\(listener.name)://\(listener.host):\(listener.port)", error)
        }
        state.withLock { $0.listeners.append(opened) }
        return opened.address.port
    }

    /// Addresses of the open listeners, with their real ports.
    package var addresses: [SocketAddress] { state.withLock { $0.listeners.map(\.address) } }

    func kind(of listener: String) -> ListenerKinds {
        node.configuration.controllerListenerNames.contains(listener) ? .controller : .broker
    }

    /// Accepts a connection. One that comes before the node serves its listener is read only later.
    private func accept(_ transport: any Transport, listener: String) {
        let early = AcceptedConnection(transport: Confined(transport, to: transport.loop), listener: listener)
        let kind = kind(of: listener)
        let isEarly = state.withLock { state in
            let isEarly = !state.isServing && !(state.isServingControllers && kind == .controller)
            if isEarly { state.earlyConnections.append(early) }
            return isEarly
        }
        if !isEarly { admit(early) }
    }

    private func admit(_ early: AcceptedConnection) {
        let transport = early.transport.value
        guard let shard = shard(of: transport.loop) else { return transport.close() }
        shard.value.accept(transport, listener: early.listener)
    }

    func shard(of loop: any EventLoop) -> Confined<Shard>? { shards.first { $0.confinement === loop } }

    /// Calls `ask` inside each event loop, then `completion` inside one of them with all results, in any order.
    package func askShards<Value: Sendable>(
        _ ask: @escaping @Sendable (Shard) -> Value, _ completion: @escaping @Sendable ([Value]) -> Void
    ) {
        let shards = shards
        let results = ResultCollector<Value>(count: shards.count)
        for (index, shard) in shards.enumerated() {
            shard.confinement.post {
                if let all = results.set(ask(shard.value), at: index) { completion(all) }
            }
        }
    }

    /// Whether clients are served.
    package var isServing: Bool { state.withLock { $0.isServing } }

    /// Serves other controllers and, if `clients` is set, everybody.
    package func serve(clients: Bool) {
        let early = state.withLock { state in
            state.isServingControllers = true
            state.isServing = state.isServing || clients
            let due = state.earlyConnections.filter { clients || self.kind(of: $0.listener) == .controller }
            state.earlyConnections.removeAll { clients || self.kind(of: $0.listener) == .controller }
            return due
        }
        for connection in early { connection.transport.confinement.post { self.admit(connection) } }
    }

    // MARK: Connections

    /// Closes connections without requests for `connections.max.idle.ms`, and those that send a request too slowly. Returns memory to the
    /// system that clients have needed, and need no more.
    package func closeIdle() {
        for shard in shards { shard.confinement.post { shard.value.closeIdle() } }
        let returnFreedMemory = node.environment.returnFreedMemory
        node.environment.pool.run {
            CompressionType.freeUnneededContexts()
            returnFreedMemory()
        }
    }

    /// Returns false if another such request is under way; then `Shard.admitWaiting` is called at its end.
    func beginHugeRequest() -> Bool { !hasHugeRequest.exchange(true, ordering: .relaxed) }

    func endHugeRequest() {
        hasHugeRequest.store(false, ordering: .relaxed)
        for shard in shards { shard.confinement.post { shard.value.admitWaiting() } }
    }

    /// Time between two calls of `closeIdle`.
    package static var idleCheckInterval: Duration { Shard.idleCheckInterval }

    /// Whether the process may open files for another client; if not, logs it.
    func hasFilesForClients() -> Bool {
        guard let files = node.environment.fileSystem.openFiles, !files.hasRoomForClients else { return true }
        node.logger.warning(
            "connection",
            "refused a connection: the process has nearly all files open that the system allows; raise the limit (ulimit -n, LimitNOFILE)",
            [("open", "\(files.count)"), ("limit", "\(files.limit)")], atMostEvery: .seconds(60))
        return false
    }

    /// Returns the endpoint of `broker` on the listener that the request came by.
    package func endpoint(of broker: BrokerImage, for context: RequestContext) -> BrokerImage.Endpoint? {
        broker.endpoint(context.listener)
    }

    // MARK: Stop

    /// Responds to all requests in flight and closes all connections; `completion` runs inside the controller's loop.
    package func close(_ completion: @escaping @Sendable () -> Void) {
        let (shards, listeners) = state.withLock { ($0.shards, $0.listeners) }
        for listener in listeners { listener.close() }
        let remaining = SharedCounter(shards.count)
        for shard in shards {
            shard.confinement.post {
                shard.value.drain {
                    if remaining.decrement() == 0 { self.node.controllerLoop.post(completion) }
                }
            }
        }
    }
}

extension NodeConfiguration {
    /// Returns the address that `listener` binds.
    package func address(of listener: Listener) -> SocketAddress {
        var address = SocketAddress(host: listener.host, port: listener.port)
        address.isOnlyIPv6 = sharesPortWithIPv4(listener)
        return address
    }
}
