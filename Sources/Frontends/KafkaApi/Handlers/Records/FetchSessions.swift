// Incremental fetch sessions (KIP-227): a client lists its partitions once and afterward sends only changes. Responses
// omit unchanged partitions.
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
    var sent: SentPartition?

    init(topicId: Uuid, topicName: String, fetchPosition: FetchPosition) {
        key = PartitionKey(topicId: topicId, topicName: topicName, partition: fetchPosition.partition)
        position = ReadPosition(fetchPosition)
        logStartOffset = fetchPosition.logStartOffset
    }
}

/// The partition state in a session's last response.
final class SentPartition {
    /// -2 before the first response.
    var highWatermark: Int64 = -2
    var startOffset: Int64 = -2
    var hadError = false
    var hadRecords = false
}

final class FetchSession {
    let id: Int32
    let isFollower: Bool
    /// Whether the client names topics by ID.
    let usesTopicIds: Bool
    /// The epoch that the next request must have.
    var epoch: Int32 = 1
    var lastUsed: Instant
    /// In the order in which they are read.
    private(set) var partitions: [RequestedPartition] = []
    /// Each key's index in `partitions`.
    private var indexes: [PartitionKey: Int] = [:]

    init(id: Int32, isFollower: Bool, usesTopicIds: Bool, now: Instant) {
        self.id = id
        self.isFollower = isFollower
        self.usesTopicIds = usesTopicIds
        lastUsed = now
    }

    /// Adds the partition or updates its fetch position.
    @discardableResult
    func set(_ requested: RequestedPartition) -> SentPartition? {
        // Skip the dictionary for single-partition sessions, where hashing would dominate the cost.
        guard let index = partitions.count == 1 && partitions[0].key == requested.key ? 0 : indexes[requested.key]
        else {
            indexes[requested.key] = partitions.count
            partitions.append(requested)
            partitions[partitions.count - 1].sent = SentPartition()
            return partitions[partitions.count - 1].sent
        }
        partitions[index].position = requested.position
        partitions[index].logStartOffset = requested.logStartOffset
        return partitions[index].sent
    }

    func forget(_ keys: [PartitionKey]) {
        for key in keys { indexes[key] = nil }
        if indexes.count < partitions.count { reorder(partitions.filter { indexes[$0.key] != nil }) }
    }

    /// Moves partitions that returned records to the end, so that the response size limit cannot starve the others.
    func rotate() {
        func hadRecords(_ index: Int) -> Bool { partitions[index].sent?.hadRecords ?? false }
        guard partitions.indices.drop(while: { !hadRecords($0) }).contains(where: { !hadRecords($0) }) else { return }
        reorder(
            (partitions.indices.filter { !hadRecords($0) } + partitions.indices.filter(hadRecords)).map {
                partitions[$0]
            })
    }

    private func reorder(_ ordered: [RequestedPartition]) {
        partitions = ordered
        for index in ordered.indices { indexes[ordered[index].key] = index }
    }
}

/// The partitions that one Fetch request reads, in order.
struct RequestedPartitions {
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
    private let max: Int

    init(max: Int) { self.max = max }

    /// Returns the partitions that a request reads; opens, continues or closes its session. The initial epoch (0)
    /// requests a new session, and the final epoch (-1) a sessionless fetch. Both close the session that the request
    /// names.
    mutating func partitions(
        _ parameters: FetchRequestParameters, listed: [RequestedPartition], forgotten: [PartitionKey], version: Int16,
        now: Instant, random: any RandomSource
    ) throws(FetchSessionError) -> RequestedPartitions {
        let usesTopicIds = version >= 13
        let epoch = parameters.sessionEpoch
        if epoch == FetchSessionEpoch.initial || epoch == FetchSessionEpoch.final {
            if parameters.sessionId != 0 { sessions[parameters.sessionId] = nil }
            guard epoch == FetchSessionEpoch.initial, version >= 7,
                let session = open(
                    isFollower: parameters.replicaId >= 0, usesTopicIds: usesTopicIds, now: now, random: random)
            else { return RequestedPartitions(partitions: listed, session: nil, isFull: true) }
            var listed = listed
            for index in listed.indices { listed[index].sent = session.set(listed[index]) }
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
        return RequestedPartitions(partitions: session.partitions, session: session, isFull: false)
    }

    mutating func close(_ id: Int32) { sessions[id] = nil }

    /// Returns a new session, or nil if the cache is full.
    private mutating func open(
        isFollower: Bool, usesTopicIds: Bool, now: Instant, random: any RandomSource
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
