// What a connection's client has announced in its latest heartbeat. Changes go to the `ClientDirectory`, and to the other
// members of the affected groups.
//
// Owner: the connection's event loop.

import Basics
import Environment
import Listeners
import Remoting

final class Registration {
    private unowned let session: RemotingSession
    private var client: ClientDirectory.Client?
    /// By group, and then by the topic's wire name.
    private var subscriptions: [GroupName: [String: Result<Subscription, Refusal>]] = [:]
    private var lastHeartbeat = Instant.distantFuture

    init(_ session: RemotingSession) { self.session = session }

    var clientId: String? { client?.id }
    /// False only if a heartbeat has listed no consumer in clustering mode.
    var mayShareQueues: Bool { client?.consumerGroups.values.contains(true) ?? true }

    func subscriptions(of group: GroupName) -> [String: Result<Subscription, Refusal>] { subscriptions[group] ?? [:] }

    func renew(_ heartbeat: Heartbeat, consumers: [GroupName: Heartbeat.Consumer], principal: Principal) {
        lastHeartbeat = session.loop.now
        subscriptions = consumers.mapValues(\.subscriptions)
        update(
            ClientDirectory.Client(
                connection: session.id, connectedAt: session.openedAt, id: heartbeat.clientId, host: session.host,
                principal: principal,
                producerGroups: Set(heartbeat.producerGroups), consumerGroups: consumers.mapValues { !$0.isBroadcast }))
        session.pulls.handleHeartbeat()
    }

    func remove(producerGroup: String?, consumerGroup: GroupName?) {
        var remaining = client
        if let producerGroup { remaining?.producerGroups.remove(producerGroup) }
        if let consumerGroup {
            remaining?.consumerGroups[consumerGroup] = nil
            subscriptions[consumerGroup] = nil
        }
        update(remaining)
    }

    /// A client that no longer has this node in its routes may still use it as a name server.
    func expireIfSilent() {
        if client != nil, session.loop.now - lastHeartbeat >= RemotingSession.silenceLimit { removeAll() }
    }

    func removeAll() {
        subscriptions = [:]
        update(nil)
    }

    private func update(_ next: ClientDirectory.Client?) {
        guard next != client else { return }
        let previous = exchange(&client, with: next)
        let server = session.frontend.server
        server.clients.set(next, for: session.id)
        let before = Set((previous?.consumerGroups ?? [:]).keys)
        let after = Set((next?.consumerGroups ?? [:]).keys)
        let changed = previous?.id == next?.id ? before.symmetricDifference(after) : before.union(after)
        for group in changed.sorted() {
            for member in server.clients.consumers(of: group) {
                server.withSession(member.connection) { $0.notifyMembersChanged(of: group) }
            }
            MemberReporter.report(group, on: server)
        }
    }
}

extension RemotingSession {
    /// Makes the client rebalance now.
    func notifyMembersChanged(of group: GroupName) { notify(.membersChanged, fields: ["consumerGroup": group.id]) }
}
