// One share group on this node: sessions, windows, and the fetches that wait for records.
//
// Owner: the loop of the group.

package import Basics
import ClusterImage
import Configuration
import Environment
import Metadata
import Operations
import Replicas
import Replication
import Synchronization
package import WireProtocol

final class LocalShareGroup {
    let id: String
    unowned let localGroups: LocalShareGroups
    private(set) var settings: ShareDeliverySettings
    var sessions = ShareSessions() {
        didSet { countSessions() }
    }
    /// The sessions of this group in the count of the node.
    private var countedSessions = 0
    private(set) var partitions: [TopicIdPartition: SharePartitionLeader] = [:]
    /// Fetches that wait, in the order in which they came.
    private var parked: [ShareFetchOperation] = []
    /// The parked fetches look for records at the end of this turn of the loop.
    private var willServe = false

    init(_ id: String, _ localGroups: LocalShareGroups) {
        self.id = id
        self.localGroups = localGroups
        settings = ShareDeliverySettings(id, localGroups.context.replicas, stateBytesMax: localGroups.stateBytesMax)
    }

    var context: LoopContext { localGroups.context }
    var loop: any EventLoop { localGroups.context.loop }

    /// Applies the view of the loop to the windows of `topic`; without one, to the settings and all windows.
    func updateView(topic: Uuid? = nil) {
        if topic == nil { settings = ShareDeliverySettings(id, context.replicas, stateBytesMax: localGroups.stateBytesMax) }
        for key in partitions.keys.filter({ $0.topicId == topic ?? $0.topicId }).sorted() {
            partitions[key]?.updateView(context.view)
        }
        // A fetch may wait for a partition that is elsewhere now.
        serveParked()
    }

    // MARK: Partitions

    /// Returns the window of a partition that this node leads in `epoch`; a new one begins to read its state.
    func leader(of replica: Partition, in epoch: LeaderEpoch) -> SharePartitionLeader {
        let key = TopicIdPartition(replica.topicId, replica.id.partition)
        if let known = partitions[key], known.replica === replica, known.leaderEpoch == epoch { return known }
        let made = SharePartitionLeader(self, key, replica, epoch)
        if let former = partitions.updateValue(made, forKey: key) { former.close() } else { localGroups.count(id, key.topicId, 1) }
        made.load()
        return made
    }

    /// Records that the member has, of all partitions here.
    func heldCount(by member: String) -> Int {
        let holders = sessions.holders(of: member)
        return partitions.values.reduce(0) { $0 + $1.window.heldCount(by: holders) }
    }

    /// Gives the window up: another broker leads, the state was set from outside, or nobody needs it.
    func remove(_ partition: SharePartitionLeader) {
        guard partitions[partition.key] === partition else { return }
        let hasFailed = !partition.isActive
        partition.close()
        partitions[partition.key] = nil
        localGroups.count(id, partition.key.topicId, -1)
        localGroups.kept.handleEnd(of: partition, hasFailed: hasFailed)
        serveParked()
        endIfEmpty()
    }

    // MARK: Sessions

    /// Opens or continues the session of a request, and takes its acknowledgements; the last request then closes it. `acknowledged` runs
    /// when all of them are stored or refused, perhaps at once.
    func take(
        _ request: ShareRequest, _ demand: ShareDemand, acknowledged: @escaping ([(key: TopicIdPartition, ShareResult)]) -> Void
    )
        throws(ShareSessionError) -> ShareSession
    {
        let session = try session(for: request, demand)
        acknowledge(request.acknowledgements, request.client, completion: acknowledged)
        if request.closesSession, let freed = try? sessions.close(request.client.memberId) { release(freed) }
        return session
    }

    private func session(for request: ShareRequest, _ demand: ShareDemand) throws(ShareSessionError) -> ShareSession {
        let member = request.client.memberId
        if request.opensSession { return open(request.client, demand.added) }
        guard request.closesSession else {
            let session = try sessions.advance(member, epoch: request.epoch, adding: demand.added, removing: demand.removed)
            for key in demand.removed { partitions[key]?.takers.remove(session.holder) }
            if !demand.removed.isEmpty { serveParked() }
            return session
        }
        guard let session = sessions[member] else { throw ShareSessionError(code: .shareSessionNotFound) }
        return session
    }

    /// Opens a session for the client. Until now the group may have had no members, so that its start offsets could be set from
    /// outside. So each window that is still here is compared with its stored state.
    private func open(_ client: ShareClient, _ named: [TopicIdPartition]) -> ShareSession {
        if sessions[client.memberId] == nil { for key in partitions.keys.sorted() { partitions[key]?.verify() } }
        return sessions.open(client.memberId, named, connection: client.connection)
    }

