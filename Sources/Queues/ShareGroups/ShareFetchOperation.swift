// One ShareFetch request: applies its acknowledgements, and acquires records for the member. If there are none, the
// request parks until records arrive or it times out.
//
// The response waits for both the read and the storage of the acknowledgements. `session.holder` identifies this member
// and connection as the owner of acquired records.
//
// Owner: the group's loop.

import Basics
import Bytes
import Configuration
import DataPath
import Environment
package import KafkaProtocol
import MetadataService
import Monitoring
import Partitions
import ReplicaManagement

final class ShareFetchOperation {
    private enum State {
        case reading
        case parked
        /// The thread pool is loading records into the page cache.
        case onPool
        /// Reading has finished. The response waits for the acknowledgements to be stored.
        case read
        case complete
    }

    /// Without a controller session, the broker confirms each leadership with a state write. A fetch does this for only
    /// a few empty partitions: enough to tell the client to look for new leaders, without keeping the broker too busy
    /// to regain its session.
    private static let maxEmptyConfirmations = 16
    /// A fetch waits at least this long for a partition that is verifying its state, even if others have records. A
    /// slow member would otherwise skip that partition every time.
    private static let verificationWait = Duration.milliseconds(100)

    private let group: LocalShareGroup
    private let request: ShareRequest
    private let parameters: ShareFetchParameters
    /// A snapshot from when the request arrived; set by `start`.
    private var session = ShareSession(holder: 0, connection: 0)
    private let respondWith: (ShareOutcome) -> Void
    private var deadline: Instant
    private var state = State.reading
    private var timer: TimerToken?
    private var deliveries: [TopicIdPartition: ShareDelivery] = [:]
    private var errors: [TopicIdPartition: ErrorCode] = [:]
    private var emptyConfirmations: Set<TopicIdPartition> = []
    /// Nil until all acknowledgements are stored or rejected.
    private var acknowledged: [(key: TopicIdPartition, ShareResult)]?

    var client: ShareClient { request.client }

    static func start(
        _ request: ShareRequest, parameters: ShareFetchParameters, localGroups: LocalShareGroups,
        respondWith: @escaping (ShareOutcome) -> Void
    ) {
        let client = request.client
        let opens = request.opensSession
        func reject(_ code: ErrorCode) { respondWith(ShareOutcome(code)) }
        if opens, !request.acknowledgements.isEmpty { return reject(.invalidRequest) }
        if opens, localGroups.groups[client.groupId]?.sessions[client.memberId] == nil, !localGroups.canOpenSession {
            // Clients retry this error without backoff, so delay it by the request's maximum wait.
            return localGroups.delayError(client.connection, after: min(parameters.maxWait, .seconds(30))) {
                reject(.shareSessionLimitReached)
            }
        }
        guard let group = localGroups.group(client.groupId, createsIfMissing: opens) else {
            return reject(.shareSessionNotFound)
        }
        do throws(ShareSessionError) {
            try ShareFetchOperation(request, parameters: parameters, group: group, respondWith: respondWith).start()
        } catch {
            reject(error.code)
        }
    }

    private init(
        _ request: ShareRequest, parameters: ShareFetchParameters, group: LocalShareGroup,
        respondWith: @escaping (ShareOutcome) -> Void
    ) {
        self.request = request
        self.parameters = parameters
        self.group = group
        self.respondWith = respondWith
        deadline = group.loop.now + parameters.maxWait
    }

    private func start() throws(ShareSessionError) {
        session = try group.apply(request, parameters: parameters) { results in
            self.acknowledged = results
            self.respond()
        }
        guard !request.closesSession, !parameters.isRenewal else { return finishReading() }
        for key in session.partitions {
            guard let partition = group.partitions[key], partition.needsVerifying else { continue }
            partition.verify()
            deadline = max(deadline, group.loop.now + ShareFetchOperation.verificationWait)
        }
        read()
    }

    // MARK: Reading

