// The share groups whose partitions this node leads. All of a group is on one loop: the sessions of its members, the windows of its partitions,
// and the fetches that wait. So nothing here needs a lock, and members of many connections share one order of events.
//
// The groups of queues are all on the last loop, where AMQP's channels are, too. Requests come from the loops of their connections by mailbox, and the end of a connection comes behind its last request.

package import Access
package import Basics
package import Bytes
import ClusterImage
import Configuration
package import Coordinators
import Environment
import Metadata
import Monitoring
package import Operations
import Peers
import Replicas
import Synchronization
import WireProtocol

/// A member on one connection.
package struct ShareClient: Sendable {
    package let groupId: String
    let memberId: String
    let connection: UInt64
    /// Nil on a node without an authorizer.
    let subject: AccessSubject?

    package init(groupId: String, memberId: String, connection: UInt64, subject: AccessSubject?) {
        (self.groupId, self.memberId, self.connection, self.subject) = (groupId, memberId, connection, subject)
    }

    func mayRead(_ topic: String, in view: ClusterView) -> Bool {
        subject?.may(.read, Resource(.topic, topic), by: view.image.accessRules) ?? true
    }
}

/// What the share groups of all loops of a node have in common.
package final class ShareLoops: Sendable {
    fileprivate let groups: PerLoop<LocalShareGroups>
    fileprivate let coordinators: PerLoop<CoordinatorDriver<ShareStateCoordinator>>
    /// The sessions of members.
    let sessionCount = Atomic(0)

    package init(count: Int) { (groups, coordinators) = (PerLoop(count: count), PerLoop(count: count)) }

    /// The groups in the loop of the queues.
    package var ofQueues: Confined<LocalShareGroups> { groups[groups.all.count - 1] }
}

