// The group coordinator for one partition of `__consumer_offsets`: the groups whose IDs hash to that partition, and
// their offsets. The extensions handle the requests.
//
// State: each group is a classic, consumer, share or streams group. A handler applies each record as it emits it, so
// the state always matches what the log will contain. `CommittedView` serves reads that must not see uncommitted
// records. A group that only stores offsets has no record of its own.
//
// Threading: this is a deterministic state machine with no I/O or locks. The coordinator runtime calls it from one
// event loop, appends the records of each `GroupResult`, and holds its responses until they commit.
//
// Failure handling: after a failover, the new coordinator rebuilds the state by replaying the log. Timers, heartbeat
// leases and history are in memory only; `loaded` restarts the members' sessions.

package import Basics
import Bytes
package import ClusterImage
package import CoordinatorKit
import KafkaProtocol
import Records

/// The state of one partition of `__consumer_offsets`.
package struct GroupCoordinator: CoordinatorCore {
    /// The maximum number of groups of one partition.
    static let maxGroups = 1_000_000

    private var shared: SharedGroupContext
    var classic: [String: ClassicGroup] = [:]
    var consumer: [String: ConsumerGroup] = [:]
    var share: [String: ShareGroup] = [:]
    var streams: [String: StreamsGroup] = [:]
    var sharesByTopic = TopicIndex()
    var offsets = OffsetStore()
    var committedView = CommittedView()
    /// Heartbeat leases by group and member.
    var leases: [String: [String: HeartbeatLease]] = [:]
    private var deadlines = DeadlineQueue<String>()
    private var nextExpiryCheck: Instant?

    package init(image: ClusterImage, settings: GroupSettings) {
        shared = SharedGroupContext(image: image, settings: settings)
    }

    package var image: ClusterImage { shared.image }
    package var settings: GroupSettings {
        get { shared.settings }
        set { shared = SharedGroupContext(image: image, settings: newValue) }
    }

    func context(_ moment: Moment) -> GroupContext { GroupContext(shared, moment: moment) }

    // MARK: Replay

    package mutating func replay(_ record: GroupRecord, moment: Moment) {
        switch record {
        case .offset(let key, let value): replay(key, value: value, transaction: nil, moment: moment)
        case .classicGroup(let key, let value):
            classic[key.group] = value.map { ClassicGroup(id: key.group, value: $0) }
            if value != nil {
                consumer[key.group] = nil
                streams[key.group] = nil
            }
        case .consumerGroup, .partitionMetadata, .member, .target, .memberTarget, .memberCurrent, .pattern:
            replayConsumer(record)
        case .shareGroup, .shareMember, .shareTarget, .shareMemberTarget, .shareMemberCurrent, .sharePartitions:
            replayShare(record)
        case .streams(let groupId, let record): replayStreams(record, of: groupId)
        case .other: break
        }
    }

    package mutating func replay(_ record: GroupRecord, ofTransaction producerId: Int64, moment: Moment) {
        guard case .offset(let key, let value) = record else { return replay(record, moment: moment) }
        replay(key, value: value, transaction: producerId, moment: moment)
    }

    private mutating func replay(
        _ key: OffsetCommitKey, value: OffsetCommitValue?, transaction producerId: Int64?, moment: Moment
    ) {
        guard let value else { return offsets.remove(key) }
        if !exists(key.group) { classic[key.group] = ClassicGroup(id: key.group, moment: moment) }
        offsets.put(key, value: value, transaction: producerId)
    }

    package mutating func endTransaction(of producerId: Int64, isCommitted: Bool, moment: Moment) {
        offsets.endTransaction(of: producerId, isCommitted: isCommitted)
    }

    /// Adds a record to the result, and applies it immediately. It may belong to the transaction of a producer.
    mutating func emit(
        _ record: GroupRecord, ofTransaction producerId: Int64? = nil, result: inout GroupResult, moment: Moment
    ) {
        savePreviousState(of: record)
        if let producerId {
            replay(record, ofTransaction: producerId, moment: moment)
        } else {
            replay(record, moment: moment)
        }
        result.records.append(record)
    }

    // MARK: Groups

    /// Whether there is a group with this ID, of any kind.
    func exists(_ groupId: String) -> Bool {
        classic[groupId] != nil || consumer[groupId] != nil || share[groupId] != nil || streams[groupId] != nil
    }

    /// Whether another group can be created.
    var hasCapacity: Bool { classic.count + consumer.count + share.count + streams.count < GroupCoordinator.maxGroups }

    /// The IDs of all groups, sorted.
    var groupIds: [String] {
        (Array(classic.keys) + Array(consumer.keys) + Array(share.keys) + Array(streams.keys)).sorted()
    }

    /// Sets the deadline of a group that has changed, and ends its heartbeat leases: their responses may be wrong now.
    mutating func handleGroupChange(_ groupId: String) {
        endLeases(groupId)
        updateDeadline(groupId)
    }

    /// Sets the deadline of a group that has only recorded heartbeats.
    mutating func updateDeadline(_ groupId: String) {
        let deadline = classic[groupId]?.nextDeadline ?? consumer[groupId]?.nextDeadline
        setDeadline(groupId, deadline: deadline ?? share[groupId]?.nextDeadline ?? streams[groupId]?.nextDeadline)
    }

    mutating func setDeadline(_ groupId: String, deadline: Instant?) { deadlines.set(groupId, instant: deadline) }

    // MARK: Time

    package mutating func loaded(_ moment: Moment) -> GroupResult {
        var result = GroupResult()
        let context = context(moment)
        for groupId in groupIds {
            classic[groupId]?.loaded(context, result: &result)
            consumer[groupId]?.loaded(context)
            streams[groupId]?.loaded(context.forGroup(groupId))
            changeShare(groupId, result: &result) { $0.loaded(context, result: &$1) }
            applyPause(groupId, context: context, isLoading: true, result: &result)
            handleGroupChange(groupId)
            result.endPart()
        }
        removeOffsetsOfDeletedTopics(&result, moment: moment)
        nextExpiryCheck = moment.now + settings.offsetsRetentionCheckInterval
        return result
    }

    package var nextDeadline: Instant? {
        guard let nextExpiryCheck else { return deadlines.earliest }
        return deadlines.earliest.map { min($0, nextExpiryCheck) } ?? nextExpiryCheck
    }

    package mutating func tick(_ moment: Moment) -> GroupResult {
        var result = GroupResult()
        let context = context(moment)
        var due: [String] = []
        while let groupId = deadlines.popDue(moment.now) { due.append(groupId) }
        for groupId in due {
            guard isDue(groupId, now: moment.now) else {
                updateDeadline(groupId)
                continue
            }
            endLeases(groupId)
            if share[groupId] != nil {
                changeShare(groupId, result: &result) { $0.tick(context, result: &$1) }
                continue
            }
            mutateGroup(groupId, result: &result) { core, result in
                core.classic[groupId]?.tick(context, result: &result)
                core.streams[groupId]?.tick(context.forGroup(groupId), result: &result)
                let downgraded = core.consumer[groupId]?.tick(context, result: &result)
                core.becomeClassic(groupId, members: downgraded ?? nil, context: context, result: &result)
            }
            handleGroupChange(groupId)
            result.endPart()
        }
        if let due = nextExpiryCheck, due <= moment.now {
            nextExpiryCheck = moment.now + settings.offsetsRetentionCheckInterval
            expire(moment, result: &result)
        }
        return result
    }

    /// As in Kafka, a member whose client has disconnected stays in the rebalance until its session timeout.
    package mutating func cancelReply(_ request: RequestNumber) {}

    // MARK: Cluster

    /// Applies a new metadata image: deletes the offsets of deleted topics. `settings` replaces the current ones,
    /// unless it is nil.
    package mutating func applyImage(
        _ image: ClusterImage, changes known: ImageChanges? = nil, settings: GroupSettings? = nil, moment: Moment
    ) -> GroupResult {
        let before = self.image
        let all =
            known.flatMap { $0.previousEndOffset == before.endOffset ? $0 : nil }
            ?? ImageChanges(from: before, to: image)
        let hasNewSettings = settings.map { $0 != self.settings } ?? false
        shared = SharedGroupContext(image: image, settings: settings ?? self.settings)
        var result = GroupResult()
        if !consumer.isEmpty || !share.isEmpty || !streams.isEmpty {
            let changes = TopicChanges(from: before, to: image, changes: all)
            shareTopicsChanged(changes, result: &result, moment: moment)
            // Usually neither topics nor settings have changed: then all groups keep their heartbeat leases.
            if hasNewSettings || !changes.names.isEmpty {
                streamsTopicsChanged(changes, hasNewSettings: hasNewSettings)
                for groupId in consumer.keys.sorted() {
                    let isAffected = consumer[groupId]?.topicsChanged(changes, image: image) ?? false
                    if isAffected || hasNewSettings { handleGroupChange(groupId) }
                }
            }
        }
        applyConfigurations(of: all.groups, from: before, moment: moment, result: &result)
        guard !offsets.isEmpty, !all.deletedTopics.isEmpty else { return result }
        for groupId in offsets.groups.sorted() {
            for id in offsets.partitions(of: groupId) where all.deletedTopics[id.topic] != nil {
                removeOffset(groupId, id: id, result: &result, moment: moment)
                result.endPart()
            }
        }
        return result
    }

    mutating func removeOffset(_ groupId: String, id: TopicPartition, result: inout GroupResult, moment: Moment) {
        let key = OffsetCommitKey {
            $0.group = groupId
            $0.topic = id.topic
            $0.partition = id.partition
        }
        emit(.offset(key, nil), result: &result, moment: moment)
    }
}
