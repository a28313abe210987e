// Streams groups in the coordinator (KIP-1071): heartbeats, descriptions, and the end of an attempt to create topics.
//
// A classic group without members becomes a streams group when a member of that kind joins, and the other way round.
// Its offsets stay. No other group changes to or from a streams group.

import Basics
import ClusterImage
package import CoordinatorKit
package import KafkaProtocol

extension GroupCoordinator {
    /// Applies a record of a streams group. It replaces a classic group with the same ID, which has only offsets or was
    /// converted.
    mutating func replayStreams(_ record: StreamsRecord, of groupId: String) {
        if record.isTombstone, streams[groupId] == nil { return }
        classic[groupId] = nil
        streams[groupId, default: StreamsGroup(id: groupId)].replay(record)
        if streams[groupId]?.isDeleted ?? false { streams[groupId] = nil }
    }

    /// The streams group with all uncommitted records.
    package func streamsGroup(_ groupId: String) -> StreamsGroup? { streams[groupId] }

    // MARK: Heartbeat

    /// Handles a StreamsGroupHeartbeat request, and grants a lease if possible. The first one creates the group.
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
                if let reply = try core.streams[groupId]?.heartbeat(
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
        let affectsGroup = request.shutdownApplication || request.memberEpoch == ConsumerGroupMember.joining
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
            groupId, memberId: request.memberId, limit: context.pauseCheck ?? .distantFuture, result: result,
            moment: moment)
        result.replaceReply(to: token, by: reply)
        return result
    }

    /// Creates a streams group with this member, unless the request is rejected.
    private mutating func createStreamsGroup(
        _ request: StreamsGroupHeartbeatRequest, client: GroupClient, context: GroupContext, result: inout GroupResult
    ) throws(GroupError) -> StreamsHeartbeatReply {
        let groupId = request.groupId
        let isJoining = request.memberEpoch == ConsumerGroupMember.joining
        guard !exists(groupId) || isJoining && classic[groupId]?.isEmpty == true else {
            throw .wrongGroupType(groupId, than: "streams")
        }
        guard isJoining else {
            throw GroupError(
                .groupIdNotFound,
                message: "\(request.memberEpoch < 0 ? "Group" : "Streams group") \(groupId) not found.")
        }
        guard hasCapacity || classic[groupId] != nil else { throw GroupError(.coordinatorNotAvailable) }
        var group = StreamsGroup(id: groupId)
        var trial = GroupResult()
        group.history = history(groupId)
        let reply = try group.heartbeat(request, client: client, context: context, result: &trial)
        if classic[groupId] != nil {
            emit(.classicGroup(GroupMetadataKey { $0.group = groupId }, nil), result: &result, moment: context.moment)
        }
        result.records += trial.records
        streams[groupId] = group
        return reply
    }

    /// Handles the end of an attempt to create internal topics. `failures` has those that are still missing.
    package mutating func endTopicCreation(
        of groupId: String, failures: [(topic: String, reason: String)], token: ReplyToken<Void>
    ) -> GroupResult {
        streams[groupId]?.endCreation(failures)
        return .responding(token, reply: (), isImmediate: true)
    }

    /// Lets the next heartbeats look at changed topics or settings.
    mutating func streamsTopicsChanged(_ changes: TopicChanges, hasNewSettings: Bool) {
        for groupId in streams.keys.sorted() {
            let isAffected = streams[groupId]?.topicsChanged(changes) ?? false
            if isAffected || hasNewSettings { handleGroupChange(groupId) }
        }
    }

    /// Deletes a streams group if it is empty. Its offsets stay.
    mutating func removeEmptyStreamsGroup(_ groupId: String, result: inout GroupResult) {
        guard streams[groupId]?.isEmpty ?? false else { return }
        committedView.savePrevious(groupId, group: group(groupId))
        streams[groupId]?.delete(&result)
        streams[groupId] = nil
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
