// Routes requests to the share groups whose partitions this node leads. A group's sessions, share partitions and parked
// fetches all belong to one event loop, so they need no locks and see one order of events.
//
// Groups are assigned to loops by hash. Requests are posted from their connections' loops, and a disconnect always
// arrives after that connection's last request.
//
// A queue is a topic that is consumed through a share group of the same name. Its AMQP leader runs on that group's loop.

package import Acl
package import Basics
import Bytes
import ClusterImage
import Configuration
package import CoordinatorRuntime
package import DataPath
import Environment
import KafkaProtocol
import MetadataService
import Monitoring
import Peers
import ReplicaManagement
import Synchronization

/// A member on one connection.
package struct ShareClient: Sendable {
    package let groupId: String
    let memberId: String
    let connection: UInt64
    /// Nil on a node without an authorizer.
    let subject: AccessSubject?

    package init(groupId: String, memberId: String, connection: UInt64, subject: AccessSubject?) {
        self.groupId = groupId
        self.memberId = memberId
        self.connection = connection
        self.subject = subject
    }

    func mayRead(_ topic: String, in view: ClusterView) -> Bool {
        subject?.isAuthorized(.read, resource: Resource(.topic, name: topic), by: view.image.acls) ?? true
    }
}

/// State shared by the share groups of all event loops.
package final class ShareLoops: Sendable {
    fileprivate let groups: PerLoop<LocalShareGroups>
    fileprivate let coordinators: PerLoop<CoordinatorDriver<ShareStateCoordinator>>
    let sessionCount = Atomic(0)

    package init(count: Int) {
        groups = PerLoop(count: count)
        coordinators = PerLoop(count: count)
    }

    /// The group's loop is this number modulo the loop count.
    package static func placementHash(ofGroup id: String) -> UInt64 { stableHash(id.utf8) }

    /// The share groups of each loop.
    package var all: [Confined<LocalShareGroups>] { groups.all }
}