    private func countSessions() {
        guard sessions.count != countedSessions else { return }
        localGroups.loops.sessionCount.add(sessions.count - countedSessions, ordering: .relaxed)
        countedSessions = sessions.count
    }

    func endConnection(_ connection: UInt64) {
        parked.removeAll { operation in
            guard operation.client.connection == connection else { return false }
            operation.cancel()
            return true
        }
        release(sessions.endConnection(connection))
    }

    /// Makes the records of `holders` available again.
    private func release(_ holders: [Int32]) {
        for key in partitions.keys.sorted() {
            guard let partition = partitions[key] else { continue }
            for holder in holders { partition.release(holder) }
            removeIfUnused(partition)
        }
        endIfEmpty()
    }

    /// Removes a window when no member is left and nothing of it waits for a time or a dead letter. The stored state is enough then.
    func removeIfUnused(_ partition: SharePartitionLeader) {
        if sessions.isEmpty, parked.isEmpty, partition.mayEnd() { remove(partition) }
    }

    private func endIfEmpty() { if sessions.isEmpty, parked.isEmpty, partitions.isEmpty { localGroups.remove(self) } }

    /// Compares the windows that no member uses with their stored states: the group may have been reset.
    func verifyUnused() { if sessions.isEmpty { for key in partitions.keys.sorted() { partitions[key]?.verify() } } }

    // MARK: Acknowledgements

    /// Handles a request that asks for no records.
    func acknowledge(_ request: ShareRequest, _ finish: @escaping (ShareOutcome) -> Void) {
        guard !request.opensSession else { return finish(ShareOutcome(.invalidShareSessionEpoch)) }
        var outcome = ShareOutcome(.none)
        outcome.lockMilliseconds = settings.lockMilliseconds
        do throws(ShareSessionError) {
            _ = try take(request, ShareDemand()) { results in
                outcome.parts = results.map {
                    ShareOutcome.Part(key: $0, acknowledged: $1, leader: self.leader(of: $0, after: $1.code))
                }
                finish(outcome)
            }
        } catch {
            finish(ShareOutcome(error.code))
        }
    }

    /// The present leader, if `code` says that the member has asked another broker. One that has refused to lead is none.
    func leader(of key: TopicIdPartition, after code: ErrorCode) -> (id: NodeId, epoch: LeaderEpoch)? {
        guard code == .notLeaderOrFollower || code == .fencedLeaderEpoch,
            let known = context.view.topic(key.topicId)?.image.partitions[key.partition], known.leader != context.node.nodeId
        else { return nil }
        return (known.leader, known.leaderEpoch)
    }

    /// The results are in the order of the request.
    private func acknowledge(
        _ acknowledgements: [PartitionAcknowledgements], _ client: ShareClient,
        completion: @escaping ([(key: TopicIdPartition, ShareResult)]) -> Void
    ) {
        guard !acknowledgements.isEmpty else { return completion([]) }
        let holders = sessions.holders(of: client.memberId)
        var results = [ShareResult?](repeating: nil, count: acknowledgements.count)
        var remaining = acknowledgements.count
        for (index, wanted) in acknowledgements.enumerated() {
            acknowledge(wanted, holders, client) { result in
                assert(results[index] == nil, "an acknowledgement has one result")
                results[index] = result
                remaining -= 1
                guard remaining == 0 else { return }
                completion(zip(acknowledgements, results).map { ($0.key, $1 ?? ShareResult(.unknownServerError)) })
            }
        }
    }

    private func acknowledge(
        _ wanted: PartitionAcknowledgements, _ holders: [Int32], _ client: ShareClient, completion: @escaping (ShareResult) -> Void
    ) {
        guard let acknowledgements = wanted.list else { return completion(ShareResult(.invalidRequest)) }
        guard let topic = context.view.topic(wanted.key.topicId) else { return completion(ShareResult(.unknownTopicId)) }
        guard client.mayRead(topic.name, in: context.view) else { return completion(ShareResult(.topicAuthorizationFailed)) }
        // After this error, a client looks for the present leader.
        guard let partition = partitions[wanted.key] else { return completion(ShareResult(.unknownTopicOrPartition)) }
        partition.acknowledge(acknowledgements, by: holders, completion)
    }

    // MARK: Parked fetches

    func park(_ operation: ShareFetchOperation) { parked.append(operation) }

    /// Responds to the parked fetches of a connection, since the node stops.
    func finishFetches(of connection: UInt64) {
        for operation in parked where operation.client.connection == connection { operation.finish() }
    }

    func unpark(_ operation: ShareFetchOperation) { parked.removeAll { $0 === operation } }

