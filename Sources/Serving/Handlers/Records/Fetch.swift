// Fetch: tells a `ReadOperation` what to read, and makes the response of its results. `FetchSessions` says which partitions a request reads,
// and `Fetch+Followers` has what only fetches of followers need.

import Authorization
import Basics
import Bytes
import ClusterImage
import Environment
import Log
import Metadata
import Monitoring
import Operations
import Quotas
import Replicas
import Replication
import WireProtocol

/// One Fetch request in flight. Owner: the loop of its connection.
final class FetchHandler: ReadClient {
    let call: Call
    /// Whether the client names topics by id.
    private let usesTopicIds: Bool
    /// The broker that fetches as a follower; nil for a consumer.
    private let follower: NodeId?
    /// Errors of partitions whose leader rejected the follower's progress.
    var followerErrors: [PartitionKey: PartitionError] = [:]
    private let requested: RequestedPartitions
    /// The rack of a consumer; empty if it names none.
    private let rack: String

    /// Handles a request for one partition, which is never decoded into lists. A consumer without a session that finds records gets them
    /// without a handler and without an operation. Returns false, and does nothing, for any other request, and for an unknown topic.
    static func handleSingle(_ reader: ByteReader, _ call: Call) -> Bool {
        guard !call.context.origin.isForControllers, let request = SingleFetchRequest(reader, version: call.version) else {
            return false
        }
        let terms = request.terms
        guard let position = request.position else {
            FetchHandler(terms, [], call)?.start(terms)
            return true
        }
        guard let topic = call.shard.context.topic(request.topicName(in: reader), request.topicId) else { return false }
        if respondAtOnce(terms, position, topic, call) { return true }
        let named = RequestedPartition(topicId: request.topicId, topicName: request.hasTopicName ? topic.name : "", position)
        FetchHandler(terms, [named], call)?.start(terms)
        return true
    }

    /// Returns false if the request must wait, or has more to it: a session, a follower, a quota, a right that is not known yet.
    private static func respondAtOnce(_ terms: FetchTerms, _ position: FetchPosition, _ topic: TopicView, _ call: Call) -> Bool {
        let shard = call.shard
        guard terms.sessionEpoch == FetchSessionEpoch.final, terms.sessionId == 0, terms.replicaId < 0, terms.minBytes <= 1,
            !shard.limited.fetch, !shard.limited.request, call.access?.wasAllowedToFetch(from: topic.name) ?? true
        else { return false }
        let source = PartitionReader.Source(
            position.partition, of: topic, ReadPosition(position), mayUseFollower: call.version >= 11, rack: "", shard.context)
        guard let read = ImmediateRead.from(source, limit: terms.limit, bytesMax: terms.bytesMax(in: shard), shard.context) else {
            return false
        }
        var response = SingleFetchResponse()
        (response.topicName, response.topicId, response.partition) = (topic.name, topic.id, position.partition)
        (response.highWatermark, response.lastStableOffset) = (read.highWatermark.rawValue, read.lastStable.rawValue)
        (response.logStartOffset, response.listsAborted) = (read.logStart.rawValue, terms.limit == .lastStable)
        response.records = read.region
        call.answer(response)
        return true
    }

    static func handle(_ request: FetchRequest, _ call: Call) {
        let terms = FetchTerms(request, version: call.version)
        FetchHandler(terms, request.namedPartitions, forgotten: request.forgottenPartitions, rack: request.rackId, call)?.start(
            terms)
    }

    /// Returns nil, and responds, if the request does not fit its session.
    init?(_ terms: FetchTerms, _ named: [RequestedPartition], forgotten: [PartitionKey] = [], rack: String = "", _ call: Call) {
        do throws(FetchSessionError) {
            requested = try call.shard.sessions.partitions(
                terms, named: named, forgotten: forgotten, version: call.version, now: call.loop.now,
                call.shard.node.environment.random)
        } catch {
            call.answer(FetchResponse { $0.errorCode = error.code })
            return nil
        }
        self.call = call
        usesTopicIds = call.version >= 13
        follower = terms.replicaId < 0 ? nil : NodeId(terms.replicaId)
        self.rack = terms.replicaId < 0 ? rack : ""
    }

