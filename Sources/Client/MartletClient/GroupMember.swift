// Reading as a member of a group, from Swift programs: an asynchronous sequence of records and of changes of the
// assignment.
//
// A record counts as processed when the task requests the next element, so when the loop's body has completed. If
// `break`, an error or cancellation leaves the loop, its last record does not count, and the next loop begins with it.
// The member commits at an interval, by `commit()`, or both.

import Basics
import ClientCore
import Environment
import KafkaProtocol
import Reactor
import Records
import Synchronization

/// Settings of a group member.
public struct GroupOptions: Sendable {
    /// The protocol that assigns partitions to members.
    public enum GroupProtocol: Sendable {
        /// The classic protocol, in which one member computes the assignment.
        case classic
        /// The protocol `consumer` (KIP-848), in which the broker computes the assignment.
        case broker
    }

    /// Where reading begins in a partition without a committed offset.
    public enum OffsetReset: Sendable {
        case earliest
        case latest
        /// Reading fails with an error.
        case none
    }

    public var groupProtocol = GroupProtocol.classic
    public var offsetReset = OffsetReset.latest
    /// The name of a static member. It may be absent for the session timeout without a rebalance (KIP-345).
    public var instanceId: String?
    /// If nil, only `commit()` commits.
    public var commitInterval: Duration? = .seconds(5)
    public var sessionTimeout = Duration.seconds(45)
    public var heartbeatInterval = Duration.seconds(3)
    /// Time that a rebalance waits for this member. The body of a loop may take half of it before the partition goes to
    /// another member; in classic groups also no more than half of `sessionTimeout`.
    public var rebalanceTimeout = Duration.seconds(300)
    /// Leaves out records of aborted and of open transactions.
    public var committedOnly = false

    /// The old name of `GroupProtocol`.
    @available(*, deprecated, renamed: "GroupProtocol")
    public typealias Agreement = GroupProtocol
    /// The old name of `OffsetReset`.
    @available(*, deprecated, renamed: "OffsetReset")
    public typealias Beginning = OffsetReset

    /// The old name of `groupProtocol`.
    @available(*, deprecated, renamed: "groupProtocol")
    public var agreement: GroupProtocol {
        get { groupProtocol }
        set { groupProtocol = newValue }
    }

    /// The old name of `offsetReset`.
    @available(*, deprecated, renamed: "offsetReset")
    public var beginning: OffsetReset {
        get { offsetReset }
        set { offsetReset = newValue }
    }

    public init() {}
}

/// A partition of a topic.
public struct PartitionName: Hashable, Sendable {
    public let topic: String
    public let partition: Int

    public init(_ topic: String, _ partition: Int) {
        self.topic = topic
        self.partition = partition
    }

    init(_ partition: TopicPartition) { self.init(partition.topic, Int(partition.partition)) }

    var name: TopicPartition { TopicPartition(topic, Int32(clamping: partition)) }
}

/// An event of a group member. The member must handle its events in the order in which they arrive.
public enum GroupEvent: Sendable {
    case record(IncomingRecord)
    /// The member begins to read these partitions.
    case assigned([PartitionName])
    /// The member has stopped reading these partitions. If `isLost` is true, other members may have read them for some
    /// time, and this member cannot commit their offsets.
    case revoked([PartitionName], isLost: Bool)
}

extension Cluster {
    /// Joins `group` and reads `topics` together with its other members.
    public func join(_ group: String, topics: [String], _ options: GroupOptions = GroupOptions()) async -> GroupMember {
        var settings = GroupConsumerSettings(group: group, topics: topics)
        settings.groupProtocol = options.groupProtocol == .classic ? .classic : .consumer
        settings.reset =
            switch options.offsetReset {
            case .earliest: .earliest
            case .latest: .latest
            case .none: .none
            }
        settings.instanceId = options.instanceId
        settings.commitInterval = options.commitInterval
        settings.sessionTimeout = options.sessionTimeout
        settings.heartbeatInterval = options.heartbeatInterval
        settings.rebalanceTimeout = options.rebalanceTimeout
        settings.fetch.readsCommitted = options.committedOnly
        settings.fetch.outOfRange =
            switch options.offsetReset {
            case .earliest: .earliest
            case .latest: .latest
            case .none: .fail
            }
        return await GroupMember.begin(self, settings: settings)
    }
}

