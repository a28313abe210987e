// Incremental fetch sessions (KIP-227): a client lists its partitions once and afterward sends only changes. Responses
// omit unchanged partitions. This file has the session cache; `FetchSession` has the state of one session.
//
// A session belongs to the event loop of the connection that opened it. A client that reconnects to another loop gets
// FETCH_SESSION_ID_NOT_FOUND and opens a new session. When the cache is full, the least recently used session is
// evicted if it has been idle for longer than `evictionAge`; a follower may also evict a consumer. Otherwise the client
// gets no session.

import Basics
import DataPath
import Environment
import KafkaProtocol
import ReplicaManagement

/// Identifies a partition in a request, by either topic name or topic ID.
struct PartitionKey: Hashable {
    var topicId: Uuid
    var topicName: String
    var partition: Int32
}

/// The fetch parameters of one partition.
struct RequestedPartition {
    let key: PartitionKey
    var position: ReadPosition
    /// The log start offset of a follower.
    var logStartOffset: Int64
    /// Nil outside of a session.
    var state: SessionPartition?

    init(topicId: Uuid, topicName: String, fetchPosition: FetchPosition) {
        key = PartitionKey(topicId: topicId, topicName: topicName, partition: fetchPosition.partition)
        position = ReadPosition(fetchPosition)
        logStartOffset = fetchPosition.logStartOffset
    }

    init(_ state: SessionPartition) {
        key = state.key
        position = state.position
        logStartOffset = state.logStartOffset
        self.state = state
    }
}

/// The partitions that one Fetch request reads, in order.
struct RequestedPartitions {
    /// For an incremental request, the handler fills this with the session's active partitions.
    var partitions: [RequestedPartition]
    /// Nil if the client has no session.
    var session: FetchSession?
    /// Whether the response includes unchanged partitions too.
    var isFull: Bool
}

struct FetchSessionError: Error {
    var code: ErrorCode
}

/// The sessions of one loop.
struct FetchSessions {
    private static let evictionAge: Duration = .seconds(120)

    private var sessions: [Int32: FetchSession] = [:]
    /// The sessions as they were at one time, least recently used last. Entries that are outdated are skipped.
    private var evictionOrder: [(lastUsed: Instant, id: Int32)] = []
    private let max: Int

    init(max: Int) { self.max = max }

    /// Returns the partitions that a request reads; opens, continues or closes its session. The initial epoch (0)
    /// requests a new session, and the final epoch (-1) a sessionless fetch. Both close the session that the request
    /// names. A follower's session can evict those of consumers, so it requires `isNode`.
    mutating func partitions(
        _ parameters: FetchRequestParameters, listed: [RequestedPartition], forgotten: [PartitionKey], version: Int16,
        isNode: @autoclosure () -> Bool, now: Instant, random: any RandomSource
    ) throws(FetchSessionError) -> RequestedPartitions {
        let usesTopicIds = version >= 13
        let epoch = parameters.sessionEpoch
        if epoch == FetchSessionEpoch.initial || epoch == FetchSessionEpoch.final {
            if parameters.sessionId != 0 { close(parameters.sessionId) }
            guard epoch == FetchSessionEpoch.initial, version >= 7,
                let session = open(
                    isFollower: parameters.replicaId >= 0 && isNode(), usesTopicIds: usesTopicIds, now: now,
                    random: random)
            else { return RequestedPartitions(partitions: listed, session: nil, isFull: true) }
            var listed = listed
            for index in listed.indices { listed[index].state = session.set(listed[index]) }
            return RequestedPartitions(partitions: listed, session: session, isFull: true)
        }
        guard let session = sessions[parameters.sessionId] else {
            throw FetchSessionError(code: .fetchSessionIdNotFound)
        }
        guard session.epoch == epoch else { throw FetchSessionError(code: .invalidFetchSessionEpoch) }
        guard session.usesTopicIds == usesTopicIds else { throw FetchSessionError(code: .fetchSessionTopicIdError) }
        session.epoch = FetchSessionEpoch.next(epoch)
        session.lastUsed = now
        for index in listed.indices { session.set(listed[index]) }
        session.forget(forgotten)
        return RequestedPartitions(partitions: [], session: session, isFull: false)
    }

    mutating func close(_ id: Int32) { sessions.removeValue(forKey: id)?.close() }

    /// A client without a session asks for one with every fetch, so a refusal must not scan the cache.
    private mutating func evictableSession(forFollower: Bool, now: Instant) -> FetchSession? {
        while let last = evictionOrder.last, sessions[last.id]?.lastUsed != last.lastUsed { evictionOrder.removeLast() }
        if evictionOrder.isEmpty { evictionOrder = sessions.values.map { ($0.lastUsed, $0.id) }.sorted { $0 > $1 } }
        if let last = evictionOrder.last, now - last.lastUsed > FetchSessions.evictionAge { return sessions[last.id] }
        guard forFollower else { return nil }
        return sessions.values.filter { !$0.isFollower }.min { ($0.lastUsed, $0.id) < ($1.lastUsed, $1.id) }
    }

    /// Returns a new session, or nil if the cache is full.
    private mutating func open(
        isFollower: Bool, usesTopicIds: Bool, now: Instant, random: any RandomSource
    ) -> FetchSession? {
        guard max > 0 else { return nil }
        if sessions.count >= max {
            guard let oldest = evictableSession(forFollower: isFollower, now: now) else { return nil }
            close(oldest.id)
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

extension ReadPosition {
    init(_ fetchPosition: FetchPosition) {
        self.init()
        offset = Offset(fetchPosition.fetchOffset)
        maxBytes = Int(max(0, fetchPosition.partitionMaxBytes))
        leaderEpoch = LeaderEpoch(fetchPosition.currentLeaderEpoch)
        lastEpoch = LeaderEpoch(fetchPosition.lastFetchedEpoch)
        highWatermark = Offset(fetchPosition.highWatermark)
    }
}

extension FetchRequest {
    var requestedPartitions: [RequestedPartition] {
        var listed: [RequestedPartition] = []
        for topic in topics {
            let partitions = topic.partitions.span
            for index in partitions.indices {
                listed.append(
                    RequestedPartition(
                        topicId: topic.topicId, topicName: topic.topic, fetchPosition: FetchPosition(partitions[index]))
                )
            }
        }
        return listed
    }

    var forgottenPartitions: [PartitionKey] {
        forgottenTopicsData.flatMap { topic in
            topic.partitions.map { PartitionKey(topicId: topic.topicId, topicName: topic.topic, partition: $0) }
        }
    }
}