/// The share groups of one loop. Member requests may name any group, and are forwarded to the loop that owns it.
package final class LocalShareGroups {
    package let context: LoopContext
    let loops: ShareLoops
    package let coordinators: ShareStateCoordinators
    /// The client for the share coordinators.
    package let stateClient: ShareStateClient
    package let initializer: ShareStateInitializer
    private(set) var groups = LocalShareGroupTable()
    /// The number of loaded share partitions, by topic and group.
    private var loadedPartitionCounts: [Uuid: [String: Int]] = [:]
    private(set) lazy var preloader = SharePartitionPreloader(self)
    /// By topic ID.
    var queuePolicies: [Uuid: QueuePolicy] = [:]
    /// The AMQP engine; nil on a node that is not a broker.
    package var queueFrontend: (any QueueFrontend)?
    /// A state write that took longer than this does not prove leadership: this broker may have stalled before reading
    /// the response.
    private(set) lazy var maxConfirmationAge = Duration.milliseconds(
        min(5000, context.node.configuration[BrokerKeys.brokerSessionTimeoutMs] * 2 / 3))
    /// See `SharePartitionLeader.needsVerifying`.
    private(set) lazy var maxVerificationAge = Duration.milliseconds(
        max(1000, context.node.configuration[BrokerKeys.groupShareMinSessionTimeoutMs] / 3))
    var counters = ShareCounters()
    var discardedRecords = DiscardedRecords()
    /// The size limit of a stored state; nil until the share state topic exists.
    private(set) var maxStateBytes: Int?
    /// Whether every broker, and thus every possible share coordinator and queue leader, supports `ClusterFeature.largeQueues`.
    package private(set) var supportsLargeQueues = false
    private var hasView = false
    /// Set at shutdown, after which requests no longer wait for records.
    package var isDraining = false
    /// Error responses that are being delayed, by connection.
    private var delayedErrors: [UInt64: [(timer: TimerToken, send: () -> Void)]] = [:]

    package init(_ context: LoopContext, groupCoordinators: GroupCoordinators, among loops: ShareLoops) {
        self.context = context
        self.loops = loops
        coordinators = ShareStateCoordinators(context, among: loops.coordinators)
        stateClient = ShareStateClient(context, coordinators: coordinators)
        initializer = ShareStateInitializer(groups: groupCoordinators, stateClient: stateClient, logger: context.logger)
        loops.groups.set(self, in: context.loop)
        context.onQueueChange = { [count = context.node.environment.loops.count] topicId in
            for owner in (0..<count).map({ loops.groups[$0] }) {
                owner.confinement.post { owner.value.updateTopic(topicId) }
            }
        }
    }

    /// Whether share groups are enabled in the cluster.
    package var isEnabled: Bool { context.view.image.level(of: "share.version") >= 1 }

    // MARK: From any loop

    /// Handles ShareFetch, including its acknowledgements.
    package func fetch(
        _ request: ShareRequest, parameters: ShareFetchParameters, completion: @escaping (ShareOutcome) -> Void
    ) {
        runOnOwner(
            request.client.groupId,
            work: { ShareFetchOperation.start(request, parameters: parameters, localGroups: $0, respondWith: $1) },
            completion: completion)
    }

    /// Handles ShareAcknowledge. Completes when the acknowledgements are stored, are rejected, or their write fails.
    package func acknowledge(_ request: ShareRequest, completion: @escaping (ShareOutcome) -> Void) {
        runOnOwner(
            request.client.groupId,
            work: { owner, finish in
                if let group = owner.groups[request.client.groupId] {
                    return group.acknowledge(request, finish: finish)
                }
                // Only a fetch can open a session.
                finish(ShareOutcome(request.opensSession ? .invalidShareSessionEpoch : .shareSessionNotFound))
            }, completion: completion)
    }

    /// Releases the records that the group's members acquired on a closed connection.
    package func endConnection(of client: ShareClient) {
        let owner = owner(of: client.groupId)
        owner.confinement.post {
            owner.value.flushDelayedErrors(of: client.connection)
            owner.value.groups[client.groupId]?.endConnection(client.connection)
        }
    }

    /// Completes a connection's parked fetches at shutdown.
    package func finishFetches(of client: ShareClient) {
        let owner = owner(of: client.groupId)
        owner.confinement.post {
            owner.value.flushDelayedErrors(of: client.connection)
            owner.value.groups[client.groupId]?.finishFetches(of: client.connection)
        }
    }

    /// Reports why a group's records are waiting (`LocalShareGroup+Diagnostics`). Also makes the group check for an
    /// offset reset, and waits up to a second for share partitions to load.
    package func explain(_ groupId: String, completion: @escaping ([ShareDiagnostic]) -> Void) {
        runOnOwner(
            groupId,
            work: { owner, finish in
                owner.groups[groupId]?.checkForReset()
                owner.explain(groupId, by: owner.context.loop.now + .seconds(1), finish: finish)
            }, completion: completion)
    }

    /// Makes the partition leaders detect that a group was reset or deleted, by sending a diagnostics request to every
    /// broker. No new session triggers that check if AMQP consumers stay subscribed, or a member rejoins with its old
    /// session. A leader that misses the request detects the reset at its next write or verification.
    package func announceReset(of groupId: String, completion: @escaping () -> Void) {
        let peers = context.view.image.brokers.filter { id, broker in
            id != context.node.nodeId && !broker.isFenced && broker.supports(.queueRecovery)
        }
        var remaining = peers.count + 1
        let finish = {
            remaining -= 1
            if remaining == 0 { completion() }
        }
        let request = DiagnosticRpc.shareRecords.request(name: groupId)
        for id in peers.map(\.key).sorted() {
            context.peers.send(id, request: request, lane: .forwarding, timeout: .seconds(2)) { _ in finish() }
        }
        explain(groupId) { _ in finish() }
    }

    /// Waits until `deadline` for share partitions that are still loading.
    private func explain(
        _ groupId: String, by deadline: Instant, finish: @escaping ([ShareDiagnostic]) -> Void
    ) {
        preloader.loadImmediately(ofQueue: groupId)
        let group = groups[groupId]
        guard group?.partitions.values.contains(where: \.isReadingState) ?? false, context.loop.now < deadline,
            !isDraining
        else {
            return finish(
                (group?.diagnostics ?? []) + discardedRecords.diagnostics(of: groupId) + amqpDiagnostics(of: groupId))
        }
        _ = context.loop.schedule(at: context.loop.now + .milliseconds(5)) {
            self.explain(groupId, by: deadline, finish: finish)
        }
    }

    /// Whether the group belongs to this loop.
    func owns(_ groupId: String) -> Bool { owner(of: groupId).confinement.isInside }

    private func owner(of groupId: String) -> Confined<LocalShareGroups> {
        loops.groups[Int(ShareLoops.placementHash(ofGroup: groupId) % UInt64(context.node.environment.loops.count))]
    }

    /// Runs `work` on the group's loop, and delivers its result on the calling loop.
    private func runOnOwner<Value: Sendable>(
        _ groupId: String, work: @escaping @Sendable (LocalShareGroups, @escaping (Value) -> Void) -> Void,
        completion: @escaping (Value) -> Void
    ) {
        let owner = owner(of: groupId)
        guard !owner.confinement.isInside else { return work(self, completion) }
        let callback = Confined(completion, to: context.loop)
        owner.confinement.post { work(owner.value) { value in callback.confinement.post { callback.value(value) } } }
    }

    // MARK: On the group's loop

    /// Returns the group, creating it if `createsIfMissing` is set.
    func group(_ id: String, createsIfMissing: Bool) -> LocalShareGroup? {
        if let existing = groups[id] { return existing }
        guard createsIfMissing else { return nil }
        let created = LocalShareGroup(id, localGroups: self)
        groups.insert(created)
        return created
    }

    func remove(_ group: LocalShareGroup) { groups.remove(group) }

    /// Records that a group has loaded or unloaded a share partition.
    func updateCount(_ groupId: String, topicId: Uuid, change: Int) {
        let newCount = (loadedPartitionCounts[topicId]?[groupId] ?? 0) + change
        loadedPartitionCounts[topicId, default: [:]][groupId] = newCount > 0 ? newCount : nil
        if loadedPartitionCounts[topicId]?.isEmpty ?? false { loadedPartitionCounts[topicId] = nil }
    }

    /// Whether another session may open. The limit is node-wide, because one group can put all its members on one loop.
    var canOpenSession: Bool {
        loops.sessionCount.load(ordering: .relaxed) < context.replicas.setting(BrokerKeys.groupShareMaxShareSessions)
    }

    /// Calls `send` after `delay`, or at once if the connection ends or the node stops.
    func delayError(_ connection: UInt64, after delay: Duration, send: @escaping () -> Void) {
        guard !isDraining else { return send() }
        var timer: TimerToken?
        timer = context.loop.schedule(at: context.loop.now + delay) {
            self.delayedErrors[connection]?.removeAll { $0.timer == timer }
            if self.delayedErrors[connection]?.isEmpty ?? false { self.delayedErrors[connection] = nil }
            send()
        }
        if let timer { delayedErrors[connection, default: []].append((timer, send)) }
    }

    private func flushDelayedErrors(of connection: UInt64) {
        for delayed in delayedErrors.removeValue(forKey: connection) ?? [] {
            context.loop.cancel(delayed.timer)
            delayed.send()
        }
    }

    /// Applies new metadata to the affected groups and topics.
    package func updateView() {
        let view = context.view
        let maxBytes = stateClient.topic?.configuration.maxMessageBytes
        let allowsPacked = view.image.brokers.values.allSatisfy { $0.supports(.largeQueues) }
        let hasNewDefaults =
            view.changes.clusterSettingsChanged || maxBytes != maxStateBytes || allowsPacked != supportsLargeQueues
        supportsLargeQueues = allowsPacked
        maxStateBytes = maxBytes
        for id in hasNewDefaults ? groups.sortedIds : view.changes.groups {
            for group in groups.equivalent(to: id) { group.updateView() }
        }
        let configured =
            hasView
            ? view.changes.groups : view.image.configurations.keys.filter { $0.kind == .group }.map(\.name).sorted()
        for id in configured { preloader.updateGroup(id) }
        for id in hasView ? view.changedTopicIds.union(preloader.pendingLeaderTopics).sorted() : view.byId.keys.sorted()
        {
            updateTopic(id)
        }
        hasView = true
        coordinators.driver.updateView()
        queueFrontend?.updateView()
    }

    private func updateTopic(_ id: Uuid) {
        for groupId in loadedPartitionCounts[id]?.keys.sorted() ?? [] {
            for group in groups.equivalent(to: groupId) { group.updateView(topic: id) }
        }
        preloader.updateTopic(id)
    }

    package func close() {
        preloader.isClosed = true
        queueFrontend.take()?.close()
        for group in groups.values { group.close() }
        groups = LocalShareGroupTable()
        // A loop without connections closes first, while connections on other loops still wait for these responses.
        for connection in delayedErrors.keys.sorted() { flushDelayedErrors(of: connection) }
        coordinators.driver.close()
    }
}
