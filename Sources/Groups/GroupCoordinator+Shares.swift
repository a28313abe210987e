// Share groups in the coordinator (KIP-932): heartbeats, descriptions, and changes of the states that the share coordinator has
// for a group.
//
// Rule: a group never changes from or to a share group, not even an empty one. The group first writes what it wants, then asks
// the share coordinator, then writes that it is done: a new coordinator finds what is half done and goes on.

package import Basics
import ClusterImage
package import Coordination
package import WireProtocol

extension GroupRecord {
    /// The id of the share group of the record, and whether the record is a tombstone.
    var shareGroup: (id: String, isTombstone: Bool)? {
        switch self {
        case .shareGroup(let key, let value): (key.groupId, value == nil)
        case .shareMember(let key, let value): (key.groupId, value == nil)
        case .shareTarget(let key, let value): (key.groupId, value == nil)
        case .shareMemberTarget(let key, let value): (key.groupId, value == nil)
        case .shareMemberCurrent(let key, let value): (key.groupId, value == nil)
        case .sharePartitions(let key, let value): (key.groupId, value == nil)
        default: nil
        }
    }
}

extension GroupCoordinator {
    mutating func replayShare(_ record: GroupRecord) {
        guard let (groupId, isTombstone) = record.shareGroup else { return }
        if isTombstone, share[groupId] == nil { return }
        streams[groupId] = nil
        share[groupId, default: ShareGroup(id: groupId)].replay(record)
        if share[groupId]?.isDeleted ?? false { share[groupId] = nil }
    }

    // MARK: Members

    /// Decides a ShareGroupHeartbeat request. The first one creates the group. The reply may ask for an initialization, whose
    /// result `endShareInitialization` handles.
    package mutating func shareGroupHeartbeat(
        _ request: ShareGroupHeartbeatRequest, _ client: GroupClient, _ token: ReplyToken<ShareHeartbeatReply>, _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        do throws(GroupError) {
            if let error = ShareGroup.requestError(for: request, settings) { throw error }
            let groupId = request.groupId
            let known = share[groupId]
            try checkShareGroup(groupId, mayBeNew: request.memberEpoch == ShareGroupMember.joining)
            var group = known ?? ShareGroup(id: groupId)
            let count = result.records.count
            // The array of the class must not keep the group, or each change copies it.
            share[groupId] = nil
            defer {
                if known != nil || result.records.count > count { share[groupId] = group }
                if result.records.count > count { sharesByTopic.set(share[groupId]?.topicNames ?? [], of: groupId) }
                handleGroupChange(groupId)
            }
            let (response, initialization) = try group.heartbeat(request, client, context(moment), &result)
            if result.records.count > count { view.keep(groupId, known.map { .share($0.withoutTimers) } ?? .missing) }
            result.answer(token, ShareHeartbeatReply(response: response, initialization: initialization))
        } catch {
            let response = ShareGroupHeartbeatResponse {
                $0.errorCode = error.code
                $0.errorMessage = error.message
            }
            result.answer(token, ShareHeartbeatReply(response: response))
        }
        return result
    }

    private func checkShareGroup(_ groupId: String, mayBeNew: Bool) throws(GroupError) {
        guard share[groupId] == nil else { return }
        guard !exists(groupId) else { throw .otherKind(groupId, than: "share") }
        guard mayBeNew else { throw GroupError(.groupIdNotFound, "Share group \(groupId) not found.") }
        guard hasRoom else { throw GroupError(.coordinatorNotAvailable) }
    }

    /// Changes a share group, and keeps its former state if that writes records.
    mutating func changeShare(
        _ groupId: String, _ result: inout GroupResult, _ change: (inout ShareGroup, inout GroupResult) -> Void
    ) {
        guard let before = share[groupId] else { return }
        let count = result.records.count
        var group = before
        change(&group, &result)
        share[groupId] = group.isDeleted ? nil : group
        sharesByTopic.set(share[groupId]?.topicNames ?? [], of: groupId)
        if result.records.count > count { view.keep(groupId, .share(before.withoutTimers)) }
        handleGroupChange(groupId)
        result.endPart()
    }

    mutating func shareTopicsChanged(_ changes: TopicChanges, _ result: inout GroupResult, _ moment: Moment) {
        let image = image
        for groupId in sharesByTopic.groups(of: changes.names) {
            changeShare(groupId, &result) { $0.topicsChanged(changes, image, &$1) }
        }
    }

    /// Lets the next heartbeat make another assignment.
    mutating func reassignShare(_ groupId: String, _ result: inout GroupResult) {
        changeShare(groupId, &result) { if !$0.isEmpty { $0.emitEpoch($0.nextEpoch, hash: $0.metadataHash, &$1) } }
    }

    // MARK: Description

