// Fetches from one leader for the replicas on this node that follow it: fetches, appends, syncs as the topic asks, and
// fetches again. A fetch tells the leader that the replica has all records below its offset, so it leaves only when
// that is true.
//
// After an error, and during a truncation, a partition waits while the others continue. A fetch session (KIP-227) names
// the partitions once, and later only changes. `ReplicaFetcher+Responses` handles the responses. Owner: its loop.

import Balance
import Basics
import ClusterImage
import Configuration
import Controller
import Environment
import KafkaConnection
import KafkaProtocol
import Log
import MetadataService
import Partitions

final class ReplicaFetcher {
    struct FollowedPartition {
        let replica: Partition
        let epoch: LeaderEpoch
        /// The partition is not fetched before this time.
        var retryAt: Instant?
        /// The quota for followers counts its bytes, and delays it while it is not in sync.
        var isThrottled = false
        /// High watermark in the leader's last response. A replica with all records below it is in sync.
        var leaderHighWatermark: Offset?
        /// The log is being truncated or restarted.
        var isLogChanging = false
        /// Log start offset in the checkpoint, which is the one that the leader learns.
        var recordedStart: Offset
    }

    let leader: NodeId
    let loop: any EventLoop
    let service: ReplicaService
    let settings: FetcherSettings
    var followed: [TopicIdPartition: FollowedPartition] = [:]
    /// Nil unless this fetcher is for the copies of the balance.
    var copies: [TopicIdPartition: CopyProgress]?
    private(set) var channel: Channel?
    private var backoff = Backoff()
    private var timer: TimerToken?
    private var isRoundInProgress = false
    private var isClosed = false
    /// Whether a fetch is in flight; that is only so while `isRoundInProgress`.
    private var isAwaitingResponse = false
    /// The leader has been asked to end the fetch in flight.
    private var isInterrupting = false
    /// The session with the leader, and the position of each partition that the leader knows.
    /// `(sessionId == 0) == (sessionEpoch == FetchSessionEpoch.initial)`.
    private var sessionId: Int32 = 0
    private var sessionEpoch: Int32 = 0
    private var sentPositions: [TopicIdPartition: FollowerPosition] = [:]
    /// Appends of the last response that are not done yet. `appending >= 0`, and it is 0 when a fetch leaves.
    private var appending = 0
    /// A log start offset has changed, and the checkpoint does not have it yet.
    var hasUnrecordedStarts = false

    init(from leader: NodeId, loop: any EventLoop, service: ReplicaService, isForBalance: Bool) {
        copies = isForBalance ? [:] : nil
        self.leader = leader
        self.loop = loop
        self.service = service
        settings = FetcherSettings(service.node.configuration)
    }

    // MARK: Partitions

    func follow(_ id: TopicIdPartition, replica: Partition, epoch: LeaderEpoch, isThrottled: Bool) {
        defer { followed[id]?.isThrottled = isThrottled }
        guard followed[id]?.epoch != epoch || followed[id]?.replica !== replica else { return }
        followed[id] = FollowedPartition(
            replica: replica, epoch: epoch, isThrottled: isThrottled, recordedStart: replica.log.startOffset)
        interruptParkedFetch()
        startRound()
    }

    func remove(_ id: TopicIdPartition) {
        followed[id] = nil
        copies?[id] = nil
    }

    func close() {
        isClosed = true
        followed = [:]
        if let timer { loop.cancel(timer) }
        timer = nil
        channel?.close()
    }

    /// Returns the followed partition if it still has the epoch `epoch`.
    func current(_ id: TopicIdPartition, epoch: LeaderEpoch) -> FollowedPartition? {
        guard let entry = followed[id], entry.epoch == epoch else { return nil }
        return entry
    }

    /// Delays the next fetch of a partition by `replica.fetch.backoff.ms`, or by less if the cause of the delay ends
    /// soon.
    func backOff(_ id: TopicIdPartition, epoch: LeaderEpoch, endsSoon: Bool = false) {
        guard current(id, epoch: epoch) != nil else { return }
        followed[id]?.retryAt =
            loop.now + (endsSoon ? min(ReplicaFetcher.newLeaderDelay, settings.backoff) : settings.backoff)
    }

    /// Ends the fetch in flight. The leader may have parked it, and a partition that is new here would wait for the
    /// next one, and its producers with it. A Martlet leader responds as soon as another request arrives behind the
    /// fetch; the session stays open.
    private func interruptParkedFetch() {
        guard isAwaitingResponse, service.image.brokers[leader]?.supports(.queueRecovery) ?? false,
            !exchange(&isInterrupting, with: true)
        else { return }
        channel?.send(MetadataRequest { $0.topics = [] }, timeout: settings.timeout) { _ in }
    }

    // MARK: Rounds

