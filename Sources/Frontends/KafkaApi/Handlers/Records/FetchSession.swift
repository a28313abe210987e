// The partitions of one incremental fetch session (KIP-227), and what the client was last told about each.
//
// A request reads only the active partitions. A partition becomes idle when a response leaves nothing to send for it.
// It becomes active again when the client lists it, when its replica reports a change (`IdlePartitions`), or when the
// session's `Terms` change. Responses are the same as if every partition were read.
//
// Owner: the event loop of the connection that opened the session.

import Basics
import DataPath
import Partitions

/// A partition's state in a session.
final class SessionPartition {
    let key: PartitionKey
    fileprivate(set) var position: ReadPosition
    /// The log start offset of a follower.
    fileprivate(set) var logStartOffset: Int64
    /// Partitions are read in ascending rank.
    fileprivate var rank: Int
    /// Nil while the partition is active.
    fileprivate var idleToken: IdlePartitions.Token?

    /// The state in the last response. The offsets are -2 before the first one.
    var sentHighWatermark: Int64 = -2
    var sentStartOffset: Int64 = -2
    var hadError = false
    var hadRecords = false
    /// The fetch offset of the last response that had records for a follower.
    var replicatedFrom: Offset?

    fileprivate init(_ requested: RequestedPartition, rank: Int) {
        key = requested.key
        position = requested.position
        logStartOffset = requested.logStartOffset
        self.rank = rank
    }
}

final class FetchSession {
    /// Everything outside of a partition and its fetch position that can change the partition's result.
    struct Terms: Equatable {
        /// Stands for the client's principal and address.
        var connection: UInt64
        var aclRevision: Int
        var version: Int16
        var replicaId: Int32
        var replicaEpoch: Int64
        var isolationLevel: Int8
        var rack: String
    }

    let id: Int32
    let isFollower: Bool
    /// Whether the client names topics by ID.
    let usesTopicIds: Bool
    /// The epoch that the next request must have.
    var epoch: Int32 = 1
    var lastUsed: Instant
    let idle = IdlePartitions()
    private var partitions: [PartitionKey: SessionPartition] = [:]
    private var active: [SessionPartition] = []
    private var isActiveSorted = true
    private var idleByToken: [IdlePartitions.Token: SessionPartition] = [:]
    private var lastRank = 0
    /// The terms under which the idle partitions were last read.
    private var terms: Terms?
    private var isClosed = false

    init(id: Int32, isFollower: Bool, usesTopicIds: Bool, now: Instant) {
        self.id = id
        self.isFollower = isFollower
        self.usesTopicIds = usesTopicIds
        lastUsed = now
    }

    var hasIdlePartitions: Bool { !idleByToken.isEmpty }

    /// Adds the partition or updates its fetch position. Either makes it active.
    @discardableResult
    func set(_ requested: RequestedPartition) -> SessionPartition {
        // Skip the dictionary if only this partition is active, because hashing would dominate the cost.
        guard
            let partition = active.count == 1 && active[0].key == requested.key ? active[0] : partitions[requested.key]
        else {
            lastRank += 1
            let added = SessionPartition(requested, rank: lastRank)
            partitions[requested.key] = added
            active.append(added)
            return added
        }
        partition.position = requested.position
        partition.logStartOffset = requested.logStartOffset
        if let token = partition.idleToken {
            idle.remove(token)
            activate(token)
        }
        return partition
    }

    func forget(_ keys: [PartitionKey]) {
        guard !keys.isEmpty else { return }
        for key in keys {
            guard let token = partitions.removeValue(forKey: key)?.idleToken else { continue }
            idle.remove(token)
            idleByToken[token] = nil
        }
        active.removeAll { partitions[$0.key] == nil }
    }

    /// The active partitions, in the order in which they are read.
    func activePartitions() -> [RequestedPartition] {
        if !exchange(&isActiveSorted, with: true) { active.sort { $0.rank < $1.rank } }
        return active.map(RequestedPartition.init)
    }

    /// The partitions that have become active since there were `count` active ones.
    func activatedPartitions(after count: Int) -> [RequestedPartition] {
        active.dropFirst(count).map(RequestedPartition.init)
    }

    /// Activates the idle partitions that have changed, or all of them if `current` differs from the terms under which
    /// they were read. Returns whether there were any.
    @discardableResult
    func activateChanged(under current: Terms) -> Bool {
        if terms != current {
            terms = current
            idle.markAllChanged()
        }
        guard hasIdlePartitions else { return false }
        let changed = idle.takeChanged()
        for token in changed { activate(token) }
        return !changed.isEmpty
    }

    private func activate(_ token: IdlePartitions.Token) {
        guard let partition = idleByToken.removeValue(forKey: token) else { return }
        partition.idleToken = nil
        active.append(partition)
        isActiveSorted = false
    }

    /// Stops reading `partition` until it changes, if its replica agrees. Takes effect with `finishResponse`.
    func makeIdle(_ partition: SessionPartition, replica: Partition, after read: IdleRead) {
        guard !isClosed, partition.idleToken == nil, let token = idle.add(replica, after: read) else { return }
        partition.idleToken = token
        idleByToken[token] = partition
    }

    /// Removes the partitions that have become idle from the active ones. Moves those that returned records to the end,
    /// so that the response size limit cannot starve the others.
    func finishResponse() {
        if hasIdlePartitions { active.removeAll { $0.idleToken != nil } }
        for partition in active where partition.hadRecords {
            lastRank += 1
            partition.rank = lastRank
            isActiveSorted = isActiveSorted && active.count == 1
        }
    }

    /// Releases the idle partitions. A request that is still parked reads them again.
    func close() {
        isClosed = true
        idle.markAllChanged()
    }
}
