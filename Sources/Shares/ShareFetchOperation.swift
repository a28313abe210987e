// Gives a member records, and takes its acknowledgements of earlier ones. A request that finds nothing is parked
// until there is something or its time is up.
//
// Owner: the loop of the group.

import Basics
import Bytes
import Configuration
import Environment
import Metadata
import Monitoring
import Operations
import Replicas
import Replication
package import WireProtocol

final class ShareFetchOperation {
    private enum State {
        case reading
        case parked
        /// The pool brings records into memory.
        case onPool
        /// The response waits for the acknowledgements to be stored.
        case read
        case complete
    }

    /// A broker without a session confirms its leadership with a write for each partition. Of those without records a fetch asks for so
    /// many: they show whether the client must look for other leaders. All of them could keep the broker too busy to get its session back.
    private static let emptyConfirmationsMax = 16

    private let group: LocalShareGroup
    private let request: ShareRequest
    private let demand: ShareDemand
    /// As it was when the request came; `start` sets it.
    private var session = ShareSession(holder: 0, connection: 0)
    private let answer: (ShareOutcome) -> Void
    private let deadline: Instant
    private var state = State.reading
    private var timer: TimerToken?
    private var deliveries: [TopicIdPartition: ShareDelivery] = [:]
    private var errors: [TopicIdPartition: ErrorCode] = [:]
    private var emptyConfirmations: Set<TopicIdPartition> = []
    /// Nil until all acknowledgements are stored or refused.
    private var acknowledged: [(key: TopicIdPartition, ShareResult)]?

    var client: ShareClient { request.client }

    static func start(
        _ request: ShareRequest, _ demand: ShareDemand, _ localGroups: LocalShareGroups, _ answer: @escaping (ShareOutcome) -> Void
    ) {
        let (client, opens) = (request.client, request.opensSession)
        func refuse(_ code: ErrorCode) { answer(ShareOutcome(code)) }
        if opens, !request.acknowledgements.isEmpty { return refuse(.invalidRequest) }
        if opens, localGroups.groups[client.groupId]?.sessions[client.memberId] == nil, !localGroups.hasRoom {
            // A client repeats such a request at once. So the error is sent only after the time that the client would wait for
            // records.
            return localGroups.refuse(client.connection, after: min(demand.wait, .seconds(30))) {
                refuse(.shareSessionLimitReached)
            }
        }
        guard let group = localGroups.group(client.groupId, opens: opens) else { return refuse(.shareSessionNotFound) }
        do throws(ShareSessionError) {
            try ShareFetchOperation(request, demand, group, answer).start()
        } catch {
            refuse(error.code)
        }
    }

    private init(
        _ request: ShareRequest, _ demand: ShareDemand, _ group: LocalShareGroup, _ answer: @escaping (ShareOutcome) -> Void
    ) {
        (self.request, self.demand, self.group, self.answer) = (request, demand, group, answer)
        deadline = group.loop.now + demand.wait
    }

    private func start() throws(ShareSessionError) {
        session = try group.take(request, demand) { results in
            self.acknowledged = results
            self.respond()
        }
        if request.closesSession || demand.isRenewal { finishReading() } else { read() }
    }

    // MARK: Reading

    /// Looks for records, unless the response is already on its way.
    func read() {
        switch state {
        case .reading, .parked: break
        case .onPool, .read, .complete: return
        }
        // The member has opened another session.
        guard group.sessions[client.memberId]?.holder == session.holder else { return finishReading() }
        let partitions = session.partitions.compactMap { errors[$0] == nil && deliveries[$0] == nil ? leader(of: $0) : nil }
        guard isDue || !errors.isEmpty || !deliveries.isEmpty || hasEnough(partitions) else { return park(partitions) }
        var isWaiting: [SharePartitionLeader] = []
        var budget = budget
        for partition in partitions {
            do throws(ShareReadError) {
                if try !read(partition, &budget) { isWaiting.append(partition) }
            } catch {
                switch error {
                case .needsDisk(let offset): return load(partition, offset, budget)
                case .failed(let code): errors[partition.key] = code
                }
            }
        }
        if isDue || !deliveries.isEmpty || !errors.isEmpty { finishReading() } else { park(isWaiting) }
    }

    /// Returns the leader of a partition, which may still read the state. If the member gets nothing of it here, `errors` says why.
    private func leader(of key: TopicIdPartition) -> SharePartitionLeader? {
        func refuse(_ code: ErrorCode) -> SharePartitionLeader? {
            errors[key] = code
            group.partitions[key]?.takers.remove(session.holder)
            return nil
        }
        let context = group.context
        guard let topic = context.view.topic(key.topicId) else { return refuse(.unknownTopicId) }
        guard client.mayRead(topic.name, in: context.view) else { return refuse(.topicAuthorizationFailed) }
        do throws(PartitionError) {
            let replica = try context.replica(key.partition, of: topic)
            guard let epoch = replica.leaderEpoch else { return refuse(.notLeaderOrFollower) }
            let partition = group.leader(of: replica, in: epoch)
            partition.wasAsked = true
            return partition
        } catch {
            return refuse(error.code)
        }
    }

