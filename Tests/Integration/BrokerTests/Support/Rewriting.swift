// Replaces the topic ids, fetch sessions and leader epochs of recorded requests by those of this cluster before they
// are sent.

import Basics
import Bytes
import Foundation
import KafkaProtocol

/// Names and numbers of this cluster for those of the recorded one.
struct Rewriting {
    /// The log directory of this broker.
    let directory: String
    /// Whether there is no other broker for replicas.
    let isAlone: Bool
    /// Topic ids of this cluster, by recorded id.
    var ids: [(there: Uuid, here: Uuid)] = []
    private var fetchSessions: [Int32: Int32] = [:]
    /// Ids of group members, which have the same length in both clusters.
    private var members: [(there: [UInt8], here: [UInt8])] = []
    /// Generations of the groups in this cluster.
    private var generations: [String: Int32] = [:]
    /// The producers of transactional ids: the first recorded one, and that of this cluster.
    var producers: [String: (there: RecordedProducer, id: Int64, epoch: Int16)] = [:]
    /// Records in every partition before a session begins.
    static let recordsBefore = 150

    init(directory: String, isAlone: Bool) {
        self.directory = directory
        self.isAlone = isAlone
    }

    /// Returns the recorded frame with the ids of this cluster.
    func withIds(_ turn: Golden.Turn) -> [UInt8] {
        var frame = [UInt8](turn.frame)
        for id in ids { Rewriting.replace(Rewriting.bytes(id.there), Rewriting.bytes(id.here), in: &frame) }
        return frame
    }

    /// The epoch of a member in this cluster; others stand for a wish.
    private func epoch(_ recorded: Int32, in group: String) -> Int32 {
        recorded > 0 ? generations[group] ?? recorded : recorded
    }

    /// Returns the recorded frame as it is sent to this broker.
    func request(_ exchange: Exchange) throws -> [UInt8] {
        let turn = exchange.turn
        let key = exchange.key
        let errors = exchange.errors
        var frame = withIds(turn)
        for member in members { Rewriting.replace(member.there, member.here, in: &frame) }
        switch key {
        case .addPartitionsToTxn, .addOffsetsToTxn, .endTxn, .txnOffsetCommit: return try ofProducer(exchange, frame)
        case .syncGroup, .heartbeat, .offsetCommit:
            let isOldGeneration = !errors.isDisjoint(with: Rewriting.generationErrors)
            return isOldGeneration ? frame : try ofMember(frame, key, turn.version)
        case .deleteRecords where errors.contains(Rewriting.outOfRange):
            return try edit(frame, DeleteRecordsRequest.self, turn.version) {
                $0.topics[0].partitions[0].offset = Int64(Rewriting.recordsBefore) + 1
            }
        case .consumerGroupHeartbeat:
            return try edit(frame, ConsumerGroupHeartbeatRequest.self, turn.version) {
                $0.memberEpoch = epoch($0.memberEpoch, in: $0.groupId)
            }
        case .shareGroupHeartbeat:
            return try edit(frame, ShareGroupHeartbeatRequest.self, turn.version) {
                $0.memberEpoch = epoch($0.memberEpoch, in: $0.groupId)
            }
        case .fetch:
            let isQuiet = try turn.session == 0 && exchange.response(FetchResponse.self).responses.isEmpty
            let isDiverging = try exchange.isDiverging
            let silent = try silentPartitions(exchange)
            return try edit(frame, FetchRequest.self, turn.version) { request in
                adapt(&request, errors, isQuiet: isQuiet)
                putAtEnd(&request, silent)
                if isDiverging {
                    // Above the end offset of the first epoch in this cluster.
                    request.topics[0].partitions[0].lastFetchedEpoch = 0
                    request.topics[0].partitions[0].fetchOffset = Int64(Rewriting.recordsBefore) + 1
                }
                // The partition has its third leader epoch then.
                if errors.contains(Rewriting.fencedEpoch) { request.topics[0].partitions[0].currentLeaderEpoch = 1 }
            }
        case .produce where errors.contains(Rewriting.invalidTimestamp):
            return try edit(frame, ProduceRequest.self, turn.version) { Rewriting.putAhead(&$0) }
        case .alterReplicaLogDirs where !errors.contains(Rewriting.logDirNotFound):
            return try edit(frame, AlterReplicaLogDirsRequest.self, turn.version) { request in
                for index in request.dirs.indices { request.dirs[index].path = directory }
            }
        case .listOffsets:
            return try edit(frame, ListOffsetsRequest.self, turn.version) { request in
                for t in request.topics.indices {
                    for p in request.topics[t].partitions.indices {
                        request.topics[t].partitions[p].currentLeaderEpoch = -1
                    }
                }
            }
        case .offsetForLeaderEpoch where errors.isDisjoint(with: Rewriting.epochErrors):
            return try edit(frame, OffsetForLeaderEpochRequest.self, turn.version) { request in
                for t in request.topics.indices {
                    for p in request.topics[t].partitions.indices {
                        request.topics[t].partitions[p].currentLeaderEpoch = -1
                    }
                }
            }
        case .createTopics where isAlone:
            // One node can have only one replica.
            return try edit(frame, CreateTopicsRequest.self, turn.version) { request in
                for t in request.topics.indices where (2...4).contains(request.topics[t].replicationFactor) {
                    request.topics[t].replicationFactor = 1
                }
            }
        case .apiVersions where turn.version >= 5:
            return try edit(frame, ApiVersionsRequest.self, turn.version) { $0.nodeId = min($0.nodeId, 1) }
        default: return frame
        }
    }

