// The partition leader's side of one share group (KIP-932) on this node: its share sessions, share partitions and
// parked fetches (those waiting for records). Membership and assignment belong to the group coordinator.
//
// A holder is the ID of one member on one connection; acquired records are tagged with it.
//
// Owner: the group's loop.

import Basics
import ClusterImage
import Configuration
import DataPath
import Environment
import KafkaProtocol
import MetadataService
import Partitions
import ReplicaManagement
import Synchronization

final class LocalShareGroup {
    let id: String
    unowned let localGroups: LocalShareGroups
    private(set) var settings: ShareDeliverySettings
    var sessions = ShareSessions() {
        didSet { updateSessionCount() }
    }
    /// This group's contribution to the node's session count.
    private var countedSessions = 0
    /// When a session was last opened or closed.
    private(set) var lastSessionChange: Instant?
    private(set) var partitions: [TopicIdPartition: SharePartitionLeader] = [:]
    /// Fetches that wait for records, in arrival order.
    private var parked: [ShareFetchOperation] = []
    /// Whether a retry of the parked fetches is scheduled.
    private var isServeScheduled = false

    init(_ id: String, localGroups: LocalShareGroups) {
        self.id = id
        self.localGroups = localGroups
        settings = ShareDeliverySettings(
            id, replicas: localGroups.context.replicas, maxStateBytes: localGroups.maxStateBytes)
    }

    var context: LoopContext { localGroups.context }
    var loop: any EventLoop { localGroups.context.loop }

    /// Applies new metadata to the share partitions of `topic`, or, if it is nil, to the settings and all share
    /// partitions.
    func updateView(topic: Uuid? = nil) {
        if topic == nil {
            settings = ShareDeliverySettings(id, replicas: context.replicas, maxStateBytes: localGroups.maxStateBytes)
        }
        for key in partitions.keys.filter({ $0.topicId == topic ?? $0.topicId }).sorted() {
            partitions[key]?.updateView(context.view)
        }
        // A parked fetch may be waiting for a partition whose leader has moved.
        serveParked()
    }

    // MARK: Partitions

    /// Returns the share partition for a replica that this node leads in `epoch`, creating and loading it if necessary.
    func leader(of replica: Partition, in epoch: LeaderEpoch) -> SharePartitionLeader {
        let key = TopicIdPartition(replica.topicId, partition: replica.id.partition)
        if let existing = partitions[key], existing.replica === replica, existing.leaderEpoch == epoch {
            return existing
        }
        let created = SharePartitionLeader(self, key: key, replica: replica, leaderEpoch: epoch)
        if let previous = partitions.updateValue(created, forKey: key) {
            previous.close()
        } else {
            localGroups.updateCount(id, topicId: key.topicId, change: 1)
        }
        created.load()
        return created
    }

    /// The number of records that the member has acquired on this node.
    func acquiredCount(by member: String) -> Int {
        let holders = sessions.holders(of: member)
        return partitions.values.reduce(0) { $0 + $1.window.acquiredCount(by: holders) }
    }

    /// Unloads a share partition after a leader change or an offset reset, or when it is unused.
    func remove(_ partition: SharePartitionLeader) {
        guard partitions[partition.key] === partition else { return }
        let hasFailed = !partition.isActive
        partition.close()
        partitions[partition.key] = nil
        localGroups.updateCount(id, topicId: partition.key.topicId, change: -1)
        localGroups.preloader.handleUnload(of: partition, hasFailed: hasFailed)
        serveParked()
        removeIfEmpty()
    }

    // MARK: Sessions

    /// Opens, advances or closes the request's session, and applies its acknowledgements. `acknowledged` runs when all
    /// are stored or rejected, possibly synchronously.
    func apply(
        _ request: ShareRequest, parameters: ShareFetchParameters,
        acknowledged: @escaping ([(key: TopicIdPartition, ShareResult)]) -> Void
    )
        throws(ShareSessionError) -> ShareSession
    {
        let session = try session(for: request, parameters: parameters)
        acknowledge(request.acknowledgements, client: request.client, completion: acknowledged)
        if request.closesSession, let freed = try? sessions.close(request.client.memberId) { release(freed) }
        return session
    }

    private func session(for request: ShareRequest, parameters: ShareFetchParameters) throws(ShareSessionError)
        -> ShareSession
    {
        let member = request.client.memberId
        if request.opensSession { return open(request.client, requestedPartitions: parameters.added) }
        guard request.closesSession else {
            let session = try sessions.advance(
                member, epoch: request.epoch, adding: parameters.added, removing: parameters.removed)
            for key in parameters.removed { partitions[key]?.members.remove(session.holder) }
            if !parameters.removed.isEmpty { serveParked() }
            return session
        }
        guard let session = sessions[member] else { throw ShareSessionError(code: .shareSessionNotFound) }
        return session
    }

    /// Opens a session. The group may have been empty and had its offsets reset, so a new member makes each loaded
    /// share partition verify its stored state.
    private func open(_ client: ShareClient, requestedPartitions: [TopicIdPartition]) -> ShareSession {
        if sessions[client.memberId] == nil { for key in partitions.keys.sorted() { partitions[key]?.verify() } }
        return sessions.open(client.memberId, partitions: requestedPartitions, connection: client.connection)
    }

