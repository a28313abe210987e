// The group coordinator of one partition of `__consumer_offsets`: the groups whose ids belong to it, and their offsets. The files
// beside this one decide the requests.
//
// Rule: a decision emits each record, which is replayed at once, so that the state is always what the log will say. A group
// without members that only stores offsets has no record of its own: its offsets are enough.

package import Basics
import Bytes
package import ClusterImage
package import Coordination
import Records
import WireProtocol

/// The state of one partition of `__consumer_offsets`.
package struct GroupCoordinator: CoordinatorCore {
    /// The most groups of one partition.
    static let groupsMax = 1_000_000

    private var shared: SharedGroupContext
    var classic: [String: ClassicGroup] = [:]
    var consumer: [String: ConsumerGroup] = [:]
    var share: [String: ShareGroup] = [:]
    var streams: [String: StreamsGroup] = [:]
    var sharesByTopic = TopicIndex()
    var offsets = OffsetStore()
    var view = CommittedView()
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

    func context(_ moment: Moment) -> GroupContext { GroupContext(shared, moment) }

    // MARK: Replay

    package mutating func replay(_ record: GroupRecord, _ moment: Moment) {
        switch record {
        case .offset(let key, let value): replay(key, value, transaction: nil, moment)
        case .classicGroup(let key, let value):
            classic[key.group] = value.map { ClassicGroup(id: key.group, $0) }
            if value != nil { (consumer[key.group], streams[key.group]) = (nil, nil) }
        case .consumerGroup, .partitionMetadata, .member, .target, .memberTarget, .memberCurrent, .pattern:
            replayConsumer(record)
        case .shareGroup, .shareMember, .shareTarget, .shareMemberTarget, .shareMemberCurrent, .sharePartitions:
            replayShare(record)
        case .streams(let groupId, let record): replayStreams(record, of: groupId)
        case .other: break
        }
    }

    package mutating func replay(_ record: GroupRecord, ofTransaction producerId: Int64, _ moment: Moment) {
        guard case .offset(let key, let value) = record else { return replay(record, moment) }
        replay(key, value, transaction: producerId, moment)
    }

    private mutating func replay(
        _ key: OffsetCommitKey, _ value: OffsetCommitValue?, transaction producerId: Int64?, _ moment: Moment
    ) {
        guard let value else { return offsets.remove(key) }
        if !exists(key.group) { classic[key.group] = ClassicGroup(id: key.group, moment) }
        offsets.put(key, value, transaction: producerId)
    }

    package mutating func endTransaction(of producerId: Int64, isCommitted: Bool, _ moment: Moment) {
        offsets.endTransaction(of: producerId, isCommitted: isCommitted)
    }

    /// Adds a record to the result, and applies it at once. It may belong to the transaction of a producer.
    mutating func emit(
        _ record: GroupRecord, ofTransaction producerId: Int64? = nil, _ result: inout GroupResult, _ moment: Moment
    ) {
        keepFormer(of: record)
        if let producerId { replay(record, ofTransaction: producerId, moment) } else { replay(record, moment) }
        result.records.append(record)
    }

    // MARK: Groups

    /// Whether there is a group with this id, of any kind.
    func exists(_ groupId: String) -> Bool {
        classic[groupId] != nil || consumer[groupId] != nil || share[groupId] != nil || streams[groupId] != nil
    }

    /// Whether there may be another group.
    var hasRoom: Bool { classic.count + consumer.count + share.count + streams.count < GroupCoordinator.groupsMax }

    /// The ids of all groups, sorted.
    var groupIds: [String] { (Array(classic.keys) + Array(consumer.keys) + Array(share.keys) + Array(streams.keys)).sorted() }

    /// Sets the deadline of a group that has changed, and ends its heartbeat leases: their responses may be wrong now.
    mutating func handleGroupChange(_ groupId: String) {
        endLeases(groupId)
        updateDeadline(groupId)
    }

    /// Sets the deadline of a group that has only recorded heartbeats.
    mutating func updateDeadline(_ groupId: String) {
        let deadline = classic[groupId]?.nextDeadline ?? consumer[groupId]?.nextDeadline
        setDeadline(groupId, deadline ?? share[groupId]?.nextDeadline ?? streams[groupId]?.nextDeadline)
    }

    mutating func setDeadline(_ groupId: String, _ deadline: Instant?) { deadlines.set(groupId, deadline) }

    // MARK: Time

    package mutating func loaded(_ moment: Moment) -> GroupResult {
        var result = GroupResult()
        let context = context(moment)
        for groupId in groupIds {
            classic[groupId]?.loaded(context, &result)
            consumer[groupId]?.loaded(context)
            streams[groupId]?.loaded(context.forGroup(groupId))
            changeShare(groupId, &result) { $0.loaded(context, &$1) }
            applyPause(groupId, context, isLoading: true, &result)
            handleGroupChange(groupId)
            result.endPart()
        }
        removeFormerOffsets(&result, moment)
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
            guard isDue(groupId, moment.now) else {
                updateDeadline(groupId)
                continue
            }
            endLeases(groupId)
            if share[groupId] != nil {
                changeShare(groupId, &result) { $0.tick(context, &$1) }
                continue
            }
            changing(groupId, &result) { core, result in
                core.classic[groupId]?.tick(context, &result)
                core.streams[groupId]?.tick(context.forGroup(groupId), &result)
                let became = core.consumer[groupId]?.tick(context, &result)
                core.becomeClassic(groupId, became ?? nil, context, &result)
            }
            handleGroupChange(groupId)
            result.endPart()
        }
        if let due = nextExpiryCheck, due <= moment.now {
            nextExpiryCheck = moment.now + settings.offsetsRetentionCheckInterval
            expire(moment, &result)
        }
        return result
    }

    /// As in Kafka, a member whose client has disconnected stays in the rebalance until its session timeout.
    package mutating func cancelReply(_ request: RequestNumber) {}

    // MARK: Cluster

    /// Applies a new metadata image: deletes the offsets of deleted topics. `settings` replaces the present ones, unless it is
    /// nil.
    package mutating func applyImage(
        _ image: ClusterImage, changes known: ImageChanges? = nil, settings: GroupSettings? = nil, _ moment: Moment
    ) -> GroupResult {
        let before = self.image
        let all = known.flatMap { $0.since == before.endOffset ? $0 : nil } ?? ImageChanges(from: before, to: image)
        let hasNewSettings = settings.map { $0 != self.settings } ?? false
        shared = SharedGroupContext(image: image, settings: settings ?? self.settings)
        var result = GroupResult()
        if !consumer.isEmpty || !share.isEmpty || !streams.isEmpty {
            let changes = TopicChanges(from: before, to: image, all)
            shareTopicsChanged(changes, &result, moment)
            // Usually neither topics nor settings have changed: then all groups keep their heartbeat leases.
            if hasNewSettings || !changes.names.isEmpty {
                streamsTopicsChanged(changes, hasNewSettings: hasNewSettings)
                for groupId in consumer.keys.sorted() {
                    let isAffected = consumer[groupId]?.topicsChanged(changes, image) ?? false
                    if isAffected || hasNewSettings { handleGroupChange(groupId) }
                }
            }
        }
        applyConfigurations(of: all.groups, from: before, moment, &result)
        guard !offsets.isEmpty, !all.deleted.isEmpty else { return result }
        for groupId in offsets.groups.sorted() {
            for id in offsets.partitions(of: groupId) where all.deleted[id.topic] != nil {
                removeOffset(groupId, id, &result, moment)
                result.endPart()
            }
        }
        return result
    }

    mutating func removeOffset(_ groupId: String, _ id: TopicPartition, _ result: inout GroupResult, _ moment: Moment) {
        let key = OffsetCommitKey {
            $0.group = groupId
            $0.topic = id.topic
            $0.partition = id.partition
        }
        emit(.offset(key, nil), &result, moment)
    }
}