/// The share groups of one loop. Its functions for members take any group, and go to the loop that has it.
package final class LocalShareGroups {
    package let context: LoopContext
    let loops: ShareLoops
    package let coordinators: ShareStateCoordinators
    /// Reads and writes the stored states of share partitions, at the brokers that coordinate them.
    package let states: ShareStateClient
    package let starts: ShareStarts
    private(set) var groups: [String: LocalShareGroup] = [:]
    /// For each topic the number of windows that each group has.
    private var windowCounts: [Uuid: [String: Int]] = [:]
    private(set) lazy var kept = KeptWindows(self)
    /// Only the loop of the queues has one.
    package var otherProtocol: (any QueueProtocol)?
    /// A stored write that took longer proves nothing: its response may have waited for this broker, and another one may lead by now.
    private(set) lazy var confirmationAgeMax = Duration.milliseconds(
        min(5000, context.node.configuration.int("broker.session.timeout.ms") * 2 / 3))
    var counters = ShareCounters()
    var losses = ShareLosses()
    /// The size of a stored state, at most; nil while there is no topic for them.
    private(set) var stateBytesMax: Int?
    private var hasView = false
    /// The node stops: no request waits for records any more.
    package var isDraining = false
    /// Errors that are sent after a delay, with the timers of the delays, by connection.
    private var refusals: [UInt64: [(timer: TimerToken, send: () -> Void)]] = [:]

    package init(_ context: LoopContext, _ groupCoordinators: GroupCoordinators, among loops: ShareLoops) {
        (self.context, self.loops) = (context, loops)
        coordinators = ShareStateCoordinators(context, among: loops.coordinators)
        states = ShareStateClient(context, coordinators)
        starts = ShareStarts(groups: groupCoordinators, states: states, logger: context.logger)
        loops.groups.set(self, in: context.loop)
        context.onQueueChange = { [count = context.node.environment.loops.count] topicId in
            for owner in (0..<count).map({ loops.groups[$0] }) { owner.confinement.post { owner.value.updateTopic(topicId) } }
        }
    }

    /// Whether the cluster has share groups.
    package var isServed: Bool { context.view.image.level(of: "share.version") >= 1 }

    // MARK: From any loop

    /// Gives a member records, and takes its acknowledgements of earlier ones.
    package func fetch(_ request: ShareRequest, _ demand: ShareDemand, then: @escaping (ShareOutcome) -> Void) {
        visit(request.client.groupId, { ShareFetchOperation.start(request, demand, $0, $1) }, then: then)
    }

    /// Takes the acknowledgements of a member. The outcome comes when they are stored.
    package func acknowledge(_ request: ShareRequest, then: @escaping (ShareOutcome) -> Void) {
        visit(
            request.client.groupId,
            { owner, finish in
                if let group = owner.groups[request.client.groupId] { return group.acknowledge(request, finish) }
                // Only a fetch can open a session.
                finish(ShareOutcome(request.opensSession ? .invalidShareSessionEpoch : .shareSessionNotFound))
            }, then: then)
    }

    /// Handles the end of a connection with members of the group.
    package func endConnection(of client: ShareClient) {
        let owner = owner(of: client.groupId)
        owner.confinement.post {
            owner.value.finishRefusals(of: client.connection)
            owner.value.groups[client.groupId]?.endConnection(client.connection)
        }
    }

    /// Finishes the fetches of a connection that wait, since the node stops.
    package func finishFetches(of client: ShareClient) {
        let owner = owner(of: client.groupId)
        owner.confinement.post {
            owner.value.finishRefusals(of: client.connection)
            owner.value.groups[client.groupId]?.finishFetches(of: client.connection)
        }
    }

    /// Tells what the records of a group wait for (`LocalShareGroup+Explanation`).
    package func explain(_ groupId: String, then: @escaping ([(name: String, value: String)]) -> Void) {
        visit(
            groupId,
            { owner, finish in
                owner.groups[groupId]?.verifyUnused()
                owner.explain(groupId, by: owner.context.loop.now + .seconds(1), finish)
            }, then: then)
    }

    /// Makes the leader of a queue notice that its group was reset, by asking for an explanation. AMQP consumers stay subscribed during a
    /// reset, so no new member triggers that check. If this request fails, the leader notices at its next write.
    package func announceReset(of groupId: String, then: @escaping () -> Void) {
        guard context.view.topic(groupId)?.configuration.queue.isQueue == true,
            let leader = context.peers.leader(of: TopicPartition(groupId, 0)),
            context.view.image.brokers[leader]?.supports(.queueRecovery) == true
        else { return then() }
        guard leader != context.node.nodeId else { return explain(groupId) { _ in then() } }
        var resource = DescribeConfigsRequest.DescribeConfigsResource()
        resource.resourceType = DescribeConfigsRequest.shareRecordsType
        resource.resourceName = groupId
        let request = DescribeConfigsRequest { $0.resources = [resource] }
        context.peers.ask(leader, request, .forwarding, timeout: .seconds(2)) { _ in then() }
    }

    /// Hands the other protocol of queues what another broker has sent. `then` gets the receipt.
    package func receive(mail: ByteSlice, then: @escaping (ByteSlice) -> Void) {
        visit("queue.", { owner, finish in finish(owner.otherProtocol?.receive(mail: mail) ?? .empty) }, then: then)
    }

    /// Waits until `deadline` for windows that read their states.
    private func explain(_ groupId: String, by deadline: Instant, _ finish: @escaping ([(name: String, value: String)]) -> Void) {
        kept.loadAtOnce(ofQueue: groupId)
        let group = groups[groupId]
        guard group?.partitions.values.contains(where: \.isReading) ?? false, context.loop.now < deadline, !isDraining else {
            return finish((group?.explanation ?? []) + losses.explanation(of: groupId))
        }
        _ = context.loop.schedule(at: context.loop.now + .milliseconds(5)) { self.explain(groupId, by: deadline, finish) }
    }

    /// Whether the group belongs to this loop.
    func owns(_ groupId: String) -> Bool { owner(of: groupId).confinement.isInside }

    private func owner(of groupId: String) -> Confined<LocalShareGroups> {
        let count = context.node.environment.loops.count
        let isOfQueue = groupId.utf8.starts(with: "queue.".utf8) || groupId.utf8.starts(with: "queue-".utf8)
        return loops.groups[isOfQueue ? count - 1 : Int(CoordinatorTopic.partition(of: groupId, count: count))]
    }

    /// Runs `work` in the loop of the group. What it gives to its closure comes back to `then` in this loop.
    private func visit<Value: Sendable>(
        _ groupId: String, _ work: @escaping @Sendable (LocalShareGroups, @escaping (Value) -> Void) -> Void,
        then: @escaping (Value) -> Void
    ) {
        let owner = owner(of: groupId)
        guard !owner.confinement.isInside else { return work(self, then) }
        let back = Confined(then, to: context.loop)
        owner.confinement.post { work(owner.value) { value in back.confinement.post { back.value(value) } } }
    }

    // MARK: In the loop of the group

    /// Returns the group; a new one if a member opens a session with it.
    func group(_ id: String, opens: Bool) -> LocalShareGroup? {
        if let known = groups[id] { return known }
        guard opens else { return nil }
        let made = LocalShareGroup(id, self)
        groups[id] = made
        return made
    }

    func remove(_ group: LocalShareGroup) { if groups[group.id] === group { groups[group.id] = nil } }

    /// Counts a window that a group has made or given up.
    func count(_ groupId: String, _ topicId: Uuid, _ change: Int) {
        let count = (windowCounts[topicId]?[groupId] ?? 0) + change
        windowCounts[topicId, default: [:]][groupId] = count > 0 ? count : nil
        if windowCounts[topicId]?.isEmpty ?? false { windowCounts[topicId] = nil }
    }

    /// Whether another session may begin. The limit is for all loops together, since all members of a group are on one of them.
    var hasRoom: Bool {
        loops.sessionCount.load(ordering: .relaxed) < context.replicas.dynamicInt("group.share.max.share.sessions")
    }

    /// Calls `send` after `delay`, or at once if the connection ends or the node stops.
    func refuse(_ connection: UInt64, after delay: Duration, _ send: @escaping () -> Void) {
        guard !isDraining else { return send() }
        var timer: TimerToken?
        timer = context.loop.schedule(at: context.loop.now + delay) {
            self.refusals[connection]?.removeAll { $0.timer == timer }
            if self.refusals[connection]?.isEmpty ?? false { self.refusals[connection] = nil }
            send()
        }
        if let timer { refusals[connection, default: []].append((timer, send)) }
    }

    /// Sends the errors for a connection without further delay.
    private func finishRefusals(of connection: UInt64) {
        for refusal in refusals.removeValue(forKey: connection) ?? [] {
            context.loop.cancel(refusal.timer)
            refusal.send()
        }
    }

    /// Applies the newer view of the loop, to those groups and topics that it concerns.
    package func updateView() {
        let view = context.view
        let bytesMax = states.topic?.configuration.messageBytesMax
        let hasNewDefaults = view.changes.hasClusterSettings || bytesMax != stateBytesMax
        stateBytesMax = bytesMax
        for id in hasNewDefaults ? groups.keys.sorted() : view.changes.groups { groups[id]?.updateView() }
        let configured =
            hasView ? view.changes.groups : view.image.configurations.keys.filter { $0.kind == .group }.map(\.name).sorted()
        for id in configured { kept.updateGroup(id) }
        for id in hasView ? view.changed.union(kept.lateTopics).sorted() : view.byId.keys.sorted() { updateTopic(id) }
        hasView = true
        coordinators.driver.updateView()
        otherProtocol?.updateView()
    }

    private func updateTopic(_ id: Uuid) {
        for groupId in windowCounts[id]?.keys.sorted() ?? [] { groups[groupId]?.updateView(topic: id) }
        kept.updateTopic(id)
    }

    package func close() {
        kept.isClosed = true
        otherProtocol.take()?.close()
        for group in groups.values { group.close() }
        groups = [:]
        // A loop without connections of its own closes first, and those of others wait for these.
        for connection in refusals.keys.sorted() { finishRefusals(of: connection) }
        coordinators.driver.close()
    }
}