    private func updateSessionCount() {
        guard sessions.count != countedSessions else { return }
        localGroups.loops.sessionCount.add(sessions.count - countedSessions, ordering: .relaxed)
        countedSessions = sessions.count
        lastSessionChange = loop.now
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
        removeIfEmpty()
    }

    /// Unloads a share partition if the group has no sessions or parked fetches, and the share partition has no pending
    /// work.
    func removeIfUnused(_ partition: SharePartitionLeader) {
        if sessions.isEmpty, parked.isEmpty, partition.mayUnload() { remove(partition) }
    }

    private func removeIfEmpty() {
        if sessions.isEmpty, parked.isEmpty, partitions.isEmpty { localGroups.remove(self) }
    }

    /// Checks whether the offsets were reset. Skips the partitions that members are writing to, because a write checks that.
    func checkForReset() {
        for key in partitions.keys.sorted() where sessions.isEmpty || partitions[key]?.waitingSince == nil {
            partitions[key]?.verify()
        }
    }

    // MARK: Acknowledgements

    /// Handles ShareAcknowledge.
    func acknowledge(_ request: ShareRequest, finish: @escaping (ShareOutcome) -> Void) {
        guard !request.opensSession else { return finish(ShareOutcome(.invalidShareSessionEpoch)) }
        var outcome = ShareOutcome(.none)
        outcome.lockMilliseconds = settings.lockMilliseconds
        do throws(ShareSessionError) {
            _ = try apply(request, parameters: ShareFetchParameters()) { results in
                outcome.parts = results.map {
                    ShareOutcome.Part(key: $0, acknowledged: $1, leader: self.leaderHint(of: $0, after: $1.code))
                }
                finish(outcome)
            }
        } catch {
            finish(ShareOutcome(error.code))
        }
    }

    /// Returns the current leader as a hint for a leadership error. Never returns this node, which has just refused the
    /// request.
    func leaderHint(of key: TopicIdPartition, after code: ErrorCode) -> (id: NodeId, epoch: LeaderEpoch)? {
        guard code == .notLeaderOrFollower || code == .fencedLeaderEpoch,
            let existing = context.view.topic(key.topicId)?.image.partitions[key.partition],
            existing.leader != context.node.nodeId
        else { return nil }
        return (existing.leader, existing.leaderEpoch)
    }

    /// Applies the acknowledgements and reports their results in request order.
    private func acknowledge(
        _ acknowledgements: [PartitionAcknowledgements], client: ShareClient,
        completion: @escaping ([(key: TopicIdPartition, ShareResult)]) -> Void
    ) {
        guard !acknowledgements.isEmpty else { return completion([]) }
        let holders = sessions.holders(of: client.memberId)
        var results = [ShareResult?](repeating: nil, count: acknowledgements.count)
        var remaining = acknowledgements.count
        for (index, partitionAcks) in acknowledgements.enumerated() {
            acknowledge(partitionAcks, holders: holders, client: client) { result in
                assert(results[index] == nil, "an acknowledgement must complete only once")
                results[index] = result
                remaining -= 1
                guard remaining == 0 else { return }
                completion(zip(acknowledgements, results).map { ($0.key, $1 ?? ShareResult(.unknownServerError)) })
            }
        }
    }

    private func acknowledge(
        _ partitionAcks: PartitionAcknowledgements, holders: [Int32], client: ShareClient,
        completion: @escaping (ShareResult) -> Void
    ) {
        guard let acknowledgements = partitionAcks.list else { return completion(ShareResult(.invalidRequest)) }
        guard let topic = context.view.topic(partitionAcks.key.topicId) else {
            return completion(ShareResult(.unknownTopicId))
        }
        guard client.mayRead(topic.name, in: context.view) else {
            return completion(ShareResult(.topicAuthorizationFailed))
        }
        // This error makes the client refresh its metadata.
        guard let partition = partitions[partitionAcks.key] else {
            return completion(ShareResult(.unknownTopicOrPartition))
        }
        partition.acknowledge(acknowledgements, by: holders, completion: completion)
    }

    // MARK: Parked fetches

    func park(_ operation: ShareFetchOperation) { parked.append(operation) }

    /// Completes a connection's parked fetches at shutdown.
    func finishFetches(of connection: UInt64) {
        for operation in parked where operation.client.connection == connection { operation.finish() }
    }

    func unpark(_ operation: ShareFetchOperation) { parked.removeAll { $0 === operation } }

    /// Retries the parked fetches. Calls within one loop iteration are coalesced, because each fetch scans all its
    /// partitions.
    func serveParked() {
        guard !isServeScheduled, !parked.isEmpty else { return }
        isServeScheduled = true
        loop.runNext { [self] in
            isServeScheduled = false
            for operation in parked { operation.read() }
        }
    }

    func close() {
        // Connections on other loops may be waiting for these responses.
        for operation in parked { operation.finish() }
        for partition in partitions.values { partition.close() }
        partitions = [:]
    }
}
