// What one loop of the broker holds: its connections, its view of the cluster, its fetch sessions and counters.
//
// Owner: the loop. Nothing here is touched by another thread; messages come by mailbox.

import Access
import Basics
import Bytes
import ClusterImage
import Configuration
package import Environment
import Groups
package import Metadata
import Monitoring
import Quotas
package import Replicas
import Security
import Transactions
import WireProtocol

/// Limits from the node's configuration.
package struct Limits: Sendable {
    let requestBytesMax: Int
    let requestsPerConnectionMax: Int
    /// Bytes of requests that one loop holds, from the first part of a request until its response.
    let requestBytesHeldMax: Int
    let idleMax: Duration
    package let fetchBytesMax: Int
    let fetchSessionsMax: Int
    package let describedPartitionsMax: Int

    /// `memory` is the number of bytes that the process may use.
    init(_ node: NodeConfiguration, loops: Int, memory: Int) {
        requestBytesMax = min(node.int("socket.request.max.bytes"), memory / 2)
        requestsPerConnectionMax = node.int("queued.max.requests")
        let queued = node.int("queued.max.request.bytes")
        requestBytesHeldMax = max((queued > 0 ? queued : memory / 4) / loops, 1)
        let idle = node.int("connections.max.idle.ms")
        idleMax = idle < 0 ? .seconds(Int64.max / 2_000_000_000) : .milliseconds(idle)
        fetchBytesMax = node.int("fetch.max.bytes")
        fetchSessionsMax = node.int("max.incremental.fetch.session.cache.slots")
        describedPartitionsMax = node.int("max.request.partition.size.limit")
    }
}