/// A member of a group. One task reads its events; any task may make the other calls.
public final class GroupMember: AsyncSequence, Sendable {
    public typealias Element = GroupEvent
    public typealias Failure = ClusterError

    /// What the event loop passes to the reading task.
    private enum Item: Sendable {
        case records(FetchedRecords)
        case assigned([PartitionName])
        case revoked([PartitionName], isLost: Bool)

        var records: FetchedRecords? { if case .records(let records) = self { records } else { nil } }
        var isLoss: Bool { if case .revoked(_, isLost: true) = self { true } else { false } }
    }

    private static let lostPartitions = ClientError.refused(
        .illegalGeneration, "this member has lost partitions; read on to get its new assignment")

    private let cluster: Cluster
    private let consumer: Confined<GroupConsumer>
    /// Changes of the assignment go before records, so that the task learns of a change before it has read all fetched
    /// records.
    private let inbox = BlockingQueue<Item, ClusterError>()
    /// The number of changes in the inbox.
    private let changeCount = Atomic<Int>(0)

    private init(_ cluster: Cluster, consumer: Confined<GroupConsumer>) {
        self.cluster = cluster
        self.consumer = consumer
    }

    static func begin(_ cluster: Cluster, settings: GroupConsumerSettings) async -> GroupMember {
        await cluster.loop.value { done in
            let consumer = GroupConsumer(cluster.client.value, settings: settings)
            let member = GroupMember(cluster, consumer: Confined(consumer, to: cluster.loop))
            consumer.onEvent = { [weak member] event in member?.handleEvent(event) }
            consumer.start()
            done(member)
        }
    }

    deinit {
        let consumer = consumer
        let loop = cluster.loop
        loop.post { consumer.value.close(deadline: loop.now + .seconds(5)) {} }
    }

    private func handleEvent(_ event: GroupConsumer.Event) {
        switch event {
        case .records(let records): inbox.put(.records(records))
        case .assigned(let begun): putChange(.assigned(begun.map { PartitionName($0.partition) }))
        case .revoking: releaseWithdrawn()
        case .revoked(let partitions, let isLost):
            releaseWithdrawn()
            putChange(.revoked(partitions.map { PartitionName($0) }, isLost: isLost))
        case .failed(let error): inbox.end(ClusterError(error))
        case .end, .committed, .commitFailed: break
        }
    }

    private func putChange(_ item: Item) {
        inbox.put(item, before: { $0.records != nil })
        changeCount.add(1, ordering: .releasing)
    }

    /// Releases fetched records that were withdrawn before the task began to read them. Must run inside the event loop.
    private func releaseWithdrawn() {
        for item in inbox.remove(where: { $0.records?.progress?.isWithdrawn ?? false }) {
            if let records = item.records { consumer.value.release(records, isFinished: false) }
        }
    }

    fileprivate var hasChanged: Bool { changeCount.load(ordering: .acquiring) > 0 }

    fileprivate func deliverChange(_ event: GroupEvent) -> GroupEvent {
        changeCount.subtract(1, ordering: .relaxed)
        return event
    }

    fileprivate func release(_ records: FetchedRecords, isFinished: Bool) {
        let consumer = consumer
        cluster.loop.post { consumer.value.release(records, isFinished: isFinished) }
    }

    /// Puts the records that a loop has not read back into the inbox, for the next loop.
    fileprivate func putBack(_ records: FetchedRecords) {
        inbox.put(.records(records), before: { $0.records != nil })
        // The loop withdraws records and releases them from the inbox. It misses these if it withdrew them just before
        // `put`.
        if records.progress?.isWithdrawn ?? false { cluster.loop.post { self.releaseWithdrawn() } }
    }

    // MARK: Control

    /// Commits the offsets of all processed records. Throws code 25 or 22 when the group has removed this member.
    public func commit() async throws(ClusterError) {
        // Fail the commit while a partition loss is still in the inbox, because the caller believes that it owns those
        // partitions.
        try await commit { _, inbox in !inbox.contains(where: \.isLoss) }
    }

    /// Marks `record` and all earlier records of its partition as processed, and commits. The body of a loop may commit
    /// its own record so, and then `break`. Throws code 25 or 22 when the partition no longer belongs to this member.
    public func commit(through record: IncomingRecord) async throws(ClusterError) {
        record.progress?.finish(upTo: Offset(record.offset) + 1)
        let partition = PartitionName(record.topic, record.partition).name
        try await commit { consumer, _ in consumer.hasKept(partition, since: record.progress) }
    }

