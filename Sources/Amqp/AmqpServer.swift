// What a broker has for AMQP 0-9-1: its listeners, and the way to its `AmqpHost`. The host is made when it is first needed: by a client, by mail
// of another broker, or by definitions in the metadata. So a broker whose users know nothing of AMQP pays for a socket.

package import Basics
import Bytes
import ClusterImage
import Configuration
package import Delays
import Environment
package import Listeners
package import Metadata
import Monitoring
import Operations
package import Replicas
package import Shares

/// Any thread may call.
package final class AmqpServer: Sendable {
    let replicas: ReplicaService
    private let queues: Confined<LocalShareGroups>

    package init(_ replicas: ReplicaService, queues: Confined<LocalShareGroups>) {
        (self.replicas, self.queues) = (replicas, queues)
    }

    var node: NodeContext { replicas.node }

    /// Call it inside the loop of the queues. A broker without listeners still serves the queues that it leads.
    @Sendable package static func equip(_ groups: LocalShareGroups, _ delays: LoopDelays) {
        if groups.context.node.configuration.isBroker { groups.otherProtocol = HostOnDemand(groups, delays) }
    }

    /// Opens the listeners of `martlet.amqp.listeners`.
    package static func start(_ replicas: ReplicaService, _ listeners: Listeners, queues: Confined<LocalShareGroups>)
        throws(StartFailure)
    {
        let (server, node) = (AmqpServer(replicas, queues: queues), replicas.node)
        for listener in node.configuration.amqpListeners {
            let entrance = Entrance(listener.name, for: .clients, closesIdleConnections: false) { AmqpSession($0, server) }
            do throws(StartFailure) {
                let address = try listeners.open(
                    entrance, as: .amqp, for: listener, at: SocketAddress(host: listener.host, port: listener.port),
                    on: node.network(of: listener.name))
                node.logger.info("broker", "serving AMQP 0-9-1", [("listener", "\(listener.name.lowercased())://\(address)")])
            } catch {
                guard !node.configuration.needsAmqpListeners else { throw error }
                node.logger.info(
                    "broker", "serving no AMQP: its usual port is taken. Set martlet.amqp.listeners for another",
                    [("address", "\(listener.host):\(listener.port)")])
            }
        }
    }

    /// Handles a request of the management API. `then` runs on any thread, unless the node stops.
    package func manage(_ request: ManagementRequest, by caller: ApiUser, then: @escaping @Sendable (ManagementResponse) -> Void) {
        post { host in
            ApiCall.serve(request, by: caller, host) { response in
                caller.audit?.record(
                    request.method, .path(request.auditedPath), request: "HTTP", isAllowed: response.status != 401,
                    rule: "tags: \(caller.tags.joined(separator: ", "))")
                then(response)
            }
        }
    }

    /// Checks a password for the management API. `then` runs on any thread, and gets nil for a wrong one.
    package func logIn(
        _ user: [UInt8], _ password: [UInt8], from peer: String, isLocal: Bool, then: @escaping @Sendable (ApiUser?) -> Void
    ) {
        let accounts = Accounts(replicas)
        let audit = AmqpAudit(
            log: node.audit, user: Name(user.prefix(255)), source: AuditSource(host: peer, listener: "MANAGEMENT"))
        let refuse: @Sendable (String) -> Void = { [node] reason in
            node.logger.warning(
                "connection", "refused a login at the management API", [("reason", reason)], atMostEvery: .seconds(10))
            audit.recordRefusedLogin(request: "HTTP", reason: reason)
            then(nil)
        }
        guard user.count <= 255 else { return refuse(Accounts.wrongPassword) }
        switch accounts.check(.password(user: Name(user), password), principal: .anonymous, isLocal: isLocal) {
        case .accepted(let name): then(ApiUser(name, accounts, audit: audit))
        case .refused(let reason): refuse(reason)
        case .slow(let name, let isRight):
            node.environment.pool.run {
                if isRight() { then(ApiUser(name, accounts, audit: audit)) } else { refuse(Accounts.wrongPassword) }
            }
        }
    }

    /// Whether `guest` can log in to the node, and whether its password is `guest`.
    package static func guestStatus(of replicas: ReplicaService) -> (access: GuestAccess, canLogIn: Bool, hasDefaultPassword: Bool)
    {
        let accounts = Accounts(replicas)
        let access = accounts.guestAccess
        let verdict = accounts.check(.password(user: "guest", Array("guest".utf8)), principal: .anonymous, isLocal: true)
        if case .accepted = verdict { return (access, true, true) }
        return (access, access != .disabled && accounts.hasGuestAccount, false)
    }

    /// Runs `step` in the loop of the queues. The steps of one thread keep their order.
    func post(_ step: @escaping @Sendable (AmqpHost) -> Void) {
        queues.confinement.post { [queues] in (queues.value.otherProtocol as? HostOnDemand).map { step($0.host) } }
    }
}

/// Owner: the loop of the queues.
private final class HostOnDemand: QueueProtocol {
    private unowned let groups: LocalShareGroups
    private let delays: LoopDelays
    private var made: AmqpHost?

    init(_ groups: LocalShareGroups, _ delays: LoopDelays) {
        (self.groups, self.delays) = (groups, delays)
        delays.router = { [weak self] batch, id, knownAt, then in
            guard let self else { return then(.again) }
            host.delayed.route(batch, of: id, knownAt: knownAt, then: then)
        }
        if groups.context.view.image.hasAmqpDefinitions { _ = host }
    }

    var host: AmqpHost {
        let host = made ?? AmqpHost(groups, delays)
        made = host
        return host
    }

    func updateView() {
        if let made { return made.updateView() }
        let view = groups.context.view
        let hasQueues = view.changed.contains { view.topic($0)?.configuration.queue.isDeclared ?? false }
        if hasQueues || view.changes.groups.contains(where: DefinitionShard.isOne) { _ = host }
    }

    func receive(mail: ByteSlice) -> ByteSlice {
        // Its generations begin with the epoch of the broker.
        groups.context.node.brokerEpoch < 0 ? .empty : host.mailroom.receive(mail)
    }

    var sample: AmqpSample? { made?.sample }

    func prepareHandover(_ completion: @escaping () -> Void) {
        if let made { made.leaders.prepareHandover(completion) } else { completion() }
    }

    func close() { made?.close() }
}