    /// Decides the part of a ShareGroupDescribe request for one group. The description has the committed state only.
    package mutating func describeShareGroup(
        _ groupId: String, _ token: ReplyToken<ShareGroupDescribeResponse.DescribedGroup>, _ moment: Moment
    ) -> GroupResult {
        let described: ShareGroupDescribeResponse.DescribedGroup =
            switch committedGroup(groupId) {
            case _ where groupId.isEmpty: .init(groupId, .invalidGroupId)
            case .share(let group): group.described(context(moment))
            case let other: other.notFound(groupId, as: "share")
            }
        return .answering(token, described, isImmediate: true)
    }

    /// Returns the partitions of a share group that have a state. There are none of another group.
    package func sharePartitions(of groupId: String, _ token: ReplyToken<[Uuid: [Int32]]>) -> GroupResult {
        .answering(token, (share[groupId]?.partitions.initialized ?? [:]).mapValues { $0.partitions.sorted() }, isImmediate: true)
    }

    // MARK: States

    /// Handles the end of an initialization: the partitions `done` have a state. `former` is the highest epoch of a state that
    /// was there before and refused to begin anew.
    package mutating func endShareInitialization(
        _ initialization: ShareInitialization, done: [Uuid: Set<Int32>], former: Int32?, _ token: ReplyToken<ShareChange>,
        _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let context = context(moment)
        var isKnown = false
        changeShare(initialization.groupId, &result) { group, result in
            if let former { group.raiseEpoch(above: former, &result) }
            isKnown = group.endInitialization(initialization, done: done, context, &result)
        }
        result.answer(token, ShareChange(code: isKnown ? .none : .coordinatorLoadInProgress))
        return result
    }

    /// Sets where a share group without members begins. Creates the group if there is none. The caller has checked the
    /// partitions.
    package mutating func alterShareOffsets(
        _ groupId: String, _ starts: [Uuid: [Int32: Int64?]], _ token: ReplyToken<ShareChange>, _ moment: Moment
    ) -> GroupResult {
        if let code = shareChangeError(groupId, mayBeNew: true, moment) { return .answering(token, ShareChange(code: code)) }
        guard !starts.isEmpty else { return .answering(token, ShareChange(code: .none)) }
        if share[groupId] == nil {
            view.keep(groupId, .missing)
            share[groupId] = ShareGroup(id: groupId)
        }
        var result = GroupResult()
        let context = context(moment)
        var initialization: ShareInitialization?
        changeShare(groupId, &result) { initialization = $0.alter(starts, context, &$1) }
        result.answer(token, ShareChange(code: .none, initialization: initialization))
        return result
    }

    /// Begins to delete the states of `topics`, or of all topics, of a group without members. The reply has the partitions.
    package mutating func beginShareDeletion(
        _ groupId: String, _ topics: Set<Uuid>?, _ token: ReplyToken<GroupDeletion>, _ moment: Moment
    ) -> GroupResult {
        if let code = shareChangeError(groupId, mayBeNew: false, moment) { return .answering(token, .finished(code)) }
        var result = GroupResult()
        let context = context(moment)
        var gone: [Uuid: Set<Int32>] = [:]
        changeShare(groupId, &result) { gone = $0.beginDeletion(of: topics, context, &$1) }
        result.answer(token, .needsDeletionOfStates(gone))
        return result
    }

    /// Handles the end of a deletion. Of `topics`, those in `done` have no states any more.
    package mutating func endShareDeletion(
        _ groupId: String, _ topics: Set<Uuid>, done: Set<Uuid>, _ token: ReplyToken<ShareChange>, _ moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        changeShare(groupId, &result) { $0.endDeletion(of: topics, done: done, &$1) }
        result.answer(token, ShareChange(code: .none))
        return result
    }

    private func shareChangeError(_ groupId: String, mayBeNew: Bool, _ moment: Moment) -> ErrorCode? {
        if let group = share[groupId] {
            guard group.isEmpty else { return .nonEmptyGroup }
            // The client tries again. Calls of two changes could overtake each other.
            return group.hasAttempts(context(moment)) ? .coordinatorLoadInProgress : nil
        }
        guard mayBeNew, !exists(groupId) else { return .groupIdNotFound }
        return hasRoom ? nil : .coordinatorNotAvailable
    }

    mutating func removeEmptyShareGroup(_ groupId: String, _ result: inout GroupResult) {
        changeShare(groupId, &result) { if $0.isEmpty { $0.delete(&$1) } }
    }
}

package struct ShareHeartbeatReply: Sendable {
    package var response: ShareGroupHeartbeatResponse
    /// States that the share coordinator has to begin when the response has left.
    package var initialization: ShareInitialization?
}

/// The result of a change of a share group.
package struct ShareChange: Equatable, Sendable {
    package var code: ErrorCode
    /// States that the share coordinator has to begin.
    package var initialization: ShareInitialization?

    package init(code: ErrorCode, initialization: ShareInitialization? = nil) {
        (self.code, self.initialization) = (code, initialization)
    }
}

/// The result of a deletion of a group, or of topics of a share group.
package enum GroupDeletion: Equatable, Sendable {
    case finished(ErrorCode)
    /// The share coordinator has to delete the states of these partitions first.
    case needsDeletionOfStates([Uuid: Set<Int32>])
}
