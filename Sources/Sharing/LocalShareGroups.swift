// The share groups whose partitions this node leads. All of a group is on one loop: the sessions of its members, the windows of its partitions,
// and the fetches that wait. So nothing here needs a lock, and members of many connections share one order of events.
//
// Requests come from the loops of their connections by mailbox, and the end of a connection comes behind its last request.

import Access
import Basics
import ClusterImage
import Environment
import Monitoring
import Metadata
import Replicas
import Serving
import Shares
import Synchronization
import WireProtocol

/// A member on one connection.
struct ShareClient: Sendable {
    var groupId: String
    var memberId: String
    var connection: UInt64
    /// Nil on a node without an authorizer.
    var subject: AccessSubject?
    var version: Int16
}

/// The share groups of one loop.
final class LocalShareGroups: ShareLeadership {
    unowned let shard: Shard
    private(set) var groups: [String: LocalShareGroup] = [:]
    var counters = ShareCounters()
    /// Reads and writes the stored states of share partitions, at the brokers that coordinate them.
    private(set) lazy var states = ShareStateClient(shard)

    /// Errors that are sent after a delay, with the timers of the delays, by connection.
    private var refusals: [UInt64: [(timer: TimerToken, send: () -> Void)]] = [:]

    private init(_ shard: Shard) { self.shard = shard }

    /// The groups of the loop of `shard`.
    static func of(_ shard: Shard) -> LocalShareGroups {
        if let known = shard.shareLeadership as? LocalShareGroups { return known }
        let made = LocalShareGroups(shard)
        shard.shareLeadership = made
        return made
    }

    /// Returns the group; a new one if a member opens a session with it.
    func group(_ id: String, opens: Bool) -> LocalShareGroup? {
        if let known = groups[id] { return known }
        guard opens else { return nil }
        let made = LocalShareGroup(id, self)
        groups[id] = made
        return made
    }

    func remove(_ group: LocalShareGroup) { groups[group.id] = nil }

    /// Whether another session may begin. The limit is for all loops together, since all members of a group are on one of them.
    var hasRoom: Bool {
        shard.server.shareSessionCount.load(ordering: .relaxed) < shard.replicas.dynamicInt("group.share.max.share.sessions")
    }

    /// Calls `send` after `delay`, or at once if the connection ends or the node stops.
    func refuse(_ connection: UInt64, after delay: Duration, _ send: @escaping () -> Void) {
        guard !shard.isDraining else { return send() }
        var timer: TimerToken?
        timer = shard.loop.schedule(at: shard.loop.now + delay) {
            self.refusals[connection]?.removeAll { $0.timer == timer }
            if self.refusals[connection]?.isEmpty ?? false { self.refusals[connection] = nil }
            send()
        }
        if let timer { refusals[connection, default: []].append((timer, send)) }
    }

    /// Sends the errors for a connection without further delay.
    private func finishRefusals(of connection: UInt64) {
        for refusal in refusals.removeValue(forKey: connection) ?? [] {
            shard.loop.cancel(refusal.timer)
            refusal.send()
        }
    }

    /// Handles the end of a connection with members of the group.
    func endConnection(_ connection: UInt64, of groupId: String) {
        finishRefusals(of: connection)
        groups[groupId]?.endConnection(connection)
    }

    /// Responds to the fetches of a connection that wait, since the node stops.
    func finishFetches(of connection: UInt64, in groupId: String) {
        finishRefusals(of: connection)
        groups[groupId]?.finishFetches(of: connection)
    }

    /// The dynamic configurations of all brokers and of this one.
    private(set) var configurations: [[String: String]] = []

    func updateView(_ view: ClusterView) {
        configurations = ["", "\(shard.node.nodeId)"].map { view.image.configuration(.broker, $0) }
        for group in groups.values.sorted(by: { $0.id < $1.id }) { group.updateView(view) }
    }

    func close() {
        for group in groups.values { group.close() }
        groups = [:]
        // A loop without connections of its own closes first, and those of others wait for these.
        for connection in refusals.keys.sorted() { finishRefusals(of: connection) }
    }
}

extension Call {
    /// Runs `work` in the loop of the group, and sends its response.
    func sendToShareGroups<Response: ResponseMessage>(
        _ client: ShareClient, _ work: @escaping @Sendable (LocalShareGroups, @escaping (Response) -> Void) -> Void,
        complete: @escaping (inout Response) -> Void
    ) {
        let owner = shard.shareOwner(of: client.groupId)
        let isKnown = atEndOfConnection("share:" + client.groupId) {
            owner.confinement.post {
                LocalShareGroups.of(owner.value).endConnection(client.connection, of: client.groupId)
            }
        }
        guard isKnown else { return fail("the connection has members of too many share groups: use further connections") }
        let answer = { (response: Response) in
            var response = response
            complete(&response)
            self.answer(response)
        }
        if owner.confinement.isInside {
            work(LocalShareGroups.of(owner.value), answer)
        } else {
            let back = Confined(answer, to: loop)
            owner.confinement.post {
                work(LocalShareGroups.of(owner.value)) { response in back.confinement.post { back.value(response) } }
            }
        }
        park { reason in
            guard reason == .nodeStopping else { return }
            owner.confinement.post {
                LocalShareGroups.of(owner.value).finishFetches(of: client.connection, in: client.groupId)
            }
        }
    }
}