    /// Begins the next round of fetches, if none is in progress.
    func startRound() {
        guard !isRoundInProgress, !isClosed else { return }
        if let timer { loop.cancel(timer) }
        timer = nil
        var positions: [(id: TopicIdPartition, position: FollowerPosition)] = []
        var nextRetry = Instant.distantFuture
        for (id, entry) in followed.sorted(by: { $0.key < $1.key }) where !entry.isLogChanging {
            if let retryAt = entry.retryAt, retryAt > loop.now {
                nextRetry = min(nextRetry, retryAt)
            } else if var position = entry.replica.position(in: entry.epoch) {
                position.startOffset = min(position.startOffset, entry.recordedStart)
                if isThrottled(entry, position: position) {
                    nextRetry = min(nextRetry, loop.now + settings.backoff)
                } else if copies != nil, let next = nextChunk(entry, position: position) {
                    nextRetry = min(nextRetry, next)
                } else {
                    positions.append((id, position))
                }
            } else {
                // The replica does not follow yet, or syncs its log. Both end soon.
                nextRetry = min(nextRetry, loop.now + ReplicaFetcher.roleCheckDelay)
            }
        }
        guard !positions.isEmpty else { return wait(until: nextRetry) }
        isRoundInProgress = true
        guard let channel = connected() else { return retryRound() }
        fetch(positions, on: channel, until: nextRetry)
    }

    private static let roleCheckDelay: Duration = .milliseconds(10)
    /// Time for a new leader to hear of its role.
    private static let newLeaderDelay: Duration = .milliseconds(50)

    /// Whether a throttled replica that is not in sync waits for the quota (KIP-73).
    private func isThrottled(_ entry: FollowedPartition, position: FollowerPosition) -> Bool {
        guard entry.isThrottled, entry.leaderHighWatermark.map({ position.offset < $0 }) ?? true else { return false }
        return service.quotas.follower.isExceeded(service, at: loop.now)
    }

    /// The time until which a copy of the balance waits; nil if it does not. One that has caught up never waits, since
    /// producers may soon wait for it.
    private func nextChunk(_ entry: FollowedPartition, position: FollowerPosition) -> Instant? {
        let next = service.quotas.balance.nextChunk
        guard next > loop.now, entry.leaderHighWatermark.map({ position.offset < $0 }) ?? true else { return nil }
        return next
    }

    /// The bytes a second for the copies of the balance.
    var copyRate: Int { service.image.balanceSettings(service.node.configuration).bytesPerSecond }

    private func wait(until instant: Instant) {
        guard instant < .distantFuture else { return }
        timer = loop.schedule(at: instant) { [weak self] in
            self?.timer = nil
            self?.startRound()
        }
    }

    /// Returns a channel to the leader; nil if its endpoint is not known.
    private func connected() -> Channel? {
        if let channel, channel.state != .closed { return channel }
        guard let endpoint = service.interBrokerEndpoint(of: leader) else { return nil }
        var connection = ChannelSettings()
        connection.clientId = "broker-\(service.node.nodeId)-fetcher-\(loop.index)"
        connection.maxResponseBytes = max(connection.maxResponseBytes, settings.maxResponseBytes)
        let channel = Channel(
            SocketAddress(host: endpoint.host, port: endpoint.port), on: loop,
            network: service.node.network(of: service.node.configuration.interBrokerListener), settings: connection)
        self.channel = channel
        endSession()
        channel.open()
        return channel
    }

    private func endSession() {
        sessionId = 0
        sessionEpoch = FetchSessionEpoch.initial
        sentPositions = [:]
    }

    /// Begins the next round after a delay, since this one has failed.
    private func retryRound() {
        endSession()
        var random = RandomSourceGenerator(service.node.environment.random)
        timer = loop.schedule(at: loop.now + backoff.next(&random)) { [weak self] in
            self?.timer = nil
            self?.finishRound()
        }
    }

    private func finishRound() {
        assert(isRoundInProgress, "a round of fetches ends once")
        isRoundInProgress = false
        startRound()
    }

    // MARK: Request

    /// Fetches the partitions `wanted`. Others are due at `end`, so the leader must not wait for records until later.
    private func fetch(
        _ wanted: [(id: TopicIdPartition, position: FollowerPosition)], on channel: Channel, until end: Instant
    ) {
        assert(
            !isAwaitingResponse && appending == 0, "a fetch leaves only when the records of the last one are appended")
        assert(
            (sessionId == 0) == (sessionEpoch == FetchSessionEpoch.initial), "only a fetch without a session opens one")
        let positions = Dictionary(uniqueKeysWithValues: wanted.map { ($0.id, $0.position) })
        var request = request(wanted, positions: positions)
        if copies != nil { request.maxBytes = min(request.maxBytes, CopyThrottle.chunkBytes(rate: copyRate)) }
        if end < .distantFuture {
            request.maxWaitMs = min(request.maxWaitMs, Int32(clamping: (end - loop.now).wholeMilliseconds + 1))
        }
        sentPositions = positions
        isAwaitingResponse = true
        isInterrupting = false
        channel.send(request, timeout: settings.timeout, idleTimeout: settings.idleTimeout) { [weak self] result in
            guard let self, !self.isClosed else { return }
            self.isAwaitingResponse = false
            switch result {
            case .failure: self.retryRound()
            case .success(let response): self.handleResponse(response, positions: positions)
            }
        }
    }