    /// Gives waiting fetches what has become available: once for all that this turn of the loop brings, since each fetch looks at all
    /// partitions of its member.
    func serveParked() {
        guard !willServe, !parked.isEmpty else { return }
        willServe = true
        loop.runNext { [self] in
            willServe = false
            for operation in parked { operation.read() }
        }
    }

    func close() {
        // Their connections may be those of other loops, which wait for the responses.
        for operation in parked { operation.finish() }
        for partition in partitions.values { partition.close() }
        partitions = [:]
    }
}

package struct ShareSession: Sendable {
    /// Stands for the member on this connection in the windows of all partitions.
    package let holder: Int32
    /// Number of the connection on this node.
    package let connection: UInt64
    /// The number that the next request must have.
    fileprivate(set) var epoch: Int32 = 1
    /// In the order in which they are read.
    package fileprivate(set) var partitions: [TopicIdPartition] = []
}

package struct ShareSessionError: Error, Hashable, Sendable {
    package var code: ErrorCode

    package init(code: ErrorCode) { self.code = code }
}

/// The sessions of the members of one group. A member names its partitions once, and each request has the next number. The session ends when
/// the member closes it, or with its connection.
package struct ShareSessions: Sendable {
    package static let firstEpoch: Int32 = 0
    package static let lastEpoch: Int32 = -1

    private var sessions: [String: ShareSession] = [:]
    /// Members that may still have records, with the connection by which they got them.
    private var holders: [Int32: (member: String, connection: UInt64)] = [:]
    private var lastHolder: Int32 = 0

    package init() {}

    package var count: Int { sessions.count }
    package var isEmpty: Bool { sessions.isEmpty && holders.isEmpty }

    package subscript(member: String) -> ShareSession? { sessions[member] }

    /// Members with sessions.
    package var members: [String] { sessions.keys.sorted() }

    package func member(of holder: Int32) -> String? { holders[holder]?.member }

    /// Returns all holders that are this member: it may acknowledge records that it got in an earlier session.
    package func holders(of member: String) -> [Int32] { holders.filter { $0.value.member == member }.keys.sorted() }

    /// Opens a session in place of an earlier one. Records that the member has by the same connection stay with it.
    package mutating func open(_ member: String, _ partitions: [TopicIdPartition], connection: UInt64) -> ShareSession {
        let known = holders(of: member).first { holders[$0]?.connection == connection }
        if known == nil { lastHolder = lastHolder == .max ? 1 : lastHolder + 1 }
        let holder = known ?? lastHolder
        holders[holder] = (member, connection)
        var session = ShareSession(holder: holder, connection: connection)
        session.partitions = partitions.unique
        sessions[member] = session
        return session
    }

    /// Checks the number of a request in a session, and returns the session with `added` and without `removed` partitions.
    package mutating func advance(
        _ member: String, epoch: Int32, adding added: [TopicIdPartition] = [], removing removed: Set<TopicIdPartition> = []
    ) throws(ShareSessionError) -> ShareSession {
        guard var session = sessions[member] else { throw ShareSessionError(code: .shareSessionNotFound) }
        guard epoch == session.epoch else { throw ShareSessionError(code: .invalidShareSessionEpoch) }
        session.epoch = epoch == .max ? 1 : epoch + 1
        if !added.isEmpty || !removed.isEmpty {
            session.partitions = (session.partitions + added).unique.filter { !removed.contains($0) }
        }
        sessions[member] = session
        return session
    }

    /// Moves the partitions that gave records behind the others.
    package mutating func rotate(_ member: String, _ served: Set<TopicIdPartition>) {
        guard let partitions = sessions[member]?.partitions, !served.isEmpty, served.count < partitions.count else { return }
        sessions[member]?.partitions = partitions.filter { !served.contains($0) } + partitions.filter(served.contains)
    }

    /// Ends the session of the member, and returns the holders whose records are free.
    package mutating func close(_ member: String) throws(ShareSessionError) -> [Int32] {
        guard sessions.removeValue(forKey: member) != nil else { throw ShareSessionError(code: .shareSessionNotFound) }
        let freed = holders(of: member)
        for holder in freed { holders[holder] = nil }
        return freed
    }

    /// A connection has ended, and with it the sessions that it had. A member that came back by another one keeps its new session. Returns
    /// the holders whose records are free.
    package mutating func endConnection(_ connection: UInt64) -> [Int32] {
        let freed = holders.filter { $0.value.connection == connection }.keys.sorted()
        for holder in freed { holders[holder] = nil }
        for (member, session) in sessions where session.connection == connection { sessions[member] = nil }
        return freed
    }
}

extension [TopicIdPartition] {
    /// The elements without repetitions, in order.
    fileprivate var unique: [TopicIdPartition] {
        var known: Set<TopicIdPartition> = []
        return filter { known.insert($0).inserted }
    }
}
