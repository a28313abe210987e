// What one loop of the broker holds: its connections, its view of the cluster, its fetch sessions and counters.
//
// Owner: the loop. Nothing here is touched by another thread; messages come by mailbox.

import Access
import Basics
import Bytes
import ClusterImage
import Configuration
import Coordinators
package import Delays
package import Environment
package import Listeners
package import Metadata
import Monitoring
package import Operations
import Peers
import Quotas
package import Replicas
package import Shares
import Tiering

/// Limits from the node's configuration.
package struct Limits: Sendable {
    let requestBytesMax: Int
    let requestsPerConnectionMax: Int
    package let fetchBytesMax: Int
    let fetchSessionsMax: Int
    package let describedPartitionsMax: Int

    /// `memory` is the number of bytes that the process may use.
    init(_ node: NodeConfiguration, memory: Int) {
        requestBytesMax = min(node.int("socket.request.max.bytes"), memory / 2)
        requestsPerConnectionMax = node.int("queued.max.requests")
        fetchBytesMax = node.int("fetch.max.bytes")
        fetchSessionsMax = node.int("max.incremental.fetch.session.cache.slots")
        describedPartitionsMax = node.int("max.request.partition.size.limit")
    }
}

/// It has no extensions: what a loop can do is what these parts can do.
package final class Shard {
    package let loop: any EventLoop
    package let server: Server
    package let limits: Limits
    package let context: LoopContext
    package let connections: LoopConnections
    let groups: GroupCoordinators
    let transactions: TransactionCoordinators
    package let shares: LocalShareGroups
    package let delays: LoopDelays
    /// Only the first loop of a broker has it.
    private let tiering: BucketService?
    /// Fetchers for the replicas that follow leaders on other brokers.
    private let fetchers: ReplicaFetchers
    var sessions: FetchSessions
    /// Which quotas clients have.
    private(set) var limited: LimitedKinds
    var counters = LoopCounters()
    /// The block of the last short response, for the next one.
    var spareBlock = Memory(capacity: 0)

    init(loop: any EventLoop, server: Server, limits: Limits) {
        (self.loop, self.server, self.limits) = (loop, server, limits)
        context = LoopContext(loop, server.replicas)
        connections = LoopConnections(loop, server.listeners)
        groups = GroupCoordinators(context, among: server.groupDrivers)
        transactions = TransactionCoordinators(context, groups, among: server.transactionDrivers)
        shares = LocalShareGroups(context, groups, among: server.shareLoops)
        delays = LoopDelays(context, among: server.delayLoops)
        tiering =
            loop.index > 0 || !server.node.configuration.isBroker
            ? nil : BucketService(context, server.bucket) { [context] in server.savedOffsets(in: context, then: $0) }
        fetchers = ReplicaFetchers(loop: loop, service: server.replicas)
        sessions = FetchSessions(max: limits.fetchSessionsMax / server.node.environment.loops.count)
        limited = LimitedKinds(context.view.image.quotas)
        if loop.index == 0 { server.quotas.setRules(context.view.image.quotas) }
        loop.observeTurns { [self] start, end in
            counters.busyNanoseconds += end.nanoseconds - start.nanoseconds
            counters.times.turnEnded(start, end)
        }
    }

    package var node: NodeContext { server.node }
    package var replicas: ReplicaService { server.replicas }
    package var logger: Logger { context.logger }
    package var view: ClusterView { context.view }

    /// Applies a newer view.
    func updateView(_ view: ClusterView) {
        if node.access != nil, view.image.accessRules.revision != self.view.image.accessRules.revision {
            for case let session as KafkaSession in connections.sessions { session.forgetHeartbeat() }
        }
        context.view = view
        limited = LimitedKinds(view.image.quotas)
        // Messages to one loop keep their order, so that the last rules are the newest.
        if loop.index == 0 { server.quotas.setRules(view.image.quotas) }
        fetchers.updateView(view)
        groups.updateView()
        transactions.updateView()
        shares.updateView()
        delays.updateView()
        tiering?.updateView()
    }

    /// What the metrics tell of this loop.
    var sample: LoopSample {
        var counters = counters
        counters.times = counters.times.withoutTurn(from: loop.now)
        (counters.connectionsAccepted, counters.delayedConnections) = (connections.acceptedCount, connections.delayedCount)
        counters.refusedConnections = connections.refusedCounts
        var sample = LoopSample(
            index: loop.index, counters: counters, connections: connections.counts, requestBytes: connections.heldBytes,
            groups: groups.samples, transactions: transactions.states, shares: shares.sample, delays: delays.sample)
        sample.bucket = tiering?.sample
        return sample
    }

    /// Responds to all requests in flight, closes all connections, then calls `completion`.
    func drain(_ completion: @escaping () -> Void) {
        shares.isDraining = true
        fetchers.close()
        tiering?.close()
        connections.drain { [self] in
            groups.close()
            shares.close()
            delays.close()
            transactions.close()
            context.peers.close()
            completion()
        }
    }
}
