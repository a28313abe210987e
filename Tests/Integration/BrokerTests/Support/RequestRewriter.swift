// Rewrites recorded requests for replay, replacing topic IDs, fetch sessions, member IDs and epochs with those of the
// test cluster.

import Basics
import Bytes
import Foundation
import KafkaProtocol

/// Maps identifiers from the recorded cluster to the test cluster.
struct RequestRewriter {
    /// The log directory of this broker.
    let directory: String
    /// Whether the cluster has only one broker.
    let isSingleBroker: Bool
    /// Pairs of a recorded UUID and its counterpart in the test cluster.
    var ids: [(there: Uuid, here: Uuid)] = []
    private var fetchSessions: [Int32: Int32] = [:]
    /// Pairs of recorded and actual group member IDs. Both have the same length, so they can be replaced in place.
    private var members: [(there: [UInt8], here: [UInt8])] = []
    /// The generation of each group in the test cluster.
    private var generations: [String: Int32] = [:]
    /// For each transactional ID, the first recorded producer and its ID and epoch in the test cluster.
    var producers: [String: (there: RecordedProducer, id: Int64, epoch: Int16)] = [:]
    /// The number of records in every partition before a session starts.
    static let initialRecordCount = 150

    init(directory: String, isSingleBroker: Bool) {
        self.directory = directory
        self.isSingleBroker = isSingleBroker
    }

    /// Returns the recorded frame with the test cluster's UUIDs.
    func withIds(_ requestFrame: Golden.SessionFrame) -> [UInt8] {
        var frame = [UInt8](requestFrame.frame)
        for id in ids {
            RequestRewriter.replace(RequestRewriter.bytes(id.there), RequestRewriter.bytes(id.here), in: &frame)
        }
        return frame
    }

    /// Returns the member epoch in the test cluster. Zero and negative epochs mean join or leave and are kept.
    private func epoch(_ recorded: Int32, in group: String) -> Int32 {
        recorded > 0 ? generations[group] ?? recorded : recorded
    }

