// Streams groups in the coordinator (KIP-1071): heartbeats, descriptions, and the end of an attempt to create topics.
//
// Rule: a classic group without members becomes a streams group when a member of that kind joins, and the other way round. Its offsets
// stay. No other group changes to or from a streams group.

import Basics
import ClusterImage
package import Coordination
package import WireProtocol

extension GroupCoordinator {
    /// Applies a record of a streams group. It replaces a classic group with the same id, which has only offsets or was converted.
    mutating func replayStreams(_ record: StreamsRecord, of groupId: String) {
        if record.isTombstone, streams[groupId] == nil { return }
        classic[groupId] = nil
        streams[groupId, default: StreamsGroup(id: groupId)].replay(record)
        if streams[groupId]?.isDeleted ?? false { streams[groupId] = nil }
    }

    /// The streams group with all uncommitted records.
    package func streamsGroup(_ groupId: String) -> StreamsGroup? { streams[groupId] }

    // MARK: Heartbeat

    /// Decides a StreamsGroupHeartbeat request, and grants a lease if possible. The first one creates the group.
    package mutating func streamsGroupHeartbeat(
        _ request: StreamsGroupHeartbeatRequest, _ client: GroupClient, _ token: ReplyToken<StreamsHeartbeatReply>, _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let (groupId, context) = (request.groupId, context(moment).forGroup(request.groupId))
        var reply = changing(groupId, &result) { core, result in
            do throws(GroupError) {
                try StreamsGroup.check(request, client, context.settings)
                if let reply = try core.streams[groupId]?.heartbeat(request, client, context, &result) { return reply }
                return try core.beginStreamsGroup(request, client, context, &result)
            } catch {
                return StreamsHeartbeatReply(response: .init { ($0.errorCode, $0.errorMessage) = (error.code, error.message) })
            }
        }
        let response = reply.response
        let isNews = request.shutdownApplication || request.memberEpoch == ConsumerGroupMember.joining
        isNews || !result.records.isEmpty ? handleGroupChange(groupId) : updateDeadline(groupId)
        result.answer(token, reply)
        guard !response.errorCode.isError, response.memberEpoch > 0, response.memberEpoch == request.memberEpoch,
            response.status == [], response.activeTasks == nil, response.partitionsByUserEndpoint == nil
        else { return result }
        reply.lease = grantLease(groupId, request.memberId, context.pauseCheck ?? .distantFuture, result, moment)
        result.replaceReply(to: token, by: reply)
        return result
    }

    /// Creates a streams group with this member, unless the request is rejected.
    private mutating func beginStreamsGroup(
        _ request: StreamsGroupHeartbeatRequest, _ client: GroupClient, _ context: GroupContext, _ result: inout GroupResult
    ) throws(GroupError) -> StreamsHeartbeatReply {
        let (groupId, isJoining) = (request.groupId, request.memberEpoch == ConsumerGroupMember.joining)
        guard !exists(groupId) || isJoining && classic[groupId]?.isEmpty == true else {
            throw .otherKind(groupId, than: "streams")
        }
        guard isJoining else {
            throw GroupError(.groupIdNotFound, "\(request.memberEpoch < 0 ? "Group" : "Streams group") \(groupId) not found.")
        }
        guard hasRoom || classic[groupId] != nil else { throw GroupError(.coordinatorNotAvailable) }
        var (group, trial) = (StreamsGroup(id: groupId), GroupResult())
        group.history = history(groupId)
        let reply = try group.heartbeat(request, client, context, &trial)
        if classic[groupId] != nil { emit(.classicGroup(GroupMetadataKey { $0.group = groupId }, nil), &result, context.moment) }
        result.records += trial.records
        streams[groupId] = group
        return reply
    }

    /// Handles the end of an attempt to create internal topics. `failures` has those that are still missing.
    package mutating func endTopicCreation(
        of groupId: String, failures: [(topic: String, reason: String)], _ token: ReplyToken<Void>
    ) -> GroupResult {
        streams[groupId]?.endCreation(failures)
        return .answering(token, (), isImmediate: true)
    }

    /// Lets the next heartbeats look at changed topics or settings.
    mutating func streamsTopicsChanged(_ changes: TopicChanges, hasNewSettings: Bool) {
        for groupId in streams.keys.sorted() {
            let isAffected = streams[groupId]?.topicsChanged(changes) ?? false
            if isAffected || hasNewSettings { handleGroupChange(groupId) }
        }
    }

    /// Deletes a streams group if it is empty. Its offsets stay.
    mutating func removeEmptyStreamsGroup(_ groupId: String, _ result: inout GroupResult) {
        guard streams[groupId]?.isEmpty ?? false else { return }
        view.keep(groupId, group(groupId))
        streams[groupId]?.delete(&result)
        streams[groupId] = nil
    }

    // MARK: Description

    /// Decides the part of a StreamsGroupDescribe request for one group. The description has the committed state only.
    package mutating func describeStreamsGroup(
        _ groupId: String, wantsTopologyDescription: Bool, _ token: ReplyToken<StreamsGroupDescribeResponse.DescribedGroup>
    ) -> GroupResult {
        var described: StreamsGroupDescribeResponse.DescribedGroup
        switch committedGroup(groupId) {
        case _ where groupId.isEmpty: described = .init(groupId, .invalidGroupId)
        case .streams(let group):
            described = group.described
            // 1 says that none is stored.
            if wantsTopologyDescription { described.topologyDescriptionStatus = 1 }
        case let other: described = other.notFound(groupId, as: "streams")
        }
        return .answering(token, described, isImmediate: true)
    }
}