    private func request(
        _ wanted: [(id: TopicIdPartition, position: FollowerPosition)], positions: [TopicIdPartition: FollowerPosition]
    ) -> FetchRequest {
        FetchRequest {
            $0.clusterId = service.node.identity.clusterId
            $0.replicaId = service.node.nodeId.rawValue
            $0.replicaState.replicaId = service.node.nodeId.rawValue
            $0.replicaState.replicaEpoch = service.node.brokerEpoch
            $0.maxWaitMs = settings.waitMaxMilliseconds
            $0.minBytes = settings.minBytes
            $0.maxBytes = Int32(clamping: settings.maxResponseBytes)
            $0.sessionId = sessionId
            $0.sessionEpoch = sessionEpoch
            for (id, position) in wanted where sentPositions[id] != position { add(id, position: position, to: &$0) }
            for id in sentPositions.keys.sorted() where positions[id] == nil {
                $0.forgottenTopicsData.append(
                    FetchRequest.ForgottenTopic {
                        $0.topicId = id.topicId
                        $0.partitions = [id.partition]
                    })
            }
        }
    }

    private func add(_ id: TopicIdPartition, position: FollowerPosition, to request: inout FetchRequest) {
        let data = FetchRequest.FetchPartition {
            $0.partition = id.partition
            $0.currentLeaderEpoch = position.leaderEpoch.rawValue
            $0.fetchOffset = position.offset.rawValue
            $0.lastFetchedEpoch = position.lastEpoch.rawValue
            $0.logStartOffset = position.startOffset.rawValue
            $0.partitionMaxBytes = settings.maxPartitionBytes
            $0.highWatermark = position.highWatermark.rawValue
            $0.replicaDirectoryId = service.local.directoryId(of: followed[id]?.replica)
        }
        if request.topics.last?.topicId == id.topicId {
            request.topics[request.topics.count - 1].partitions.append(data)
        } else {
            request.topics.append(
                FetchRequest.FetchTopic {
                    $0.topicId = id.topicId
                    $0.partitions = [data]
                })
        }
    }

    // MARK: Response

    private func handleResponse(_ response: FetchResponse, positions: [TopicIdPartition: FollowerPosition]) {
        guard !response.errorCode.isError else {
            // The leader does not know the session, or rejects the whole request. A new session names all partitions
            // again.
            let isSession =
                response.errorCode == .fetchSessionIdNotFound || response.errorCode == .invalidFetchSessionEpoch
            guard isSession, sessionId != 0 else { return retryRound() }
            endSession()
            return finishRound()
        }
        backoff.reset()
        if sessionId == response.sessionId, sessionId != 0 {
            sessionEpoch = FetchSessionEpoch.next(sessionEpoch)
        } else {
            sessionId = response.sessionId
            sessionEpoch = sessionId == 0 ? FetchSessionEpoch.initial : 1
            if sessionId == 0 { sentPositions = [:] }
        }
        appending = 1
        for topic in response.responses {
            for data in topic.partitions {
                let id = TopicIdPartition(topic.topicId, partition: data.partitionIndex)
                guard let position = positions[id] else { continue }
                handlePartition(data, of: id, requested: position)
            }
        }
        finishAppend()
    }

    /// Counts an append of this round. Call it before the append begins, which may end at once.
    func beginAppend() { appending += 1 }

    /// Counts the end of an append. After the last one the next round begins.
    func finishAppend() {
        assert(appending > 0, "an append ends once")
        appending -= 1
        guard appending == 0, !isClosed else { return }
        // The next fetch tells the leader at once which records this node has.
        guard hasUnrecordedStarts else { return loop.runNext { self.finishRound() } }
        // A fetch also tells the leader the log start offsets, which completes DeleteRecords requests. So the
        // checkpoint must have them first.
        let starts = followed.mapValues { $0.replica.log.startOffset }
        let fetcher = Confined(self, to: loop)
        let replicas = service.local
        let loop = loop
        service.node.environment.pool.run {
            let isWritten = replicas.tryWritingCheckpoints()
            loop.post { fetcher.value.recordStart(isWritten ? starts : nil) }
        }
    }

    /// Records the log start offsets that are in the checkpoint; nil if the write failed, which the next round tries
    /// again.
    private func recordStart(_ starts: [TopicIdPartition: Offset]?) {
        hasUnrecordedStarts = starts == nil
        for (id, start) in starts ?? [:] { followed[id]?.recordedStart = start }
        finishRound()
    }
}
