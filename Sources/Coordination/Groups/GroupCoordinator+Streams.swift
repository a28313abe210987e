// Streams group (KIP-1071) handling in the coordinator: heartbeats, descriptions and internal topic creation results.
//
// An empty classic group becomes a streams group when a streams member joins, and vice versa. Its offsets are
// preserved. No other group type converts to or from a streams group.

import Basics
import ClusterImage
package import CoordinatorKit
package import KafkaProtocol

extension GroupCoordinator {
    /// Applies a streams group record. Replaces any classic group with the same ID, which either held only offsets or
    /// was converted.
    mutating func replayStreams(_ record: StreamsRecord, of groupId: String) {
        if record.isTombstone, streamsGroups[groupId] == nil { return }
        classicGroups[groupId] = nil
        streamsGroups[groupId, default: StreamsGroup(id: groupId)].replay(record)
        if streamsGroups[groupId]?.isDeleted ?? false { streamsGroups[groupId] = nil }
    }

    /// The streams group's live state, including uncommitted records.
    package func streamsGroup(_ groupId: String) -> StreamsGroup? { streamsGroups[groupId] }

    // MARK: Heartbeat

    /// Handles a StreamsGroupHeartbeat request. The first one creates the group. If nothing changed, the reply has a
    /// lease, which lets the connection repeat the response without involving the coordinator.
    package mutating func streamsGroupHeartbeat(
        _ request: StreamsGroupHeartbeatRequest, client: GroupClient, token: ReplyToken<StreamsHeartbeatReply>,
        moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let groupId = request.groupId
        let context = context(moment).forGroup(request.groupId)
        var reply = mutateGroup(groupId, result: &result) { core, result in
            do throws(GroupError) {
                try StreamsGroup.check(request, client: client, settings: context.settings)
                if let reply = try core.streamsGroups[groupId]?.heartbeat(
                    request, client: client, context: context, result: &result)
                {
                    return reply
                }
                return try core.createStreamsGroup(request, client: client, context: context, result: &result)
            } catch {
                return StreamsHeartbeatReply(
                    response: .init {
                        $0.errorCode = error.code
                        $0.errorMessage = error.message
                    })
            }
        }
        let response = reply.response
        let affectsGroup = request.shutdownApplication || request.memberEpoch == ConsumerGroupMember.joinEpoch
        if affectsGroup || !result.records.isEmpty {
            handleGroupChange(groupId)
        } else {
            updateDeadline(groupId)
        }
        result.respond(token, reply: reply)
        guard !response.errorCode.isError, response.memberEpoch > 0, response.memberEpoch == request.memberEpoch,
            response.status == [], response.activeTasks == nil, response.partitionsByUserEndpoint == nil
        else { return result }
        reply.lease = grantLease(
            groupId, memberId: request.memberId, limit: context.nextPauseCheck ?? .distantFuture, result: result,
            moment: moment)
        result.replaceReply(to: token, by: reply)
        return result
    }

    /// Creates a streams group with this member, unless the request is rejected.
    private mutating func createStreamsGroup(
        _ request: StreamsGroupHeartbeatRequest, client: GroupClient, context: GroupContext, result: inout GroupResult
    ) throws(GroupError) -> StreamsHeartbeatReply {
        let groupId = request.groupId
        let isJoining = request.memberEpoch == ConsumerGroupMember.joinEpoch
        guard !exists(groupId) || isJoining && classicGroups[groupId]?.isEmpty == true else {
            throw .wrongGroupType(groupId, expected: "streams")
        }
        guard isJoining else {
            throw GroupError(
                .groupIdNotFound,
                message: "\(request.memberEpoch < 0 ? "Group" : "Streams group") \(groupId) not found.")
        }
        guard canCreateGroup || classicGroups[groupId] != nil else { throw GroupError(.coordinatorNotAvailable) }
        var group = StreamsGroup(id: groupId)
        var staged = GroupResult()
        group.history = history(groupId)
        let reply = try group.heartbeat(request, client: client, context: context, result: &staged)
        if classicGroups[groupId] != nil {
            emit(.classicGroup(GroupMetadataKey { $0.group = groupId }, nil), result: &result, moment: context.moment)
        }
        result.records += staged.records
        streamsGroups[groupId] = group
        return reply
    }

    /// Records the outcome of internal topic creation. `failures` lists the topics that could not be created.
    package mutating func endTopicCreation(
        of groupId: String, failures: [(topic: String, reason: String)], token: ReplyToken<Void>
    ) -> GroupResult {
        streamsGroups[groupId]?.endCreation(failures)
        return .responding(token, reply: (), isImmediate: true)
    }

    /// Makes affected groups re-evaluate topics and settings on their next heartbeat.
    mutating func streamsTopicsChanged(_ changes: TopicChanges, hasNewSettings: Bool) {
        for groupId in streamsGroups.keys.sorted() {
            let isAffected = streamsGroups[groupId]?.topicsChanged(changes) ?? false
            if isAffected || hasNewSettings { handleGroupChange(groupId) }
        }
    }

    /// Deletes a streams group if it is empty, but keeps its offsets.
    mutating func removeEmptyStreamsGroup(_ groupId: String, result: inout GroupResult) {
        guard streamsGroups[groupId]?.isEmpty ?? false else { return }
        committedView.savePrevious(groupId, group: group(groupId))
        streamsGroups[groupId]?.delete(&result)
        streamsGroups[groupId] = nil
    }

    // MARK: Description

    /// Handles one group of a StreamsGroupDescribe request. Only committed state is described.
    package mutating func describeStreamsGroup(
        _ groupId: String, wantsTopologyDescription: Bool,
        token: ReplyToken<StreamsGroupDescribeResponse.DescribedGroup>
    ) -> GroupResult {
        var described: StreamsGroupDescribeResponse.DescribedGroup
        switch committedGroup(groupId) {
        case _ where groupId.isEmpty: described = .init(groupId, code: .invalidGroupId)
        case .streams(let group):
            described = group.described
            // Status 1 means that no topology description is stored.
            if wantsTopologyDescription { described.topologyDescriptionStatus = 1 }
        case let other: described = other.notFound(groupId, as: "streams")
        }
        return .responding(token, reply: described, isImmediate: true)
    }
}
