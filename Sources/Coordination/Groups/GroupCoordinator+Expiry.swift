// Expiry of offsets, and of groups left without offsets (KIP-211). An offset expires `offsets.retention.minutes` after
// its commit, unless the group subscribes to its topic or the subscriptions are unknown. In an empty classic group,
// retention starts when the last member leaves.
//
// Expiry is irreversible, so `Moment.expiryClock` lags for a while after the wall clock jumps forward. Offsets that
// track dead-letter redrive progress are kept as long as their topic exists.

import Basics
import ClusterImage
import CoordinatorKit
import KafkaProtocol

extension GroupCoordinator {
    /// Deletes expired offsets and groups.
    mutating func expire(_ moment: Moment, result: inout GroupResult) {
        for groupId in groupIds {
            let isEmpty = classic[groupId].map { $0.isEmpty && $0.pendingMembers.isEmpty } ?? consumer[groupId]?.isEmpty
            guard expireOffsets(of: groupId, moment: moment, result: &result),
                isEmpty ?? streams[groupId]?.isEmpty ?? false
            else { continue }
            removeRecord(groupId, result: &result, moment: moment)
            result.endPart()
        }
    }

    /// Deletes the offsets of topics that were deleted while the groups had no coordinator. A topic may have been
    /// recreated with the same name.
    mutating func removeOffsetsOfDeletedTopics(_ result: inout GroupResult, moment: Moment) {
        for groupId in offsets.groups.sorted() {
            for (topic, partitions) in offsets[groupId].sorted(by: { $0.key < $1.key }) {
                let current = image.topicIds[topic]
                for (partition, offset) in partitions.sorted(by: { $0.key < $1.key })
                where offset.topicId != .zero && offset.topicId != current
                    && !offsets.isPending(groupId, topic: topic, partition: partition)
                {
                    removeOffset(groupId, id: TopicPartition(topic, partition), result: &result, moment: moment)
                    result.endPart()
                }
            }
        }
    }

    /// Deletes the expired offsets of a group. Returns whether it has no offsets left.
    private mutating func expireOffsets(of groupId: String, moment: Moment, result: inout GroupResult) -> Bool {
        let known = offsets[groupId]
        var count = 0
        var isAllGone = !offsets.hasOpenTransactions(groupId)
        for topic in known.keys.sorted() {
            for (partition, offset) in (known[topic] ?? [:]).sorted(by: { $0.key < $1.key }) {
                let isOld =
                    !isSubscribed(groupId, to: topic) && !tracksRedrive(groupId, of: topic)
                    && isExpired(offset, of: groupId, moment: moment)
                    && !offsets.isPending(groupId, topic: topic, partition: partition)
                if isOld {
                    count += 1
                    removeOffset(groupId, id: TopicPartition(topic, partition), result: &result, moment: moment)
                    result.endPart()
                } else {
                    isAllGone = false
                }
            }
        }
        if count > 0 {
            recordEvent(
                groupId, kind: .offsetsExpired, reason: "\(count) offsets were older than their retention",
                moment: moment)
        }
        return isAllGone
    }

    /// Whether the group's offsets record which dead letters in `topic` have been redriven. If they expired, all would
    /// be redriven again.
    private func tracksRedrive(_ groupId: String, of topic: String) -> Bool {
        groupId == RedriveGroup.name(of: topic) && classic[groupId]?.protocolType == nil && consumer[groupId] == nil
            && streams[groupId] == nil
    }

    private func isExpired(_ offset: CommittedOffset, of groupId: String, moment: Moment) -> Bool {
        guard let since = ageStart(of: offset, groupId: groupId) else { return false }
        if let expireTime = offset.expireTime { return moment.expiryClock >= expireTime }
        // Timestamps in the log may come from any clock: the difference may overflow.
        let (age, didOverflow) = moment.expiryClock.milliseconds.subtractingReportingOverflow(since.milliseconds)
        return didOverflow ? since < moment.expiryClock : age >= settings.offsetsRetention.wholeMilliseconds
    }

    /// The time from which the age of an offset counts; nil if it cannot expire now.
    private func ageStart(of offset: CommittedOffset, groupId: String) -> Timestamp? {
        guard let group = classic[groupId] else { return offset.commitTime }
        if group.protocolType == nil {
            return offset.commitTime
        } else if group.isEmpty {
            return group.stateSince ?? offset.commitTime
        } else if group.usesConsumerProtocol, group.subscribedTopics != nil, group.state == .stable {
            return offset.commitTime
        }
        return nil
    }
}
