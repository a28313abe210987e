// A member of a share group (KIP-932). It gets records that no other member has, and acknowledges each of them.
//
// The group assigns partitions, several members may have the same. The leader of each partition locks records for the
// member and delivers them again, to any member, unless they are acknowledged in time. The consumer renews the locks
// while its owner works.
//
// Owner: the client's event loop. `ShareConsumer+Requests` decides what to send, `ShareConsumer+Responses` handles the
// results.

package import Basics
import Bytes
import Environment
import KafkaConnection
import KafkaProtocol

/// A consumer in a share group.
package final class ShareConsumer {
    /// An event for the owner of the consumer, inside the client's event loop.
    package enum Event: Sendable {
        /// Records to process. The owner must acknowledge each of their offsets.
        case records(AcquiredRecords)
        case assigned([TopicPartition])
        /// The broker has not stored these acknowledgements, so that members may get the records again.
        case rejected(TopicPartition, [ClosedRange<Int64>], ClientError)
        /// The locks of these records have ended before their acknowledgement.
        case lost(TopicPartition, [ClosedRange<Int64>])
        /// The partition cannot be read now. The consumer tries again.
        case retrying(TopicPartition, ClientError)
        /// The consumer has stopped.
        case failed(ClientError)
    }

    package let client: ClusterClient
    package let settings: ShareConsumerSettings
    package var onEvent: ((Event) -> Void)?
    let coordinator: CoordinatorClient
    /// The member has connections of its own: a broker ends the session with its connection.
    let channels: BrokerChannels
    let membership: ShareMembership
    var assigned: [SharedPartition] = []
    var sessions: [NodeId: ShareSession] = [:]
    var deliveries: [Int: LockedDelivery] = [:]
    private var deliveryCount = 0
    /// Records that the owner has not acknowledged.
    package private(set) var unackedCount = 0
    /// The maximum number of unacknowledged records. 0 stops fetching.
    private(set) var maxRecords: Int
    /// Ends the consumer when no request is left, or with an error at the deadline. Nil until `close`.
    var closing: ((ClientError?) -> Void)?
    /// The acquisition lock timeout from the last response. It bounds the fetch wait, so that renewals are not late.
    var lockTimeout = Duration.seconds(30)
    package private(set) var isClosed = false
    var isScheduled = false
    /// Fires when a request is due, or a lock ends.
    private(set) lazy var timer = EarliestTimer(on: loop) { [weak self] in self?.schedule() }

    package init(_ client: ClusterClient, settings: ShareConsumerSettings) {
        self.client = client
        self.settings = settings
        maxRecords = settings.maxRecords
        coordinator = CoordinatorClient(client, key: settings.group)
        channels = BrokerChannels(client.loop, environment: client.environment, settings: client.settings)
        membership = ShareMembership(client, coordinator: coordinator, settings: settings)
    }

    var loop: any EventLoop { client.loop }
    package var memberId: String { membership.memberId }

    /// Joins the group.
    package func start() {
        loop.assertInside()
        membership.onAssignment = { [weak self] in self?.assign($0) }
        membership.onFailure = { [weak self] in self?.fail($0) }
        channels.onFailure = { [weak self] in self?.connectionFailed($0) }
        client.refreshMetadata(topics: settings.topics, deadline: loop.now + .seconds(30)) { [weak self] result in
            guard let self, !isClosed, closing == nil else { return }
            if case .failure(let error) = result { return fail(error) }
            membership.start()
        }
    }

    private func assign(_ partitions: [SharedPartition]) {
        assigned = partitions
        onEvent?(.assigned(partitions.map(\.name)))
        schedule()
    }

    // MARK: Records

    /// Whether the consumer may ask for more records now.
    var mayFetch: Bool {
        let minCapacity = settings.fetchesEagerly ? 1 : max(1, maxRecords / 2)
        guard closing == nil, maxRecords - unackedCount >= minCapacity else { return false }
        return !settings.isExact || !sessions.values.contains(where: \.isFetching)
    }

    func deliver(_ partition: SharedPartition, data: ShareFetchResponse.PartitionData, session: ShareSession) {
        var ranges: [AcquiredRecords.Range] = []
        for range in data.acquiredRecords {
            // Ranges out of order would count records twice.
            guard range.firstOffset > ranges.last?.offsets.upperBound ?? -1, range.firstOffset <= range.lastOffset,
                range.lastOffset < .max
            else { continue }
            ranges.append(
                AcquiredRecords.Range(
                    offsets: range.firstOffset...range.lastOffset, deliveryCount: Int(range.deliveryCount)))
        }
        guard !ranges.isEmpty else { return }
        deliveryCount += 1
        let delivery = LockedDelivery(
            partition, of: session, unacked: OffsetRanges(ranges.map(\.offsets)), since: loop.now,
            lockTimeout: lockTimeout)
        deliveries[deliveryCount] = delivery
        unackedCount += delivery.unacked.count
        onEvent?(
            .records(
                AcquiredRecords(
                    id: deliveryCount, partition: partition.name, ranges: ranges, lock: delivery.lock,
                    batches: data.records.slice ?? .empty)))
    }

    /// Acknowledges records. `delivery` is the id of their `AcquiredRecords`. Offsets that are acknowledged or lost
    /// already are ignored.
    package func acknowledge(_ delivery: Int, offsets: ClosedRange<Int64>, type: AcknowledgementType) {
        loop.assertInside()
        guard let held = deliveries[delivery] else { return }
        let found = held.unacked.remove(offsets)
        guard !found.isEmpty else { return }
        unackedCount -= found.reduce(0) { $0 + $1.count }
        if held.unacked.count == 0 { deliveries[delivery] = nil }
        let session = held.session
        for range in found {
            session.pending.acknowledgements[held.partition, default: Acknowledgements()].add(range, type: type)
        }
        // The timer is set already unless this is the first.
        guard session.pendingSince == nil || mayFetch else { return }
        session.pendingSince = session.pendingSince ?? loop.now
        schedule()
    }

    /// Sends all acknowledgements. `completion` gets the first error of a broker, if there is one.
    package func commit(completion: @escaping ResultHandler<Void>) {
        loop.assertInside()
        let waiter = AcknowledgementWaiter(completion)
        for session in sessions.values {
            if !session.pending.acknowledgements.isEmpty {
                waiter.begin()
                session.pending.waiters.append(waiter)
            }
            if !(session.inFlight?.acknowledgements.isEmpty ?? true) {
                waiter.begin()
                session.inFlight?.waiters.append(waiter)
            }
        }
        schedule()
        loop.runNext { waiter.finish() }
    }

    /// Changes the limit of `settings.recordsMax`. 0 stops the fetching. Records of a request in flight still arrive.
    package func setLimit(_ maxRecords: Int) {
        self.maxRecords = maxRecords
        schedule()
    }

    /// Forgets records whose locks have ended.
    func dropDelivery(_ id: Int) {
        guard let delivery = deliveries.removeValue(forKey: id) else { return }
        delivery.lock.markLost()
        unackedCount -= delivery.unacked.count
        onEvent?(.lost(delivery.partition.name, delivery.unacked.ranges))
    }

    // MARK: Closing

    /// Sends all acknowledgements, releases the other records, and leaves the group. No event follows. `completion`
    /// gets the first error of the last acknowledgements.
    package func close(deadline: Instant, completion: @escaping ResultHandler<Void>) {
        guard closing == nil, !isClosed else { return completion(.success(())) }
        onEvent = nil
        for delivery in deliveries.values { delivery.lock.markLost() }
        var outcome: Result<Void, ClientError> = .success(())
        closing = { [self] error in
            guard !isClosed else { return }
            isClosed = true
            if let error { outcome = .failure(error) }
            timer.cancel()
            membership.leave(deadline: deadline) { [self] in
                channels.close()
                coordinator.close()
                closing = nil
                completion(outcome)
            }
        }
        commit { outcome = $0 }
        _ = loop.schedule(at: deadline) { [weak self] in
            self?.closing?(.timedOut("the end of the share session", last: nil))
        }
    }

    func fail(_ error: ClientError) {
        guard closing == nil, !isClosed else { return }
        let report = onEvent
        close(deadline: loop.now + .seconds(10)) { _ in report?(.failed(error)) }
    }
}