    /// Tries to acquire records, unless a disk load is in progress or reading has finished.
    func read() {
        switch state {
        case .reading, .parked: break
        case .onPool, .read, .complete: return
        }
        // The member has opened another session.
        guard group.sessions[client.memberId]?.holder == session.holder else { return finishReading() }
        let partitions = session.partitions.compactMap {
            errors[$0] == nil && deliveries[$0] == nil ? leader(of: $0) : nil
        }
        let mayWait = !isPastDeadline && errors.isEmpty && deliveries.isEmpty
        let awaitsVerification = partitions.contains {
            $0.verifyingSince.map { group.loop.now < $0 + ShareFetchOperation.verificationWait } ?? false
        }
        if mayWait, awaitsVerification || !hasMinBytes(partitions) { return park(partitions) }
        var emptyPartitions: [SharePartitionLeader] = []
        var budget = budget
        for partition in partitions {
            do throws(ShareReadError) {
                if try !read(partition, budget: &budget) { emptyPartitions.append(partition) }
            } catch {
                switch error {
                case .needsDisk(let offset): return load(partition, offset: offset, budget: budget)
                case .failed(let code): errors[partition.key] = code
                }
            }
        }
        if isPastDeadline || !deliveries.isEmpty || !errors.isEmpty { finishReading() } else { park(emptyPartitions) }
    }

    /// Returns the share partition, which may still be loading. On failure, records the cause in `errors`.
    private func leader(of key: TopicIdPartition) -> SharePartitionLeader? {
        func reject(_ code: ErrorCode) -> SharePartitionLeader? {
            errors[key] = code
            group.partitions[key]?.members.remove(session.holder)
            return nil
        }
        let context = group.context
        guard let topic = context.view.topic(key.topicId) else { return reject(.unknownTopicId) }
        guard client.mayRead(topic.name, in: context.view) else { return reject(.topicAuthorizationFailed) }
        do throws(PartitionError) {
            let replica = try context.replica(key.partition, of: topic)
            guard let epoch = replica.leaderEpoch else { return reject(.notLeaderOrFollower) }
            let partition = group.leader(of: replica, in: epoch)
            partition.lastFetcher = client
            return partition
        } catch {
            return reject(error.code)
        }
    }

    private var isPastDeadline: Bool { group.loop.now >= deadline }

    /// Whether to confirm leadership of this partition. An empty partition uses up one of the `maxEmptyConfirmations`.
    private func needsConfirmation(_ partition: SharePartitionLeader) -> Bool {
        if partition.mayHaveRecords { return true }
        if emptyConfirmations.count < ShareFetchOperation.maxEmptyConfirmations {
            emptyConfirmations.insert(partition.key)
        }
        return emptyConfirmations.contains(partition.key)
    }

    /// Returns whether any records were acquired.
    private func read(_ partition: SharePartitionLeader, budget: inout ShareBudget) throws(ShareReadError) -> Bool {
        switch partition.state {
        case .loading: return false
        case .closed: throw .failed(.notLeaderOrFollower)
        case .failed(let code):
            group.remove(partition)
            throw .failed(code)
        case .active: if partition.isVerifying { return false }
        }
        guard partition.isLeadershipConfirmed else {
            guard needsConfirmation(partition) else { return false }
            partition.confirmLeadership()
            // Another broker may be the leader. Clients retry without backoff, so report that only at the deadline.
            if isPastDeadline { throw .failed(.notLeaderOrFollower) }
            return false
        }
        partition.members.recordFetch(session.holder, until: group.loop.now)
        guard budget.records > 0 else { return false }
        let delivery = try partition.deliver(to: session.holder, budget: budget)
        partition.update()
        guard !delivery.ranges.isEmpty else { return false }
        partition.replica.traffic.recordFetch(delivery.byteCount, hasFailed: false)
        group.localGroups.counters.delivered += delivery.recordCount
        deliveries[partition.key] = delivery
        budget.subtract(delivery)
        return true
    }

    /// The remaining record and byte limits.
    private var budget: ShareBudget {
        let taken = deliveries.values.reduce(into: (records: 0, bytes: 0)) {
            $0.records += $1.recordCount
            $0.bytes += $1.byteCount
        }
        var records = parameters.maxRecords - taken.records
        if let maximum = group.settings.maxRecordsPerMember {
            records = min(records, maximum - group.acquiredCount(by: client.memberId))
        }
        return ShareBudget(
            records: records, bytes: parameters.maxBytes - taken.bytes, batchSize: parameters.batchSize,
            isExact: parameters.isExact || group.settings.maxRecordsPerMember != nil, isFirst: deliveries.isEmpty)
    }

