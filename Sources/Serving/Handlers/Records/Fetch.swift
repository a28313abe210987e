// Fetch: reads record batches below the high watermark. A request that finds fewer bytes than the client asked for is parked
// until a partition has more, or until its time is up.
//
// `FetchSessions` says which partitions a request reads, `FetchReader` reads them, and `Fetch+Followers` has what only fetches
// of followers need.

import Access
import Authorization
import Basics
import ClusterImage
import Environment
import Log
import Metadata
import Monitoring
import Replicas
import Replication
import WireProtocol

/// One Fetch request in flight. Owner: the loop of its connection.
final class FetchOperation {
    private enum State {
        /// Parked, or in a read on the loop.
        case waiting
        /// The pool reads. `isLast`: the read completes the request, however little it finds.
        case readingOnPool(isLast: Bool)
        case complete
    }

    let request: FetchRequest
    let call: Call
    /// Whether the client names topics by id.
    let usesTopicIds: Bool
    /// The broker that fetches as a follower; nil for a consumer.
    let follower: NodeId?
    /// Errors of partitions whose leader rejected the follower's progress.
    var followerErrors: [PartitionKey: ErrorCode] = [:]
    private let requested: RequestedPartitions
    /// Bytes that the response may have.
    private let bytesMax: Int
    /// End of the time that the client lets the request wait.
    private let deadline: Instant
    private var timer: TimerToken?
    private var highWatermarkTimer: TimerToken?
    /// A higher high watermark completes the fetch of a follower from now on, also without records.
    private var sendsHighWatermark = false
    private var watches: [(partition: Partition, token: Partition.WatchToken)] = []
    private var state = State.waiting

    static func start(_ request: FetchRequest, _ call: Call) {
        do throws(FetchSessionError) {
            let operation = try FetchOperation(request, call)
            if let follower = operation.follower, call.access?.allows(.clusterAction, .cluster) ?? true {
                operation.recordFollowerProgress(follower)
            }
            operation.read(isLast: request.maxWaitMs <= 0)
        } catch {
            call.answer(FetchResponse { $0.errorCode = error.code })
        }
    }

    private init(_ request: FetchRequest, _ call: Call) throws(FetchSessionError) {
        self.call = call
        usesTopicIds = call.version >= 13
        let replica = call.version >= 15 ? request.replicaState.replicaId : request.replicaId
        follower = replica < 0 ? nil : NodeId(replica)
        deadline = call.loop.now + .milliseconds(Int64(max(0, request.maxWaitMs)))
        requested = try call.shard.sessions.partitions(
            of: request, version: call.version, isFollower: follower != nil, now: call.loop.now,
            call.shard.node.environment.random)
        if follower != nil { call.kind = .replication }
        bytesMax = min(
            Int(max(0, request.maxBytes)), call.shard.limits.fetchBytesMax, follower == nil ? call.fetchBytesMax : .max)
        // The last use of the request, which is not copied then.
        self.request = request
    }

    var shard: Shard { call.shard }
    /// Whether the client may read the partition, or replicate it.
    private func isAllowed(_ state: FetchSessionPartition, _ access: ClientAccess?) -> Bool {
        guard let access, let name = usesTopicIds ? topic(of: state)?.name : state.topicName else { return true }
        return access.allowsFetch(from: name, isFollower: follower != nil)
    }

    /// The partitions to read, in order.
    var partitions: [(key: PartitionKey, state: FetchSessionPartition)] { requested.partitions }

    func topic(of state: FetchSessionPartition) -> TopicView? {
        shard.topic(state.topicName, state.topicId, usesIds: usesTopicIds)
    }

    // MARK: Reading

    /// Reads all partitions: on the loop if all data is in memory, else on the pool, where a read may wait for the disk. `isLast`:
    /// the read completes the request, however little it finds.
    private func read(isLast: Bool, afterAppend: Bool = false) {
        guard call.canBeAnswered else { return stop() }
        switch state {
        case .waiting: break
        case .readingOnPool(let wasLast):
            state = .readingOnPool(isLast: wasLast || isLast)
            return
        case .complete: return
        }
        let access = call.access
        let reader = FetchReader(
            partitions: partitions.map { key, state in
                guard isAllowed(state, access) else { return .result(PartitionFetchResult(state, .topicAuthorizationFailed)) }
                return followerErrors[key].map { .result(PartitionFetchResult(state, $0)) } ?? find(state)
            }, limit: follower != nil ? .logEnd : request.isolationLevel == 1 ? .lastStable : .highWatermark,
            bytesMax: bytesMax, logger: shard.logger)
        if let results = reader.read(afterAppend ? .memoryOnlyAfterAppend : .memoryOnly) {
            for index in results.indices {
                if let ahead = results[index].ahead { shard.node.environment.pool.run { ahead.begin() } }
            }
            return respondOrPark(results, isLast: isLast)
        }
        state = .readingOnPool(isLast: isLast)
        call.runOnPool({ reader.read(.mayBlock) ?? [] }) { results in
            guard case .readingOnPool(let isLast) = self.state else { return }
            guard self.call.canBeAnswered else { return self.stop() }
            self.state = .waiting
            self.respondOrPark(results, isLast: isLast)
        }
    }