    /// Returns the recorded request, rewritten for the test broker.
    func request(_ exchange: RecordedExchange) throws -> [UInt8] {
        let requestFrame = exchange.requestFrame
        let key = exchange.key
        let errors = exchange.errors
        var frame = withIds(requestFrame)
        for member in members { RequestRewriter.replace(member.there, member.here, in: &frame) }
        switch key {
        case .addPartitionsToTxn, .addOffsetsToTxn, .endTxn, .txnOffsetCommit:
            return try rewriteProducer(exchange, frame)
        case .syncGroup, .heartbeat, .offsetCommit:
            let isOldGeneration = !errors.isDisjoint(with: RequestRewriter.generationErrors)
            return isOldGeneration ? frame : try rewriteGeneration(frame, key, requestFrame.version)
        case .deleteRecords where errors.contains(RequestRewriter.outOfRange):
            return try edit(frame, DeleteRecordsRequest.self, requestFrame.version) {
                $0.topics[0].partitions[0].offset = Int64(RequestRewriter.initialRecordCount) + 1
            }
        case .consumerGroupHeartbeat:
            return try edit(frame, ConsumerGroupHeartbeatRequest.self, requestFrame.version) {
                $0.memberEpoch = epoch($0.memberEpoch, in: $0.groupId)
            }
        case .shareGroupHeartbeat:
            return try edit(frame, ShareGroupHeartbeatRequest.self, requestFrame.version) {
                $0.memberEpoch = epoch($0.memberEpoch, in: $0.groupId)
            }
        case .fetch:
            let isEmptyResponse =
                try requestFrame.session == 0 && exchange.response(FetchResponse.self).responses.isEmpty
            let isDiverging = try exchange.isDiverging
            let caughtUp = try caughtUpPartitions(exchange)
            return try edit(frame, FetchRequest.self, requestFrame.version) { request in
                adapt(&request, errors, isEmptyResponse: isEmptyResponse)
                seekToEnd(&request, caughtUp)
                if isDiverging {
                    // Fetch beyond the end offset of the test cluster's first epoch.
                    request.topics[0].partitions[0].lastFetchedEpoch = 0
                    request.topics[0].partitions[0].fetchOffset = Int64(RequestRewriter.initialRecordCount) + 1
                }
                // The partition is in epoch 2 by now, so epoch 1 is fenced.
                if errors.contains(RequestRewriter.fencedEpoch) {
                    request.topics[0].partitions[0].currentLeaderEpoch = 1
                }
            }
        case .produce where errors.contains(RequestRewriter.invalidTimestamp):
            return try edit(frame, ProduceRequest.self, requestFrame.version) {
                RequestRewriter.setFutureTimestamps(&$0)
            }
        case .alterReplicaLogDirs where !errors.contains(RequestRewriter.logDirNotFound):
            return try edit(frame, AlterReplicaLogDirsRequest.self, requestFrame.version) { request in
                for index in request.dirs.indices { request.dirs[index].path = directory }
            }
        case .listOffsets:
            return try edit(frame, ListOffsetsRequest.self, requestFrame.version) { request in
                for t in request.topics.indices {
                    for p in request.topics[t].partitions.indices {
                        request.topics[t].partitions[p].currentLeaderEpoch = -1
                    }
                }
            }
        case .offsetForLeaderEpoch where errors.isDisjoint(with: RequestRewriter.epochErrors):
            return try edit(frame, OffsetForLeaderEpochRequest.self, requestFrame.version) { request in
                for t in request.topics.indices {
                    for p in request.topics[t].partitions.indices {
                        request.topics[t].partitions[p].currentLeaderEpoch = -1
                    }
                }
            }
        case .createTopics where isSingleBroker:
            // A single broker supports only replication factor 1.
            return try edit(frame, CreateTopicsRequest.self, requestFrame.version) { request in
                for t in request.topics.indices where (2...4).contains(request.topics[t].replicationFactor) {
                    request.topics[t].replicationFactor = 1
                }
            }
        case .apiVersions where requestFrame.version >= 5:
            return try edit(frame, ApiVersionsRequest.self, requestFrame.version) { $0.nodeId = min($0.nodeId, 1) }
        default: return frame
        }
    }

    /// ILLEGAL_GENERATION and STALE_MEMBER_EPOCH.
    private static let generationErrors: Set<Int64> = [22, 113]

