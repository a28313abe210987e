// Expiry of offsets and of groups without offsets (KIP-211). An offset expires `offsets.retention.minutes` after its commit,
// unless the group subscribes to its topic, or its subscriptions are not known. In a classic group without members the time
// counts from when the last member left. After the wall clock has jumped ahead, `Moment.expiryClock` stays behind for a while,
// since expired offsets are lost for good. Marks of dead letters live as long as their topic.

import Basics
import ClusterImage
import Coordination
import WireProtocol

extension GroupCoordinator {
    /// Deletes expired offsets and groups.
    mutating func expire(_ moment: Moment, _ result: inout GroupResult) {
        for groupId in groupIds {
            let isEmpty = classic[groupId].map { $0.isEmpty && $0.pendingMembers.isEmpty } ?? consumer[groupId]?.isEmpty
            guard expireOffsets(of: groupId, moment, &result), isEmpty ?? streams[groupId]?.isEmpty ?? false else { continue }
            removeRecord(groupId, &result, moment)
            result.endPart()
        }
    }

    /// Deletes offsets of topics that were deleted while nobody coordinated the groups. A topic may have the same name since.
    mutating func removeFormerOffsets(_ result: inout GroupResult, _ moment: Moment) {
        for groupId in offsets.groups.sorted() {
            for (topic, partitions) in offsets[groupId].sorted(by: { $0.key < $1.key }) {
                let current = image.topicIds[topic]
                for (partition, offset) in partitions.sorted(by: { $0.key < $1.key })
                where offset.topicId != .zero && offset.topicId != current && !offsets.isPending(groupId, topic, partition) {
                    removeOffset(groupId, TopicPartition(topic, partition), &result, moment)
                    result.endPart()
                }
            }
        }
    }

    /// Deletes the expired offsets of a group. Returns whether it has no offsets left.
    private mutating func expireOffsets(of groupId: String, _ moment: Moment, _ result: inout GroupResult) -> Bool {
        let known = offsets[groupId]
        var count = 0
        var isAllGone = !offsets.hasOpenTransactions(groupId)
        for topic in known.keys.sorted() {
            for (partition, offset) in (known[topic] ?? [:]).sorted(by: { $0.key < $1.key }) {
                let isOld =
                    !isSubscribed(groupId, to: topic) && !marksDeadLetters(groupId, of: topic)
                    && isExpired(offset, of: groupId, moment)
                    && !offsets.isPending(groupId, topic, partition)
                if isOld {
                    count += 1
                    removeOffset(groupId, TopicPartition(topic, partition), &result, moment)
                    result.endPart()
                } else {
                    isAllGone = false
                }
            }
        }
        if count > 0 { recordEvent(groupId, .offsetsExpired, "\(count) offsets were older than their retention", moment) }
        return isAllGone
    }

    /// Whether the offsets of the group say which dead letters of `topic` were brought back. Without them all would come back again.
    private func marksDeadLetters(_ groupId: String, of topic: String) -> Bool {
        groupId == RedriveGroup.name(of: topic) && classic[groupId]?.protocolType == nil && consumer[groupId] == nil
            && streams[groupId] == nil
    }

    private func isExpired(_ offset: CommittedOffset, of groupId: String, _ moment: Moment) -> Bool {
        guard let since = ageStart(of: offset, groupId) else { return false }
        if let expireTime = offset.expireTime { return moment.expiryClock >= expireTime }
        // Timestamps in the log may come from any clock: the difference may overflow.
        let (age, isTooFar) = moment.expiryClock.milliseconds.subtractingReportingOverflow(since.milliseconds)
        return isTooFar ? since < moment.expiryClock : age >= settings.offsetsRetention.wholeMilliseconds
    }

    /// The time from which the age of an offset counts; nil if it cannot expire now.
    private func ageStart(of offset: CommittedOffset, _ groupId: String) -> Timestamp? {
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
