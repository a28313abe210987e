// Fetch: tells a `ReadOperation` what to read, and makes the response of its results. `FetchSessions` says which partitions a request reads,
// and `Fetch+Followers` has what only fetches of followers need.

import Access
import Authorization
import Basics
import Bytes
import ClusterImage
import Environment
import Log
import Metadata
import Monitoring
import Operations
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

    static func handle(_ request: FetchRequest, _ call: Call) {
        let fetch: FetchHandler
        do throws(FetchSessionError) {
            fetch = try FetchHandler(request, call)
        } catch {
            return call.answer(FetchResponse { $0.errorCode = error.code })
        }
        var bytesMax = min(Int(max(0, request.maxBytes)), call.shard.limits.fetchBytesMax)
        var limit: PartitionReader.Limit = request.isolationLevel == 1 ? .lastStable : .highWatermark
        if let follower = fetch.follower {
            (call.kind, limit) = (.replication, .logEnd)
            if call.access?.allows(.clusterAction, .cluster) ?? true {
                fetch.recordFollowerProgress(follower, brokerEpoch: call.version >= 15 ? request.replicaState.replicaEpoch : -1)
            }
        } else {
            bytesMax = min(bytesMax, call.fetchBytesMax)
        }
        ReadOperation.start(
            call.shard.context, for: call, fetch, limit: limit, bytesMin: Int(request.minBytes), bytesMax: bytesMax,
            waitMs: request.maxWaitMs)
    }

    private init(_ request: FetchRequest, _ call: Call) throws(FetchSessionError) {
        self.call = call
        usesTopicIds = call.version >= 13
        let replica = call.version >= 15 ? request.replicaState.replicaId : request.replicaId
        follower = replica < 0 ? nil : NodeId(replica)
        rack = follower == nil ? request.rackId : ""
        requested = try call.shard.sessions.partitions(
            of: request, version: call.version, isFollower: follower != nil, now: call.loop.now,
            call.shard.node.environment.random)
    }

    var shard: Shard { call.shard }
    /// The partitions to read, in order.
    var partitions: [(key: PartitionKey, state: FetchSessionPartition)] { requested.partitions }

    func topic(of state: FetchSessionPartition) -> TopicView? {
        shard.context.topic(state.topicName, state.topicId, usesIds: usesTopicIds)
    }

    func sources() -> [PartitionReader.Source] {
        let access = call.access
        // Consumers that know of racks may read from a follower (KIP-392).
        let mayUseFollower = follower == nil && call.version >= 11
        return partitions.map { key, state in
            let topic = topic(of: state)
            if let access, let name = usesTopicIds ? topic?.name : state.topicName,
                !access.allowsFetch(from: name, isFollower: follower != nil)
            {
                return .known(PartitionRead(.notAllowed))
            }
            if let error = followerErrors[key] { return .known(PartitionRead(error)) }
            let source = PartitionReader.Source(
                state.partition, of: topic, state.position, mayUseFollower: mayUseFollower, rack: rack, shard.context)
            guard let follower, let topic, case .replica(let replica, _) = source, isThrottled(follower, replica, topic) else {
                return source
            }
            return .known(throttledResult(replica, state.position))
        }
    }

    // MARK: Response

    func finish(_ results: [PartitionRead]) {
        var response = FetchResponse()
        if follower != nil {
            countThrottled(results)
        } else {
            var bytes = 0
            for index in results.indices { bytes += results[index].count }
            let (delay, isRefused) = call.recordFetch(bytes)
            response.throttleTimeMs = Int32(clamping: delay.wholeMilliseconds)
            if isRefused { return respondWithoutRecords(response) }
        }
        response.sessionId = requested.session?.id ?? 0
        var served: Set<PartitionKey> = []
        for (index, (key, state)) in zip(results.indices, partitions) {
            if requested.session != nil, results[index].count > 0 { served.insert(key) }
            count(results[index].count, hasFailed: results[index].error != nil, results[index].replica)
            if requested.session == nil || recordResult(results[index], key) {
                add(data(results[index], of: state.partition), of: state, to: &response)
            }
        }
        requested.session?.rotate(served)
        addLeaderEndpoints(&response)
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

    /// Records in the session what the client learns of a partition. Returns whether the response must name the partition.
    private func recordResult(_ result: PartitionRead, _ key: PartitionKey) -> Bool {
        guard let session = requested.session, var state = session.partitions[key] else { return true }
        let isNews =
            requested.isFull || result.isUrgent || result.hasNewHighWatermark || result.count > 0 || state.hadError
            || state.sentHighWatermark != result.highWatermark.rawValue || state.sentStartOffset != result.logStart.rawValue
        state.sentHighWatermark = result.highWatermark.rawValue
        state.sentStartOffset = result.logStart.rawValue
        state.hadError = result.error != nil
        session.partitions[key] = state
        return isNews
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
        _ data: FetchResponse.PartitionData, of state: FetchSessionPartition, to response: inout FetchResponse
    ) {
        let isSame = response.responses.last.map {
            usesTopicIds ? $0.topicId == state.topicId : $0.topic == state.topicName
        }
        if isSame ?? false {
            response.responses[response.responses.count - 1].partitions.append(data)
            return
        }
        response.responses.append(
            FetchResponse.FetchableTopicResponse {
                $0.topic = state.topicName
                $0.topicId = state.topicId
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