    /// Rewrites a member's request to use its group's generation in the test cluster.
    private func rewriteGeneration(_ frame: [UInt8], _ key: ApiKey, _ version: Int16) throws -> [UInt8] {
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

    /// Returns the partitions for which the recorded fetch was at the log end, each as "topic ID index" with the test
    /// cluster's topic ID.
    private func caughtUpPartitions(_ exchange: RecordedExchange) throws -> Set<String> {
        var found: Set<String> = []
        for topic in try exchange.response(FetchResponse.self).responses {
            let id = ids.first { $0.there == topic.topicId }?.here ?? topic.topicId
            for partition in topic.partitions where partition.errorCode == .none && partition.records.count == 0 {
                found.insert("\(topic.topic) \(id) \(partition.partitionIndex)")
            }
        }
        return found
    }

    private func seekToEnd(_ request: inout FetchRequest, _ caughtUp: Set<String>) {
        for t in request.topics.indices {
            for p in request.topics[t].partitions.indices {
                let partition = request.topics[t].partitions[p].partition
                guard caughtUp.contains("\(request.topics[t].topic) \(request.topics[t].topicId) \(partition)") else {
                    continue
                }
                request.topics[t].partitions[p].fetchOffset = Int64(RequestRewriter.initialRecordCount)
            }
        }
    }

    /// FENCED_LEADER_EPOCH and UNKNOWN_LEADER_EPOCH.
    private static let epochErrors: Set<Int64> = [74, 75]
    private static let fencedEpoch: Int64 = 74
    private static let outOfRange: Int64 = 1
    private static let invalidTimestamp: Int64 = 32
    private static let logDirNotFound: Int64 = 57

    /// Moves timestamps one day into the future, as they were at recording time.
    private static func setFutureTimestamps(_ request: inout ProduceRequest) {
        let time = now() + 86_400_000
        for t in request.topicData.indices {
            for p in request.topicData[t].partitionData.indices {
                guard let records = request.topicData[t].partitionData[p].records.slice else { continue }
                let moved = patched(patched(records, time, at: 27), time + 2, at: 35)
                request.topicData[t].partitionData[p].records = .bytes(moved)
            }
        }
    }

    /// Replaces offsets and epochs with valid ones, unless Kafka rejected them in the recording. `isEmptyResponse`
    /// means that the recorded response had no partitions.
    private func adapt(_ request: inout FetchRequest, _ errors: Set<Int64>, isEmptyResponse: Bool) {
        request.maxWaitMs = min(request.maxWaitMs, 50)
        request.sessionId = fetchSessions[request.sessionId] ?? request.sessionId
        for t in request.topics.indices {
            for p in request.topics[t].partitions.indices {
                if errors.isDisjoint(with: RequestRewriter.epochErrors) {
                    request.topics[t].partitions[p].currentLeaderEpoch = -1
                }
                request.topics[t].partitions[p].lastFetchedEpoch = -1
                guard !errors.contains(RequestRewriter.outOfRange) else { continue }
                let offset = request.topics[t].partitions[p].fetchOffset
                let end = Int64(RequestRewriter.initialRecordCount)
                request.topics[t].partitions[p].fetchOffset = isEmptyResponse ? end : min(offset, end)
            }
        }
    }

    mutating func mapFetchSession(_ recorded: Int32, as actual: Int32) { fetchSessions[recorded] = actual }

    /// Maps a recorded member ID to the actual one and stores its group's generation.
    mutating func mapMember(_ recorded: String, as actual: String, in group: String, _ generation: Int32) {
        generations[group] = generation
        if !recorded.isEmpty, recorded.utf8.count == actual.utf8.count {
            members.append((Array(recorded.utf8), Array(actual.utf8)))
        }
    }

    /// Maps a fetch session ID or member ID by comparing the recorded response with the actual one.
    mutating func learn(_ requestFrame: Golden.SessionFrame, recorded: ByteSlice, actual: ByteSlice) throws {
        if requestFrame.apiKey == ApiKey.joinGroup.rawValue { try learnMember(requestFrame, recorded, actual) }
        guard requestFrame.apiKey == ApiKey.fetch.rawValue else { return }
        let recordedResponse = try fetchResponse(recorded, requestFrame.version)
        let actualResponse = try fetchResponse(actual, requestFrame.version)
        if recordedResponse.sessionId != 0 { fetchSessions[recordedResponse.sessionId] = actualResponse.sessionId }
    }

    private mutating func learnMember(_ requestFrame: Golden.SessionFrame, _ recorded: ByteSlice, _ actual: ByteSlice)
        throws
    {
        func response(_ frame: ByteSlice) throws -> JoinGroupResponse {
            var reader = ByteReader(frame)
            _ = try ResponseHeader(from: &reader, version: ApiKey.joinGroup.responseHeaderVersion(requestFrame.version))
            return try JoinGroupResponse(checking: &reader, version: requestFrame.version)
        }
        let recordedResponse = try response(recorded)
        let actualResponse = try response(actual)
        if !recordedResponse.memberId.isEmpty,
            recordedResponse.memberId.utf8.count == actualResponse.memberId.utf8.count
        {
            members.append((Array(recordedResponse.memberId.utf8), Array(actualResponse.memberId.utf8)))
        }
        guard actualResponse.errorCode == .none else { return }
        var reader = ByteReader(ByteSlice([UInt8](requestFrame.frame)))
        _ = try RequestHeader(from: &reader)
        generations[try JoinGroupRequest(checking: &reader, version: requestFrame.version).groupId] =
            actualResponse.generationId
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
        let chunks = request.frame(version: version, correlationId: header.correlationId, clientId: header.clientId)
        let bytes = chunks.flatMap { chunk in if case .bytes(let slice) = chunk { slice.array } else { [UInt8]() } }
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