    /// Whether the request's minimum bytes are available.
    private func hasMinBytes(_ partitions: [SharePartitionLeader]) -> Bool {
        guard parameters.minBytes > 1 else { return true }
        let wanted = min(parameters.minBytes, parameters.maxBytes, 1 << 20)
        return partitions.reduce(0) { $0 + $1.availableByteCount(max: wanted) } >= wanted
    }

    private func load(_ partition: SharePartitionLeader, offset: Offset, budget: ShareBudget) {
        stopWaiting()
        state = .onPool
        partition.load(from: offset, budget: budget) {
            guard case .onPool = self.state else { return }
            self.state = .reading
            self.read()
        }
    }

    // MARK: Parking

    private func park(_ partitions: [SharePartitionLeader]) {
        // `finishFetches` misses a request that was on the pool when the shutdown began.
        guard !group.localGroups.isDraining else { return finishReading() }
        for partition in partitions {
            partition.watchAppends()
            partition.members.recordFetch(session.holder, until: deadline)
        }
        guard case .reading = state else { return }
        state = .parked
        group.park(self)
        guard timer == nil else { return }
        timer = group.loop.schedule(at: deadline) {
            self.timer = nil
            self.read()
        }
    }

    private func stopWaiting() {
        if case .parked = state { group.unpark(self) }
        if let timer { group.loop.cancel(timer) }
        timer = nil
    }

    /// The client has disconnected: no response is needed.
    func cancel() {
        if let timer { group.loop.cancel(timer) }
        timer = nil
        state = .complete
    }

    /// Stops waiting for records, and responds with those acquired so far once the acknowledgements have completed.
    func finish() {
        switch state {
        case .reading, .parked, .onPool: finishReading()
        case .read, .complete: break
        }
    }

    // MARK: Response

    private func finishReading() {
        stopWaiting()
        state = .read
        respond()
    }

    private func respond() {
        guard case .read = state, let acknowledged else { return }
        state = .complete
        let results = Dictionary(acknowledged.map { ($0.key, $0.1) }) { first, _ in first }
        var outcome = ShareOutcome(.none)
        outcome.lockMilliseconds = group.settings.lockMilliseconds
        var responseKeys = request.opensSession ? session.partitions : []
        responseKeys += acknowledged.map(\.key) + deliveries.keys.sorted() + errors.keys.sorted()
        var seen: Set<TopicIdPartition> = []
        outcome.parts = responseKeys.filter { seen.insert($0).inserted }.map { key in
            let code = (errors[key] ?? .none).forShareFetch
            let delivery = deliveries[key]
            return ShareOutcome.Part(
                key: key, code: code, acknowledged: results[key], ranges: delivery?.ranges ?? [],
                chunks: delivery?.chunks ?? [],
                leader: group.leaderHint(of: key, after: code.isError ? code : results[key]?.code ?? .none))
        }
        group.sessions.rotate(client.memberId, served: Set(deliveries.keys))
        respondWith(outcome)
    }
}

extension ErrorCode {
    /// Maps a partition error to one that share consumers tolerate. The Java client and librdkafka treat any other code
    /// as fatal.
    package var forShareFetch: ErrorCode {
        switch self {
        case .none, .unknownServerError, .corruptMessage, .unknownTopicOrPartition, .notLeaderOrFollower,
            .replicaNotAvailable,
            .topicAuthorizationFailed, .kafkaStorageError, .fencedLeaderEpoch, .unknownLeaderEpoch, .offsetNotAvailable,
            .unknownTopicId, .inconsistentTopicId:
            self
        case .fencedStateEpoch, .leaderNotAvailable: .notLeaderOrFollower
        // The log start offset advanced after it was last checked.
        case .offsetOutOfRange: .offsetNotAvailable
        default: .unknownServerError
        }
    }
}
