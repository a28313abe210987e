// OffsetFetch and OffsetDelete. The caller has replaced topic ids by names, and does the reverse with the response. OffsetCommit
// is in `GroupCoordinator+Commit`.

import Basics
import ClusterImage
package import Coordination
package import WireProtocol

extension GroupCoordinator {
    // MARK: Fetch

    /// Decides the part of an OffsetFetch request for one group. With `requiresStable` a partition with a pending transactional
    /// offset gets UNSTABLE_OFFSET_COMMIT (KIP-447), and the response waits for uncommitted offset records. Without it the
    /// response has the committed offsets, and is sent at once.
    package mutating func fetchOffsets(
        _ asked: OffsetFetchRequest.OffsetFetchRequestGroup, requiresStable: Bool,
        _ token: ReplyToken<OffsetFetchResponse.OffsetFetchResponseGroup>,
        _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        var response = OffsetFetchResponse.OffsetFetchResponseGroup()
        response.groupId = asked.groupId
        let group = requiresStable ? group(asked.groupId) : committedGroup(asked.groupId)
        if let code = group.validateFetch(asked.memberId, epoch: asked.memberEpoch) {
            response.errorCode = code
            result.isImmediate = !requiresStable
            result.answer(token, response)
            return result
        }
        result.isImmediate = !requiresStable || isStable(asked)
        let known = requiresStable ? offsets[asked.groupId] : committedOffsets(of: asked.groupId)
        let topics =
            asked.topics
            ?? known.keys.sorted().map { name in
                OffsetFetchRequest.OffsetFetchRequestTopics {
                    $0.name = name
                    $0.topicId = image.topicIds[name] ?? .zero
                    $0.partitionIndexes = (known[name] ?? [:]).keys.sorted()
                }
            }
        response.topics = topics.map { topic in
            OffsetFetchResponse.OffsetFetchResponseTopics {
                $0.name = topic.name
                $0.topicId = topic.topicId
                $0.partitions = topic.partitionIndexes.map { index in
                    let isUnstable = requiresStable && offsets.isPending(asked.groupId, topic.name, index)
                    let found = known[topic.name]?[index].flatMap { $0.isOf(topic.topicId) ? $0 : nil }
                    return fetched(index, isUnstable ? nil : found, isUnstable ? .unstableOffsetCommit : .none)
                }
            }
        }
        assert(!requiresStable || !result.isImmediate || hasOnlyCommitted(response), "a response has only committed offsets")
        result.answer(token, response)
        return result
    }

    /// Whether the response has the committed offset of each partition.
    private func hasOnlyCommitted(_ response: OffsetFetchResponse.OffsetFetchResponseGroup) -> Bool {
        let committed = committedOffsets(of: response.groupId)
        return response.topics.allSatisfy { topic in
            topic.partitions.allSatisfy { found in
                found.committedOffset < 0 || found.committedOffset == committed[topic.name]?[found.partitionIndex]?.offset
            }
        }
    }

    /// Whether none of the requested offsets has an uncommitted change.
    private func isStable(_ asked: OffsetFetchRequest.OffsetFetchRequestGroup) -> Bool {
        let uncommitted = uncommittedPartitions(of: asked.groupId)
        guard !uncommitted.isEmpty, let topics = asked.topics else { return uncommitted.isEmpty }
        return topics.allSatisfy { topic in
            topic.partitionIndexes.allSatisfy { !uncommitted.contains(TopicPartition(topic.name, $0)) }
        }
    }

    private func fetched(
        _ index: Int32, _ found: CommittedOffset?, _ code: ErrorCode
    ) -> OffsetFetchResponse.OffsetFetchResponsePartitions {
        OffsetFetchResponse.OffsetFetchResponsePartitions {
            $0.partitionIndex = index
            $0.committedOffset = found?.offset ?? -1
            $0.committedLeaderEpoch = found?.leaderEpoch ?? -1
            $0.metadata = found?.metadata ?? ""
            $0.errorCode = code
        }
    }

    // MARK: Deletion

    /// Decides an OffsetDelete request (KIP-496). The caller has checked that its topics and partitions exist.
    package mutating func deleteOffsets(
        _ request: OffsetDeleteRequest, _ client: GroupClient, _ token: ReplyToken<OffsetDeleteResponse>, _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        var response = OffsetDeleteResponse()
        response.errorCode = deletionError(for: request)
        guard response.errorCode == .none else { return .answering(token, response) }
        for topic in request.topics {
            let isSubscribed = isSubscribed(request.groupId, to: topic.name)
            var done = OffsetDeleteResponse.OffsetDeleteResponseTopic()
            done.name = topic.name
            for partition in topic.partitions {
                let index = partition.partitionIndex
                done.partitions.append(
                    OffsetDeleteResponse.OffsetDeleteResponsePartition {
                        $0.partitionIndex = index
                        $0.errorCode = isSubscribed ? .groupSubscribedToTopic : .none
                    })
                let isThere =
                    offsets.offset(request.groupId, topic.name, index) != nil
                    || offsets.isPending(request.groupId, topic.name, index)
                if !isSubscribed, isThere {
                    removeOffset(request.groupId, TopicPartition(topic.name, index), &result, moment)
                }
            }
            classic[request.groupId]?.history.recordDeletion(of: topic.name)
            consumer[request.groupId]?.history.recordDeletion(of: topic.name)
            streams[request.groupId]?.history.recordDeletion(of: topic.name)
            response.topics.append(done)
        }
        recordOffsets(request.groupId, "deleted", request.topics.map(\.partitions.count), by: client, moment)
        result.answer(token, response)
        return result
    }

    /// Whether the group is subscribed to `topic`.
    func isSubscribed(_ groupId: String, to topic: String) -> Bool {
        classic[groupId]?.isSubscribed(to: topic) ?? consumer[groupId]?.isSubscribed(to: topic)
            ?? streams[groupId]?.isSubscribed(to: topic) ?? false
    }

    private func deletionError(for request: OffsetDeleteRequest) -> ErrorCode {
        if request.groupId.isEmpty { return .invalidGroupId }
        if consumer[request.groupId] != nil || streams[request.groupId] != nil { return .none }
        guard let group = classic[request.groupId] else { return .groupIdNotFound }
        return group.isEmpty || group.usesConsumerProtocol ? .none : .nonEmptyGroup
    }
}

extension FormerGroup {
    /// Why a sender with this member id and epoch may not fetch offsets; nil if it may.
    fileprivate func validateFetch(_ memberId: String?, epoch: Int32) -> ErrorCode? {
        switch self {
        case .consumer(let group): group.validateFetch(memberId, epoch: epoch)
        case .streams(let group): group.validateFetch(memberId, epoch: epoch)
        default: nil
        }
    }
}

extension CommittedOffset {
    /// Whether the offset is of the requested topic, and not of another one with the same name.
    fileprivate func isOf(_ asked: Uuid) -> Bool { topicId == .zero || asked == .zero || topicId == asked }
}