    func start(_ terms: FetchTerms) {
        var bytesMax = terms.bytesMax(in: shard)
        if let follower {
            call.kind = .replication
            if call.access?.isNode() ?? true {
                recordFollowerProgress(follower, brokerEpoch: terms.replicaEpoch)
            }
        } else {
            bytesMax = min(bytesMax, call.fetchBytesMax)
        }
        ReadOperation.start(
            shard.context, for: call, self, limit: terms.limit, bytesMin: Int(terms.minBytes), bytesMax: bytesMax,
            waitMs: terms.maxWaitMs)
    }

    var shard: Shard { call.shard }
    /// The partitions to read, in order.
    var partitions: [RequestedPartition] { requested.partitions }

    func topic(_ key: PartitionKey) -> TopicView? { shard.context.topic(key.topicName, key.topicId, usesIds: usesTopicIds) }

    func sources() -> [PartitionReader.Source] {
        let (access, partitions) = (call.access, partitions)
        // Consumers that know of racks may read from a follower (KIP-392).
        let mayUseFollower = follower == nil && call.version >= 11
        return partitions.indices.map { index in
            let (key, position) = (partitions[index].key, partitions[index].position)
            let topic = topic(key)
            if let access, let name = usesTopicIds ? topic?.name : key.topicName,
                !access.mayFetch(from: name, isFollower: follower != nil)
            {
                return .known(PartitionRead(.notAllowed))
            }
            if !followerErrors.isEmpty, let error = followerErrors[key] { return .known(PartitionRead(error)) }
            let source = PartitionReader.Source(
                key.partition, of: topic, position, mayUseFollower: mayUseFollower, rack: rack, shard.context)
            guard let follower, let topic, case .replica(let replica, _) = source, isThrottled(follower, replica, topic) else {
                return source
            }
            return .known(throttledResult(replica, position))
        }
    }

    // MARK: Response

    func finish(_ results: [PartitionRead]) {
        var throttleTimeMs: Int32 = 0
        if follower != nil {
            countThrottled(results)
        } else {
            var bytes = 0
            for index in results.indices { bytes += results[index].count }
            let (delay, isRefused) = call.recordFetch(bytes)
            throttleTimeMs = Int32(clamping: delay.wholeMilliseconds)
            if isRefused { return respondWithoutRecords(FetchResponse { $0.throttleTimeMs = throttleTimeMs }) }
        }
        for index in results.indices { count(results[index].count, hasFailed: results[index].error != nil, results[index].replica) }
        guard results.count == 1, throttleTimeMs == 0, !call.isTimed, results[0].isPlain, isNews(results[0], partitions[0].sent)
        else {
            return respond(results, throttleTimeMs)
        }
        partitions[0].sent?.record(results[0])
        requested.session?.rotate()
        call.answer(SingleFetchResponse(results[0], of: partitions[0].key, sessionId: requested.session?.id ?? 0))
    }

    private func respond(_ results: [PartitionRead], _ throttleTimeMs: Int32) {
        var response = FetchResponse()
        (response.throttleTimeMs, response.sessionId) = (throttleTimeMs, requested.session?.id ?? 0)
        let partitions = partitions
        for index in results.indices {
            let (key, sent) = (partitions[index].key, partitions[index].sent)
            if isNews(results[index], sent) { add(data(results[index], of: key.partition), of: key, to: &response) }
            sent?.record(results[index])
        }
        requested.session?.rotate()
        if results.indices.contains(where: { results[$0].leader != nil }) { addLeaderEndpoints(&response) }
        call.answer(response)
    }

    /// Responds to a client that has exceeded its quota. If the request has opened a session, the session is closed again: the
    /// response names none, so that the next request opens another one.
    private func respondWithoutRecords(_ throttled: FetchResponse) {
        var response = throttled
        if let session = requested.session {
            if requested.isFull { shard.sessions.close(session.id) } else { response.sessionId = session.id }
        }
        call.answer(response)
    }

    private func count(_ bytes: Int, hasFailed: Bool, _ replica: Partition?) {
        if follower == nil {
            replica?.traffic.fetched(bytes, hasFailed: hasFailed)
        } else {
            shard.counters.replicatedBytes += bytes
        }
    }