    /// ILLEGAL_GENERATION and STALE_MEMBER_EPOCH.
    private static let generationErrors: Set<Int64> = [22, 113]

    /// Returns the request of a member with the generation of its group in this cluster.
    private func ofMember(_ frame: [UInt8], _ key: ApiKey, _ version: Int16) throws -> [UInt8] {
        switch key {
        case .syncGroup:
            return try edit(frame, SyncGroupRequest.self, version) {
                $0.generationId = generations[$0.groupId] ?? $0.generationId
            }
        case .heartbeat:
            return try edit(frame, HeartbeatRequest.self, version) {
                $0.generationId = generations[$0.groupId] ?? $0.generationId
            }
        default:
            return try edit(frame, OffsetCommitRequest.self, version) {
                guard $0.generationIdOrMemberEpoch >= 0 else { return }
                $0.generationIdOrMemberEpoch = generations[$0.groupId] ?? $0.generationIdOrMemberEpoch
            }
        }
    }

    /// Partitions whose end the recorded fetch had reached, as topic (by the id in this cluster, if any) and index.
    private func silentPartitions(_ exchange: Exchange) throws -> Set<String> {
        var found: Set<String> = []
        for topic in try exchange.response(FetchResponse.self).responses {
            let id = ids.first { $0.there == topic.topicId }?.here ?? topic.topicId
            for partition in topic.partitions where partition.errorCode == .none && partition.records.count == 0 {
                found.insert("\(topic.topic) \(id) \(partition.partitionIndex)")
            }
        }
        return found
    }

    private func putAtEnd(_ request: inout FetchRequest, _ silent: Set<String>) {
        for t in request.topics.indices {
            for p in request.topics[t].partitions.indices {
                let partition = request.topics[t].partitions[p].partition
                guard silent.contains("\(request.topics[t].topic) \(request.topics[t].topicId) \(partition)") else {
                    continue
                }
                request.topics[t].partitions[p].fetchOffset = Int64(Rewriting.recordsBefore)
            }
        }
    }

    /// FENCED_LEADER_EPOCH and UNKNOWN_LEADER_EPOCH.
    private static let epochErrors: Set<Int64> = [74, 75]
    private static let fencedEpoch: Int64 = 74
    private static let outOfRange: Int64 = 1
    private static let invalidTimestamp: Int64 = 32
    private static let logDirNotFound: Int64 = 57

    /// A timestamp one day ahead must be ahead again.
    private static func putAhead(_ request: inout ProduceRequest) {
        let time = now() + 86_400_000
        for t in request.topicData.indices {
            for p in request.topicData[t].partitionData.indices {
                guard let records = request.topicData[t].partitionData[p].records.slice else { continue }
                let moved = patched(patched(records, time, at: 27), time + 2, at: 35)
                request.topicData[t].partitionData[p].records = .bytes(moved)
            }
        }
    }

