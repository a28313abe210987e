// Incremental fetch sessions (KIP-227): a client names its partitions once and later only the changes, and gets only partitions
// with news.
//
// A session belongs to the loop whose connection opened it. A client that reconnects to another loop gets
// FETCH_SESSION_ID_NOT_FOUND and opens a new one. When the table is full, a new session replaces the one that was unused for
// longest, if that took longer than `evictionAge`; a follower's also replaces a consumer's. Else the client gets no session.

import Basics
import Environment
import Operations
import Replicas
import WireProtocol

/// What a client wants of one partition, and what the last response said about it.
struct FetchSessionPartition {
    var topicId: Uuid
    var topicName: String
    var partition: Int32
    var position = ReadPosition()
    /// The log start offset of a follower.
    var logStartOffset: Int64 = -1
    /// High watermark in the last response; -2 before the first one.
    var sentHighWatermark: Int64 = -2
    var sentStartOffset: Int64 = -2
    var hadError = false
}

struct PartitionKey: Hashable {
    var topicId: Uuid
    var topicName: String
    var partition: Int32
}

/// One session. Partitions are read in `order`; those that had records move to its end.
final class FetchSession {
    let id: Int32
    let isFollower: Bool
    /// Whether the client names topics by id.
    let usesTopicIds: Bool
    /// The epoch that the next request must have.
    var epoch: Int32 = 1
    var lastUsed: Instant
    var partitions: [PartitionKey: FetchSessionPartition] = [:]
    private(set) var order: [PartitionKey] = []

    init(id: Int32, isFollower: Bool, usesTopicIds: Bool, now: Instant) {
        self.id = id
        self.isFollower = isFollower
        self.usesTopicIds = usesTopicIds
        lastUsed = now
    }

    func set(_ key: PartitionKey, _ requested: FetchSessionPartition) {
        guard var known = partitions[key] else {
            partitions[key] = requested
            order.append(key)
            return
        }
        (known.position, known.logStartOffset) = (requested.position, requested.logStartOffset)
        partitions[key] = known
    }

    func forget(_ keys: [PartitionKey]) {
        let count = partitions.count
        for key in keys { partitions[key] = nil }
        if partitions.count < count { order.removeAll { partitions[$0] == nil } }
    }

    /// Moves the partitions that had records behind the others, so that the size limit starves none.
    func rotate(_ served: Set<PartitionKey>) {
        guard !served.isEmpty, served.count < order.count else { return }
        order = order.filter { !served.contains($0) } + order.filter { served.contains($0) }
    }
}

/// The partitions that one Fetch request reads, in order.
struct RequestedPartitions {
    var partitions: [(key: PartitionKey, state: FetchSessionPartition)]
    /// Nil if the client has no session.
    var session: FetchSession?
    /// The response names all partitions, also those without news.
    var isFull: Bool
}

struct FetchSessionError: Error {
    var code: ErrorCode
}

/// The sessions of one loop.
struct FetchSessions {
    private static let evictionAge: Duration = .seconds(120)

    private var sessions: [Int32: FetchSession] = [:]
    private let max: Int

    init(max: Int) { self.max = max }

    /// Returns the partitions that `request` reads; opens, continues or closes its session.
    mutating func partitions(
        of request: FetchRequest, version: Int16, isFollower: Bool, now: Instant, _ random: any RandomSource
    ) throws(FetchSessionError) -> RequestedPartitions {
        let usesTopicIds = version >= 13
        let epoch = request.sessionEpoch
        if epoch == FetchSessionEpoch.initial || epoch == FetchSessionEpoch.final {
            if request.sessionId != 0 { sessions[request.sessionId] = nil }
            let opens = epoch == FetchSessionEpoch.initial && version >= 7
            let session = opens ? open(isFollower: isFollower, usesTopicIds: usesTopicIds, now: now, random) : nil
            let named = request.namedPartitions(usesTopicIds)
            for (key, state) in named { session?.set(key, state) }
            return RequestedPartitions(partitions: named, session: session, isFull: true)
        }
        guard let session = sessions[request.sessionId] else { throw FetchSessionError(code: .fetchSessionIdNotFound) }
        guard session.epoch == epoch else { throw FetchSessionError(code: .invalidFetchSessionEpoch) }
        guard session.usesTopicIds == usesTopicIds else { throw FetchSessionError(code: .fetchSessionTopicIdError) }
        session.epoch = FetchSessionEpoch.next(epoch)
        session.lastUsed = now
        for (key, state) in request.namedPartitions(usesTopicIds) { session.set(key, state) }
        session.forget(request.forgottenPartitions(usesTopicIds))
        return RequestedPartitions(
            partitions: session.order.compactMap { key in session.partitions[key].map { (key, $0) } }, session: session,
            isFull: false)
    }

    mutating func close(_ id: Int32) { sessions[id] = nil }

    /// Returns a new session; nil if there is no room.
    private mutating func open(
        isFollower: Bool, usesTopicIds: Bool, now: Instant, _ random: any RandomSource
    ) -> FetchSession? {
        guard max > 0 else { return nil }
        if sessions.count >= max {
            let candidates = sessions.values.filter { session in
                now - session.lastUsed > FetchSessions.evictionAge || (isFollower && !session.isFollower)
            }
            guard let oldest = candidates.min(by: { ($0.lastUsed, $0.id) < ($1.lastUsed, $1.id) }) else { return nil }
            sessions[oldest.id] = nil
        }
        while true {
            let id = Int32(truncatingIfNeeded: random.next() & 0x7fff_ffff)
            guard id != 0, sessions[id] == nil else { continue }
            let session = FetchSession(id: id, isFollower: isFollower, usesTopicIds: usesTopicIds, now: now)
            sessions[id] = session
            return session
        }
    }
}

extension FetchRequest {
    private static func key(_ usesTopicIds: Bool, _ id: Uuid, _ name: String, _ partition: Int32) -> PartitionKey {
        usesTopicIds
            ? PartitionKey(topicId: id, topicName: "", partition: partition)
            : PartitionKey(topicId: .zero, topicName: name, partition: partition)
    }

    fileprivate func namedPartitions(_ usesTopicIds: Bool) -> [(key: PartitionKey, state: FetchSessionPartition)] {
        var named: [(key: PartitionKey, state: FetchSessionPartition)] = []
        for topic in topics {
            for partition in topic.partitions {
                var state = FetchSessionPartition(
                    topicId: topic.topicId, topicName: topic.topic, partition: partition.partition)
                state.position.offset = Offset(partition.fetchOffset)
                state.position.bytesMax = Int(max(0, partition.partitionMaxBytes))
                state.position.leaderEpoch = LeaderEpoch(partition.currentLeaderEpoch)
                state.position.lastEpoch = LeaderEpoch(partition.lastFetchedEpoch)
                state.position.highWatermark = Offset(partition.highWatermark)
                state.logStartOffset = partition.logStartOffset
                named.append((FetchRequest.key(usesTopicIds, topic.topicId, topic.topic, partition.partition), state))
            }
        }
        return named
    }

    fileprivate func forgottenPartitions(_ usesTopicIds: Bool) -> [PartitionKey] {
        forgottenTopicsData.flatMap { topic in
            topic.partitions.map { FetchRequest.key(usesTopicIds, topic.topicId, topic.topic, $0) }
        }
    }
}