    /// Whether the response must name the partition.
    private func isNews(_ result: PartitionRead, _ sent: SentPartition?) -> Bool {
        guard let sent else { return true }
        return requested.isFull || result.isUrgent || result.hasNewHighWatermark || result.count > 0 || sent.hadError
            || sent.highWatermark != result.highWatermark.rawValue || sent.startOffset != result.logStart.rawValue
    }

    private func data(_ result: PartitionRead, of partition: Int32) -> FetchResponse.PartitionData {
        var data = FetchResponse.PartitionData()
        (data.partitionIndex, data.highWatermark) = (partition, result.highWatermark.rawValue)
        (data.lastStableOffset, data.logStartOffset) = (result.lastStable.rawValue, result.logStart.rawValue)
        data.records = result.region.map { .pieces([.file($0)]) } ?? .bytes(.empty)
        data.abortedTransactions = result.aborted?.map { aborted in
            FetchResponse.AbortedTransaction {
                ($0.producerId, $0.firstOffset) = (aborted.producerId, aborted.firstOffset.rawValue)
            }
        }
        if let (epoch, end) = result.divergence {
            (data.divergingEpoch.epoch, data.divergingEpoch.endOffset) = (epoch.rawValue, end.rawValue)
        }
        if let (id, epoch) = result.leader {
            (data.currentLeader.leaderId, data.currentLeader.leaderEpoch) = (id.rawValue, epoch.rawValue)
        }
        if let nearer = result.nearerReplica { data.preferredReadReplica = nearer.rawValue }
        guard let error = result.error else { return data }
        // Clients of old versions treat errors that they do not know as final, but ask for metadata after this one.
        data.errorCode = error == .storage && call.version <= 5 ? .notLeaderOrFollower : error.code(usesTopicIds: usesTopicIds)
        // As in Kafka's responses, the list is empty for unknown topics and partitions, and null for other errors.
        if error == .unknownTopic || error == .unknownPartition { data.abortedTransactions = [] }
        return data
    }

    private func add(
        _ data: FetchResponse.PartitionData, of key: PartitionKey, to response: inout FetchResponse
    ) {
        let isSame = response.responses.last.map {
            usesTopicIds ? $0.topicId == key.topicId : $0.topic == key.topicName
        }
        if isSame ?? false {
            response.responses[response.responses.count - 1].partitions.append(data)
            return
        }
        response.responses.append(
            FetchResponse.FetchableTopicResponse {
                $0.topic = key.topicName
                $0.topicId = key.topicId
                $0.partitions = [data]
            })
    }

    /// Adds the endpoints of the leaders that the response names (KIP-951).
    private func addLeaderEndpoints(_ response: inout FetchResponse) {
        var ids: [Int32] = []
        for topic in response.responses {
            for partition in topic.partitions where partition.currentLeader.leaderId >= 0 {
                ids.append(partition.currentLeader.leaderId)
            }
        }
        if !ids.isEmpty { response.nodeEndpoints = call.endpoints(of: ids) }
    }
}

extension FetchTerms {
    var limit: PartitionReader.Limit { replicaId >= 0 ? .logEnd : isolationLevel == 1 ? .lastStable : .highWatermark }

    func bytesMax(in shard: Shard) -> Int { min(Int(max(0, maxBytes)), shard.limits.fetchBytesMax) }
}

extension SentPartition {
    fileprivate func record(_ result: PartitionRead) {
        (highWatermark, startOffset) = (result.highWatermark.rawValue, result.logStart.rawValue)
        (hadError, hadRecords) = (result.error != nil, result.count > 0)
    }
}

extension SingleFetchResponse {
    fileprivate init(_ result: PartitionRead, of key: PartitionKey, sessionId: Int32) {
        self.init()
        (self.sessionId, topicName, topicId, partition) = (sessionId, key.topicName, key.topicId, key.partition)
        (highWatermark, lastStableOffset) = (result.highWatermark.rawValue, result.lastStable.rawValue)
        (logStartOffset, listsAborted, records) = (result.logStart.rawValue, result.aborted != nil, result.region)
    }
}