    private func respondOrPark(_ results: [PartitionFetchResult], isLast: Bool) {
        var available = 0
        var isUrgent = isLast || partitions.isEmpty
        // By index, as in `respond`: a copy of a result costs more than all that is done with it.
        for index in results.indices {
            available += results[index].availableCount
            isUrgent = isUrgent || results[index].isUrgent || sendsHighWatermark && results[index].hasNewHighWatermark
        }
        let wanted = min(Int(request.minBytes), bytesMax, FetchReader.coldBytesMax)
        if isUrgent || available >= wanted { respond(results) } else { park(results) }
    }

    // MARK: Parking

    /// Time after which a follower learns of a higher high watermark without records. With many records it comes with the next ones, and
    /// costs no response of its own.
    private static let highWatermarkDelay = Duration.milliseconds(2)

    /// Waits until a partition has more than `results` say, or until the deadline.
    private func park(_ results: [PartitionFetchResult]) {
        stopWatching()
        let awaitsRecords = !sendsHighWatermark && results.contains(where: \.awaitsHighWatermark)
        let operation = Confined(self, to: call.loop)
        let loop = call.loop
        let wake: @Sendable () -> Void = {
            loop.post {
                operation.value.call.startWork()
                operation.value.read(isLast: false, afterAppend: true)
                operation.value.call.stopWork()
            }
        }
        for result in results {
            guard let replica = result.replica else { continue }
            let token =
                result.follows.map { follows in
                    replica.watchForReplica(
                        at: follows.logEnd, knowing: awaitsRecords ? nil : follows.highWatermark, notify: wake)
                } ?? replica.watch(above: Offset(result.data.highWatermark), notify: wake)
            guard let token else {
                // The partition has grown since it was read.
                stopWatching()
                wake()
                break
            }
            watches.append((replica, token))
        }
        call.park { reason in
            if reason == .disconnected { self.stop() } else { self.read(isLast: true) }
        }
        if awaitsRecords, highWatermarkTimer == nil {
            highWatermarkTimer = loop.schedule(at: loop.now + FetchOperation.highWatermarkDelay) {
                self.highWatermarkTimer = nil
                self.sendsHighWatermark = true
                self.read(isLast: false)
            }
        }
        guard timer == nil else { return }
        timer = loop.schedule(at: deadline) {
            self.timer = nil
            self.read(isLast: true)
        }
    }

    private func stopWatching() {
        for watch in watches { watch.partition.unwatch(watch.token) }
        watches = []
    }

    private func stop() {
        state = .complete
        stopWatching()
        for timer in [timer, highWatermarkTimer] { if let timer { call.loop.cancel(timer) } }
        (timer, highWatermarkTimer) = (nil, nil)
    }

    // MARK: Response

    private func respond(_ results: [PartitionFetchResult]) {
        stop()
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
            count(results[index].count, hasFailed: results[index].data.errorCode.isError, results[index].replica)
            if requested.session == nil || recordResult(results[index], key) {
                add(results[index].data, of: state, to: &response)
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
    private func recordResult(_ result: PartitionFetchResult, _ key: PartitionKey) -> Bool {
        guard let session = requested.session, var state = session.partitions[key] else { return true }
        let data = result.data
        let isNews =
            requested.isFull || result.isUrgent || result.hasNewHighWatermark || result.count > 0 || state.hadError
            || state.sentHighWatermark != data.highWatermark || state.sentStartOffset != data.logStartOffset
        state.sentHighWatermark = data.highWatermark
        state.sentStartOffset = data.logStartOffset
        state.hadError = data.errorCode.isError
        session.partitions[key] = state
        return isNews
    }

    private func add(
        _ data: FetchResponse.PartitionData, of state: FetchSessionPartition, to response: inout FetchResponse
    ) {
        guard call.version > 5 || data.errorCode != .kafkaStorageError else {
            // Clients of these versions treat errors that they do not know as final, but ask for metadata after this one.
            var known = data
            known.errorCode = .notLeaderOrFollower
            return add(known, of: state, to: &response)
        }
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
        var ids: Set<Int32> = []
        for topic in response.responses {
            for partition in topic.partitions where partition.currentLeader.leaderId >= 0 {
                ids.insert(partition.currentLeader.leaderId)
            }
        }
        response.nodeEndpoints = ids.sorted().compactMap { call.endpoint(ofLeader: NodeId($0)) }
    }
}