package final class Shard {
    package let loop: any EventLoop
    package let server: Server
    package let limits: Limits
    package let logger: Logger
    package private(set) var view: ClusterView {
        didSet { lastTopic = nil }
    }

    /// The topic that was looked up last: most clients write to, or read, one topic again and again.
    private var lastTopic: TopicView?
    /// Which quotas clients have.
    private(set) var limited: LimitedKinds
    /// The group coordinators that this loop owns.
    let groups: GroupDriver
    /// The transaction coordinators that this loop owns.
    let transactions: TransactionDriver
    let markers: MarkerSender
    /// The coordinators of share states that this loop owns.
    let shares: ShareStateDriver
    /// Connections to other brokers, for transactions and share groups.
    package let nodePeers: NodePeers
    let producerIds: ProducerIds
    /// Made by the first request of a member of a share group.
    package var shareLeadership: (any ShareLeadership)?
    /// Fetchers for the replicas that follow leaders on other brokers.
    let fetchers: ReplicaFetchers
    /// The shards of all loops.
    private(set) lazy var shards = server.shards
    var sessions: FetchSessions
    var counters = LoopCounters()
    private(set) var connections: [ObjectIdentifier: Connection] = [:]
    /// The number of connections by listener.
    private var connectionCounts: [String: Int] = [:]
    /// Connections that read nothing until the loop has room, in the order in which they began to wait.
    private var awaitingRoom: [ObjectIdentifier] = []
    /// Bytes of requests without a response, including those that have arrived in part.
    private var requestBytes = 0
    /// One of them is larger than the room of the loop, which has none until it ends.
    private var hasHugeRequest = false
    private static let hugeMin = 1 << 20
    private var lastIdleCheck: Instant
    /// The node stops: each request gets its response, and none waits for other clients.
    package private(set) var isDraining = false
    private var onDrained: (() -> Void)?

    init(loop: any EventLoop, server: Server, limits: Limits) {
        self.loop = loop
        self.server = server
        self.limits = limits
        logger = server.node.logger
        view = server.replicas.view
        limited = LimitedKinds(view.image.quotas)
        if loop.index == 0 { server.quotas.setRules(view.image.quotas) }
        lastIdleCheck = loop.now
        groups = GroupDriver(.groups(server.node.configuration), loop: loop, replicas: server.replicas, view: view)
        transactions = TransactionDriver(
            .transactions(server.node.configuration), loop: loop, replicas: server.replicas, view: view)
        shares = ShareStateDriver(.shares(server.node.configuration), loop: loop, replicas: server.replicas, view: view)
        nodePeers = NodePeers(
            on: loop, network: server.node.network(of: server.node.configuration.interBrokerListener),
            clientId: "broker-\(server.node.nodeId)")
        markers = MarkerSender()
        producerIds = ProducerIds(server.node, on: loop)
        fetchers = ReplicaFetchers(loop: loop, service: server.replicas)
        sessions = FetchSessions(max: limits.fetchSessionsMax / server.node.environment.loops.count)
        transactions.perform = { [unowned self] effect, term in perform(effect, of: term) }
        shares.perform = { [unowned self] effect, term in perform(effect, of: term) }
        loop.observeTurns { [self] start, end in
            counters.busyNanoseconds += end.nanoseconds - start.nanoseconds
            counters.times.turnEnded(start, end)
        }
    }

    package var node: NodeContext { server.node }
    package var replicas: ReplicaService { server.replicas }

    /// The topic that a request for records names, by name or by id.
    func topic(_ name: String, _ id: Uuid, usesIds: Bool) -> TopicView? {
        if let lastTopic, usesIds ? lastTopic.id == id : lastTopic.name == name { return lastTopic }
        lastTopic = usesIds ? view.topic(id) : view.topic(name)
        return lastTopic
    }

    /// The topic that a request names by `name`, in UTF-8, or by id if there is no name.
    func topic(_ name: ByteSlice?, _ id: Uuid) -> TopicView? {
        guard let name else { return topic("", id, usesIds: true) }
        if let lastTopic, name.isText(lastTopic.name) { return lastTopic }
        return name.validString.flatMap { topic($0, id, usesIds: false) }
    }

    /// Whether the log takes the first batch of a transaction of the older protocol only if the coordinator knows of it.
    var verifiesTransactions: Bool {
        let key = "transaction.partition.verification.enable"
        return view.image.brokerSetting(key, of: node.configuration.nodeId).map { isTrue($0) } ?? node.configuration.bool(key)
    }

    /// Applies a newer view.
    func updateView(_ view: ClusterView) {
        if node.access != nil, view.image.accessRules.revision != self.view.image.accessRules.revision {
            for connection in connections.values { connection.forgetHeartbeat() }
        }
        self.view = view
        limited = LimitedKinds(view.image.quotas)
        // Messages to one loop keep their order, so that the last rules are the newest.
        if loop.index == 0 { server.quotas.setRules(view.image.quotas) }
        fetchers.updateView(view)
        groups.updateView(view)
        transactions.updateView(view)
        shareLeadership?.updateView(view)
        shares.updateView(view)
    }

    // MARK: Connections

    func accept(_ transport: any Transport, listener: String) {
        guard !isDraining, server.hasFilesForClients() else { return transport.close() }
        let host = transport.remoteAddress.host
        switch server.admitConnection(from: host, on: listener, at: loop.now) {
        case .closed(let delay, let limit):
            counters.countRefusedConnection(beyond: limit.rawValue)
            server.logExcess(of: host, on: listener, beyond: limit)
            after(delay) { transport.close() }
        case .admittedInPlaceOfOther(let delay):
            server.makeRoom(from: loop.index)
            after(delay) { self.open(transport, host, listener) }
        case .admitted(let delay): after(delay) { self.open(transport, host, listener) }
        }
    }

    /// Runs `action` at once, or when a new connection has waited for `delay`.
    private func after(_ delay: Duration, _ action: @escaping () -> Void) {
        guard delay > .zero else { return action() }
        counters.delayedConnections += 1
        _ = loop.schedule(at: loop.now + delay) {
            self.server.endConnectionDelay()
            action()
        }
    }

    /// Begins to read an admitted connection.
    private func open(_ transport: any Transport, _ host: String, _ listener: String) {
        guard !isDraining else {
            server.releaseConnection(from: host, on: listener)
            return transport.close()
        }
        counters.connectionsAccepted += 1
        let connection = Connection(
            gated(transport, listener), shard: self, listener: listener, number: counters.connectionsAccepted)
        connections[ObjectIdentifier(connection)] = connection
        connectionCounts[listener, default: 0] += 1
        (connection.transport as? LoginGate)?.onSessionEnd = { [weak self, weak connection] hasEnded in
            connection?.isSessionOver = hasEnded
            if hasEnded { self?.counters.countSessionEnd(at: listener) }
        }
        connection.transport.start(connection)
    }

    /// Returns the transport for a connection of `listener`, with a login before it if the listener has one.
    private func gated(_ transport: any Transport, _ listener: String) -> any Transport {
        guard let rules = server.logins[listener] else { return transport }
        let kind = server.kind(of: listener)
        let gate = LoginGate(transport, listener: listener, rules, logger: logger) { [unowned self] reader, header in
            ApiVersionsHandler.frame(&reader, header, self, kind)
        }
        gate.onLogin = { [weak self] mechanism, isAccepted in
            self?.counters.count(LoginKind(listener: listener, mechanism: mechanism?.name ?? "other", isAccepted: isAccepted))
        }
        return gate
    }

    func removed(_ connection: Connection) {
        guard connections.removeValue(forKey: ObjectIdentifier(connection)) != nil else { return }
        connectionCounts[connection.listener, default: 0] -= 1
        server.releaseConnection(from: connection.transport.remoteAddress.host, on: connection.listener)
        if isDraining, connections.isEmpty { finishDraining() }
    }

    /// What the metrics tell of this loop.
    var sample: LoopSample {
        var counters = counters
        counters.times = counters.times.withoutTurn(from: loop.now)
        return LoopSample(
            index: loop.index, counters: counters, connections: connectionCounts, requestBytes: requestBytes,
            groups: groups.cores.map(\.sample),
            transactions: transactions.cores.reduce(into: [:]) { $0.merge($1.states, uniquingKeysWith: +) },
            shares: shareLeadership?.sample ?? LoopShares())
    }

    /// Connections in the order in which they were accepted.
    private var inOrder: [Connection] { connections.values.sorted { $0.number < $1.number } }

    // MARK: Bytes of requests

    var hasRoom: Bool { requestBytes < limits.requestBytesHeldMax }

    /// Whether a request of `count` bytes may arrive now. If it is, the caller holds them. Of the requests that are larger than the room of a
    /// loop the node takes one at a time.
    func admits(_ count: Int) -> Bool {
        guard hasRoom else { return false }
        // A shorter one may have arrived whole, and so without this question.
        guard count > max(limits.requestBytesHeldMax, Shard.hugeMin) else { return true }
        hasHugeRequest = server.beginHugeRequest()
        return hasHugeRequest
    }

    func hold(_ count: Int) { requestBytes += count }

    func release(_ count: Int) {
        requestBytes -= count
        if hasHugeRequest, hasRoom {
            hasHugeRequest = false
            server.endHugeRequest()
        }
        admitWaiting()
    }

    /// Lets the connections go on that wait for room, if there is some.
    func admitWaiting() {
        guard !awaitingRoom.isEmpty, hasRoom else { return }
        let waiting = awaitingRoom
        awaitingRoom = []
        for id in waiting { connections[id]?.resumeIfPossible() }
    }

    func awaitRoom(_ connection: Connection) { awaitingRoom.append(ObjectIdentifier(connection)) }

    // MARK: Time

    /// Time between two calls of `closeIdle`.
    static let idleCheckInterval: Duration = .seconds(10)

    /// Closes idle connections, and those that send a request too slowly. Frees the blocks that no request needs.
    func closeIdle() {
        loop.buffers.freeUnneeded()
        let limit = limits.idleMax
        let now = loop.now
        // If the process was suspended, the bytes that arrived meanwhile are read before any connection counts as slow.
        let wasRunning = now - lastIdleCheck < Shard.idleCheckInterval * 2
        lastIdleCheck = now
        let slow = wasRunning ? connections.values.filter(\.isTooSlow) : []
        for connection in slow.sorted(by: { $0.number < $1.number }) {
            connection.close("its request arrived too slowly")
        }
        let idle = connections.values.filter { now - $0.traffic.lastActive > limit }
        for connection in idle.sorted(by: { $0.number < $1.number }) { connection.close("idle") }
    }

    /// Closes the connection of a client that has been silent for longest; returns false if there is none.
    func closeIdlest() -> Bool {
        let clients = connections.values.filter { !server.isForNodes($0.listener) }
        guard let idlest = clients.min(by: { ($0.traffic.lastActive, $0.number) < ($1.traffic.lastActive, $1.number) }) else {
            return false
        }
        idlest.close("a node needs its place (max.connections)")
        return true
    }

    // MARK: End

    /// Responds to all requests in flight, closes all connections, then calls `completion`.
    func drain(_ completion: @escaping () -> Void) {
        isDraining = true
        fetchers.close()
        onDrained = completion
        guard !connections.isEmpty else { return finishDraining() }
        for connection in inOrder { connection.drain() }
        _ = loop.schedule(at: loop.now + Shard.drainTimeout) {
            for connection in self.inOrder { connection.close("the node stops, and the peer has not read its responses in time") }
        }
    }

    /// Time that peers have to read their last responses when the node stops.
    private static let drainTimeout: Duration = .seconds(5)

    private func finishDraining() {
        let completion = onDrained
        onDrained = nil
        groups.close()
        shareLeadership?.close()
        transactions.close()
        shares.close()
        nodePeers.close()
        completion?()
    }
}