    private var isDue: Bool { group.loop.now >= deadline }

    private func needsConfirmation(_ partition: SharePartitionLeader) -> Bool {
        if partition.mayHaveRecords { return true }
        if emptyConfirmations.count < ShareFetchOperation.emptyConfirmationsMax { emptyConfirmations.insert(partition.key) }
        return emptyConfirmations.contains(partition.key)
    }

    /// Returns whether the partition gave records.
    private func read(_ partition: SharePartitionLeader, _ budget: inout ShareBudget) throws(ShareReadError) -> Bool {
        switch partition.state {
        case .loading: return false
        case .closed: throw .failed(.notLeaderOrFollower)
        case .failed(let code):
            group.remove(partition)
            throw .failed(code)
        case .active: if partition.isVerifying { return false }
        }
        guard partition.isConfirmed else {
            guard needsConfirmation(partition) else { return false }
            partition.confirm()
            // Other brokers may know another leader. A client repeats such a request at once, so that it waits as for records.
            if isDue { throw .failed(.notLeaderOrFollower) }
            return false
        }
        partition.takers.see(session.holder, until: group.loop.now)
        guard budget.records > 0 else { return false }
        let delivery = try partition.deliver(to: session.holder, budget)
        partition.update()
        guard !delivery.ranges.isEmpty else { return false }
        partition.replica.traffic.fetched(delivery.byteCount, hasFailed: false)
        group.localGroups.counters.delivered += delivery.recordCount
        deliveries[partition.key] = delivery
        budget.take(delivery)
        return true
    }

    /// What the client still wants.
    private var budget: ShareBudget {
        let taken = deliveries.values.reduce(into: (records: 0, bytes: 0)) {
            $0.records += $1.recordCount
            $0.bytes += $1.byteCount
        }
        var records = demand.recordsMax - taken.records
        if let most = group.settings.memberMax { records = min(records, most - group.heldCount(by: client.memberId)) }
        return ShareBudget(
            records: records, bytes: demand.bytesMax - taken.bytes, batchSize: demand.batchSize,
            isExact: demand.isExact || group.settings.memberMax != nil, isFirst: deliveries.isEmpty)
    }

    /// Whether there are as many bytes as the client wants to wait for.
    private func hasEnough(_ partitions: [SharePartitionLeader]) -> Bool {
        guard demand.bytesMin > 1 else { return true }
        let wanted = min(demand.bytesMin, demand.bytesMax, 1 << 20)
        return partitions.reduce(0) { $0 + $1.availableByteCount(max: wanted) } >= wanted
    }

    private func load(_ partition: SharePartitionLeader, _ offset: Offset, _ budget: ShareBudget) {
        stopWaiting()
        state = .onPool
        partition.load(from: offset, budget) {
            guard case .onPool = self.state else { return }
            self.state = .reading
            self.read()
        }
    }

    // MARK: Parking

    private func park(_ partitions: [SharePartitionLeader]) {
        // `finishFetches` does not find a request that the pool has worked on until now.
        guard !group.localGroups.isDraining else { return finishReading() }
        for partition in partitions {
            partition.watchGrowth()
            partition.takers.see(session.holder, until: deadline)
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

    /// Responds with what there is.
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
        var named = request.opensSession ? session.partitions : []
        named += acknowledged.map(\.key) + deliveries.keys.sorted() + errors.keys.sorted()
        var known: Set<TopicIdPartition> = []
        outcome.parts = named.filter { known.insert($0).inserted }.map { key in
            let (code, delivery) = ((errors[key] ?? .none).forFetch, deliveries[key])
            return ShareOutcome.Part(
                key: key, code: code, acknowledged: results[key], ranges: delivery?.ranges ?? [], pieces: delivery?.pieces ?? [],
                leader: group.leader(of: key, after: code.isError ? code : results[key]?.code ?? .none))
        }
        group.sessions.rotate(client.memberId, Set(deliveries.keys))
        answer(outcome)
    }
}

extension ErrorCode {
    /// The error of a partition as clients of share groups can take it. Those of Java and librdkafka go on, or look for another leader, with
    /// the codes below, and end at any other.
    package var forFetch: ErrorCode {
        switch self {
        case .none, .unknownServerError, .corruptMessage, .unknownTopicOrPartition, .notLeaderOrFollower, .replicaNotAvailable,
            .topicAuthorizationFailed, .kafkaStorageError, .fencedLeaderEpoch, .unknownLeaderEpoch, .offsetNotAvailable,
            .unknownTopicId, .inconsistentTopicId:
            self
        case .fencedStateEpoch, .leaderNotAvailable: .notLeaderOrFollower
        // The log has lost its first records since the window was compared with it.
        case .offsetOutOfRange: .offsetNotAvailable
        default: .unknownServerError
        }
    }
}
