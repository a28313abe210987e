// OffsetFetch and OffsetDelete. The caller translates between topic IDs and names. OffsetCommit is in
// `GroupCoordinator+Commit`.
//
// An offset record is "uncommitted" until it is replicated in `__consumer_offsets`, and "pending" while its transaction
// is open. `offsets` includes uncommitted records; `committedOffsets` does not.

import Basics
import ClusterImage
package import CoordinatorKit
package import KafkaProtocol

extension GroupCoordinator {
    // MARK: Fetch

    /// Handles one group of an OffsetFetch request. With `requiresStable` a partition with a pending transactional
    /// offset gets UNSTABLE_OFFSET_COMMIT (KIP-447), and the response waits for uncommitted offset records. Without it
    /// the response has the committed offsets, and is sent immediately.
    package mutating func fetchOffsets(
        _ requested: OffsetFetchRequest.OffsetFetchRequestGroup, requiresStable: Bool,
        token: ReplyToken<OffsetFetchResponse.OffsetFetchResponseGroup>,
        moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        var response = OffsetFetchResponse.OffsetFetchResponseGroup()
        response.groupId = requested.groupId
        let group = requiresStable ? group(requested.groupId) : committedGroup(requested.groupId)
        if let code = group.validateFetch(requested.memberId, epoch: requested.memberEpoch) {
            response.errorCode = code
            result.isImmediate = !requiresStable
            result.respond(token, reply: response)
            return result
        }
        result.isImmediate = !requiresStable || isReplicated(requested)
        let known = requiresStable ? offsets[requested.groupId] : committedOffsets(of: requested.groupId)
        let topics =
            requested.topics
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
                    let isUnstable =
                        requiresStable && offsets.isPending(requested.groupId, topic: topic.name, partition: index)
                    let found = known[topic.name]?[index].flatMap { $0.matchesTopic(topic.topicId) ? $0 : nil }
                    return partitionResponse(
                        index, found: isUnstable ? nil : found, code: isUnstable ? .unstableOffsetCommit : .none)
                }
            }
        }
        assert(
            !requiresStable || !result.isImmediate || hasOnlyCommitted(response),
            "an immediate response must contain only replicated offsets")
        result.respond(token, reply: response)
        return result
    }

    /// Whether every offset in the response comes from a committed record.
    private func hasOnlyCommitted(_ response: OffsetFetchResponse.OffsetFetchResponseGroup) -> Bool {
        let committed = committedOffsets(of: response.groupId)
        return response.topics.allSatisfy { topic in
            topic.partitions.allSatisfy { found in
                found.committedOffset < 0
                    || found.committedOffset == committed[topic.name]?[found.partitionIndex]?.offset
            }
        }
    }

    /// Whether all changes to the requested offsets are replicated. Open transactions are not considered.
    private func isReplicated(_ requested: OffsetFetchRequest.OffsetFetchRequestGroup) -> Bool {
        let uncommitted = uncommittedPartitions(of: requested.groupId)
        guard !uncommitted.isEmpty, let topics = requested.topics else { return uncommitted.isEmpty }
        return topics.allSatisfy { topic in
            topic.partitionIndexes.allSatisfy { !uncommitted.contains(TopicPartition(topic.name, $0)) }
        }
    }

    private func partitionResponse(
        _ index: Int32, found: CommittedOffset?, code: ErrorCode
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

    /// Handles an OffsetDelete request (KIP-496). The caller has checked that its topics and partitions exist.
    package mutating func deleteOffsets(
        _ request: OffsetDeleteRequest, client: GroupClient, token: ReplyToken<OffsetDeleteResponse>, moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        var response = OffsetDeleteResponse()
        response.errorCode =
            hasExternalMembers(request.groupId, moment: moment) ? .nonEmptyGroup : deletionError(for: request)
        guard response.errorCode == .none else { return .responding(token, reply: response) }
        for topic in request.topics {
            let isSubscribed = isSubscribed(request.groupId, to: topic.name)
            var topicResponse = OffsetDeleteResponse.OffsetDeleteResponseTopic()
            topicResponse.name = topic.name
            for partition in topic.partitions {
                let index = partition.partitionIndex
                topicResponse.partitions.append(
                    OffsetDeleteResponse.OffsetDeleteResponsePartition {
                        $0.partitionIndex = index
                        $0.errorCode = isSubscribed ? .groupSubscribedToTopic : .none
                    })
                let hasOffset =
                    offsets.offset(request.groupId, topic: topic.name, partition: index) != nil
                    || offsets.isPending(request.groupId, topic: topic.name, partition: index)
                if !isSubscribed, hasOffset {
                    removeOffset(
                        request.groupId, id: TopicPartition(topic.name, index), result: &result, moment: moment)
                }
            }
            classicGroups[request.groupId]?.history.recordDeletion(of: topic.name)
            consumerGroups[request.groupId]?.history.recordDeletion(of: topic.name)
            streamsGroups[request.groupId]?.history.recordDeletion(of: topic.name)
            response.topics.append(topicResponse)
        }
        recordOffsetsEvent(
            request.groupId, verb: "deleted", counts: request.topics.map(\.partitions.count), by: client, moment: moment
        )
        result.respond(token, reply: response)
        return result
    }

    /// Whether the group is subscribed to `topic`.
    func isSubscribed(_ groupId: String, to topic: String) -> Bool {
        classicGroups[groupId]?.isSubscribed(to: topic) ?? consumerGroups[groupId]?.isSubscribed(to: topic)
            ?? streamsGroups[groupId]?.isSubscribed(to: topic) ?? false
    }

    private func deletionError(for request: OffsetDeleteRequest) -> ErrorCode {
        if request.groupId.isEmpty { return .invalidGroupId }
        if consumerGroups[request.groupId] != nil || streamsGroups[request.groupId] != nil { return .none }
        guard let group = classicGroups[request.groupId] else { return .groupIdNotFound }
        return group.isEmpty || group.usesConsumerProtocol ? .none : .nonEmptyGroup
    }
}

extension GroupSnapshot {
    /// Returns the error for an OffsetFetch with this member ID and epoch, or nil if it is valid.
    fileprivate func validateFetch(_ memberId: String?, epoch: Int32) -> ErrorCode? {
        switch self {
        case .consumer(let group): group.validateFetch(memberId, epoch: epoch)
        case .streams(let group): group.validateFetch(memberId, epoch: epoch)
        default: nil
        }
    }
}

extension CommittedOffset {
    /// False if the offset belongs to a different topic with the same name. A zero topic ID matches any topic.
    fileprivate func matchesTopic(_ requested: Uuid) -> Bool {
        topicId == .zero || requested == .zero || topicId == requested
    }
}