    /// Replaces offsets and epochs, unless the recorded response says that they were wrong. `isQuiet` says that the
    /// response had no news.
    private func adapt(_ request: inout FetchRequest, _ errors: Set<Int64>, isQuiet: Bool) {
        request.maxWaitMs = min(request.maxWaitMs, 50)
        request.sessionId = fetchSessions[request.sessionId] ?? request.sessionId
        for t in request.topics.indices {
            for p in request.topics[t].partitions.indices {
                if errors.isDisjoint(with: Rewriting.epochErrors) {
                    request.topics[t].partitions[p].currentLeaderEpoch = -1
                }
                request.topics[t].partitions[p].lastFetchedEpoch = -1
                guard !errors.contains(Rewriting.outOfRange) else { continue }
                let offset = request.topics[t].partitions[p].fetchOffset
                let end = Int64(Rewriting.recordsBefore)
                request.topics[t].partitions[p].fetchOffset = isQuiet ? end : min(offset, end)
            }
        }
    }

    mutating func continueSession(_ there: Int32, as here: Int32) { fetchSessions[there] = here }

    /// Records the member with the recorded id `there`, and the generation of its group.
    mutating func adopt(_ there: String, as here: String, in group: String, _ generation: Int32) {
        generations[group] = generation
        if !there.isEmpty, there.utf8.count == here.utf8.count { members.append((Array(there.utf8), Array(here.utf8))) }
    }

    /// Records the id of a fetch session or member in this cluster.
    mutating func learn(_ turn: Golden.Turn, there: ByteSlice, here: ByteSlice) throws {
        if turn.apiKey == ApiKey.joinGroup.rawValue { try learnMember(turn, there, here) }
        guard turn.apiKey == ApiKey.fetch.rawValue else { return }
        let theirs = try fetchResponse(there, turn.version)
        let ours = try fetchResponse(here, turn.version)
        if theirs.sessionId != 0 { fetchSessions[theirs.sessionId] = ours.sessionId }
    }

    private mutating func learnMember(_ turn: Golden.Turn, _ there: ByteSlice, _ here: ByteSlice) throws {
        func response(_ frame: ByteSlice) throws -> JoinGroupResponse {
            var reader = ByteReader(frame)
            _ = try ResponseHeader(from: &reader, version: ApiKey.joinGroup.responseHeaderVersion(turn.version))
            return try JoinGroupResponse(checking: &reader, version: turn.version)
        }
        let theirs = try response(there)
        let ours = try response(here)
        if !theirs.memberId.isEmpty, theirs.memberId.utf8.count == ours.memberId.utf8.count {
            members.append((Array(theirs.memberId.utf8), Array(ours.memberId.utf8)))
        }
        guard ours.errorCode == .none else { return }
        var reader = ByteReader(ByteSlice([UInt8](turn.frame)))
        _ = try RequestHeader(from: &reader)
        generations[try JoinGroupRequest(checking: &reader, version: turn.version).groupId] = ours.generationId
    }

    private func fetchResponse(_ frame: ByteSlice, _ version: Int16) throws -> FetchResponse {
        var reader = ByteReader(frame)
        _ = try ResponseHeader(from: &reader, version: ApiKey.fetch.responseHeaderVersion(version))
        return try FetchResponse(checking: &reader, version: version)
    }

    func edit<Request: RequestMessage>(
        _ frame: [UInt8], _ type: Request.Type, _ version: Int16, _ change: (inout Request) -> Void
    ) throws -> [UInt8] {
        var reader = ByteReader(ByteSlice(frame))
        let header = try RequestHeader(from: &reader)
        var request = try Request(checking: &reader, version: version)
        change(&request)
        let pieces = request.frame(version: version, correlationId: header.correlationId, clientId: header.clientId)
        let bytes = pieces.flatMap { piece in if case .bytes(let slice) = piece { slice.array } else { [UInt8]() } }
        return Array(bytes.dropFirst(4))
    }

    static func bytes(_ id: Uuid) -> [UInt8] {
        [id.high, id.low].flatMap { word in (0..<8).map { UInt8(truncatingIfNeeded: word >> UInt64(56 - 8 * $0)) } }
    }

    private static func replace(_ old: [UInt8], _ new: [UInt8], in frame: inout [UInt8]) {
        var data = Data(frame)
        guard data.range(of: Data(old)) != nil else { return }
        guard old != new else { return }
        while let range = data.range(of: Data(old)) { data.replaceSubrange(range, with: new) }
        frame = [UInt8](data)
    }
}