    private func commit(
        if mayCommit: @escaping @Sendable (GroupConsumer, BlockingQueue<Item, ClusterError>) -> Bool
    ) async throws(ClusterError) {
        try await cluster.loop.result { [consumer, inbox] (done: @escaping ResultHandler<Void>) in
            guard mayCommit(consumer.value, inbox) else { return done(.failure(GroupMember.lostPartitions)) }
            consumer.value.commit(completion: done)
        }
    }

    /// Commits the processed records as a part of the transaction of `producer`.
    func commit(in producer: Confined<Producer>, through record: IncomingRecord?) async throws(ClusterError) {
        if let record { record.progress?.finish(upTo: Offset(record.offset) + 1) }
        try await cluster.loop.result { [consumer, inbox] (done: @escaping ResultHandler<Void>) in
            // If the body takes too long, the member loses its partition, and another member reads the record again.
            let isKept =
                record.map { record in
                    consumer.value.hasKept(PartitionName(record.topic, record.partition).name, since: record.progress)
                } ?? true
            guard isKept, !inbox.contains(where: \.isLoss) else { return done(.failure(GroupMember.lostPartitions)) }
            consumer.value.commit(in: producer.value, completion: done)
        }
    }

    /// Handles the end of the transaction with offsets of this member. After an abort their records arrive again.
    func endTransaction(isCommitted: Bool) async {
        await cluster.loop.value { [self] done in
            consumer.value.endTransaction(isCommitted: isCommitted)
            if !isCommitted { releaseWithdrawn() }
            done(())
        }
    }

    /// Stops fetching from a partition, which stays assigned to this member. Records that were fetched before still
    /// arrive.
    public func pause(_ partition: PartitionName) { setFetching(partition, isPaused: true) }

    /// Continues to fetch from a paused partition.
    public func resume(_ partition: PartitionName) { setFetching(partition, isPaused: false) }

    /// The old form of `pause(_:)` and `resume(_:)`.
    @available(*, deprecated, message: "use pause(_:) or resume(_:)")
    public func setPaused(_ partition: PartitionName, _ isPaused: Bool) { setFetching(partition, isPaused: isPaused) }

    private func setFetching(_ partition: PartitionName, isPaused: Bool) {
        let consumer = consumer
        cluster.loop.post { consumer.value.setPaused(partition.name, isPaused: isPaused) }
    }

    /// Continues at another offset of a partition. Records that were fetched before do not arrive any more.
    public func seek(_ partition: PartitionName, to offset: Int64) async {
        await cluster.loop.value { [self] done in
            consumer.value.seek(partition.name, to: Offset(offset))
            releaseWithdrawn()
            done(())
        }
    }

    /// Commits the offsets of all processed records, unless `commitInterval` is nil, and leaves the group.
    public func close() async {
        let consumer = consumer
        let loop = cluster.loop
        await loop.value { done in consumer.value.close(deadline: loop.now + .seconds(10)) { done(()) } }
        inbox.end(dropsRest: true)
    }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(self) }

    public struct AsyncIterator: AsyncIteratorProtocol {
        private let member: GroupMember
        private let reading: RecordLoopCursor

        init(_ member: GroupMember) {
            self.member = member
            reading = RecordLoopCursor(
                release: { records, isFinished in member.release(records, isFinished: isFinished) },
                putBack: { records in member.putBack(records) })
        }

        /// Returns the next event, or nil when the member was closed or the task was cancelled. Throws when the
        /// membership has failed.
        public mutating func next() async throws(ClusterError) -> GroupEvent? {
            // A canceled task may not have finished the loop body, so don't mark its record as processed.
            guard !Task.isCancelled else { return nil }
            reading.finish()
            while true {
                if !member.hasChanged, let record = try reading.next() { return .record(record) }
                switch try await member.inbox.next() {
                case nil: return nil
                case .records(let records)?: reading.begin(records)
                case .assigned(let partitions)?: return member.deliverChange(.assigned(partitions))
                case .revoked(let partitions, let isLost)?:
                    return member.deliverChange(.revoked(partitions, isLost: isLost))
                }
            }
        }
    }
}
