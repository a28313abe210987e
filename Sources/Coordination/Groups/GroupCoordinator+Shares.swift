// Share groups in the group coordinator (KIP-932): heartbeats, descriptions, and changes to the share-partition state
// that the share coordinator stores.
//
// A group is never converted to or from a share group, even when empty. A state change first records its intent, then
// calls the share coordinator, then records completion, so a new coordinator can resume unfinished changes.
//
// This file only writes the records. `ShareStateInitializer` makes the share coordinator calls and reports their
// results.

package import Basics
import ClusterImage
package import CoordinatorKit
package import KafkaProtocol

extension GroupRecord {
    /// The group ID and tombstone flag of a share group record; nil for other records.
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
        if shareGroups[groupId] == nil {
            if isTombstone { return }
            // Earlier releases left this record without a tombstone when they deleted a group.
            if case .sharePartitions(_, let value?) = record, ShareGroupPartitions(value).isEmpty { return }
        }
        streamsGroups[groupId] = nil
        shareGroups[groupId, default: ShareGroup(id: groupId)].replay(record)
        if shareGroups[groupId]?.isDeleted ?? false { shareGroups[groupId] = nil }
    }

    // MARK: Members

    /// Handles a ShareGroupHeartbeat request, creating the group on the first join. If the reply requests state
    /// initialization, the caller must report the outcome to `endShareInitialization`.
    package mutating func shareGroupHeartbeat(
        _ request: ShareGroupHeartbeatRequest, client: GroupClient, token: ReplyToken<ShareHeartbeatReply>,
        moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        do throws(GroupError) {
            if let error = ShareGroup.requestError(for: request, settings: settings) { throw error }
            let groupId = request.groupId
            // A copy with the timers and history would make every heartbeat copy those of all members.
            let known = shareGroups[groupId]?.withoutTimers
            try checkShareGroup(groupId, mayBeNew: request.memberEpoch == ShareGroupMember.joinEpoch)
            // Remove the group from the dictionary, or each mutation would trigger a copy-on-write.
            var group = shareGroups.removeValue(forKey: groupId) ?? ShareGroup(id: groupId)
            let count = result.records.count
            defer {
                if known != nil || result.records.count > count { shareGroups[groupId] = group }
                if result.records.count > count {
                    sharesByTopic.set(shareGroups[groupId]?.topicNames ?? [], of: groupId)
                }
                handleGroupChange(groupId)
            }
            let (response, initialization) = try group.heartbeat(
                request, client: client, context: context(moment), result: &result)
            if result.records.count > count {
                committedView.savePrevious(groupId, group: known.map { .share($0) } ?? .missing)
            }
            result.respond(token, reply: ShareHeartbeatReply(response: response, initialization: initialization))
        } catch {
            let response = ShareGroupHeartbeatResponse {
                $0.errorCode = error.code
                $0.errorMessage = error.message
            }
            result.respond(token, reply: ShareHeartbeatReply(response: response))
        }
        return result
    }

    private func checkShareGroup(_ groupId: String, mayBeNew: Bool) throws(GroupError) {
        guard shareGroups[groupId] == nil else { return }
        guard !exists(groupId) else { throw .wrongGroupType(groupId, expected: "share") }
        guard mayBeNew else { throw GroupError(.groupIdNotFound, message: "Share group \(groupId) not found.") }
        guard canCreateGroup else { throw GroupError(.coordinatorNotAvailable) }
    }

    /// Runs `change` on a share group, if it exists. If `change` wrote records, saves the previous state for readers
    /// until they are replicated. Also updates the topic index and the group's deadline.
    mutating func mutateShareGroup(
        _ groupId: String, result: inout GroupResult, change: (inout ShareGroup, inout GroupResult) -> Void
    ) {
        guard let before = shareGroups[groupId] else { return }
        let count = result.records.count
        var group = before
        change(&group, &result)
        shareGroups[groupId] = group.isDeleted ? nil : group
        sharesByTopic.set(shareGroups[groupId]?.topicNames ?? [], of: groupId)
        if result.records.count > count { committedView.savePrevious(groupId, group: .share(before.withoutTimers)) }
        handleGroupChange(groupId)
        result.endPart()
    }

    mutating func shareTopicsChanged(_ changes: TopicChanges, result: inout GroupResult, moment: Moment) {
        let image = image
        for groupId in sharesByTopic.groups(of: changes.names) {
            mutateShareGroup(groupId, result: &result) { $0.topicsChanged(changes, image: image, result: &$1) }
        }
    }

    /// Bumps the group epoch so that the next heartbeat computes a new assignment.
    mutating func reassignShare(_ groupId: String, result: inout GroupResult) {
        mutateShareGroup(groupId, result: &result) {
            if !$0.isEmpty { $0.emitEpoch($0.nextEpoch, hash: $0.metadataHash, result: &$1) }
        }
    }

    // MARK: Description

    /// Handles one group of a ShareGroupDescribe request. Only committed state is described.
    package mutating func describeShareGroup(
        _ groupId: String, token: ReplyToken<ShareGroupDescribeResponse.DescribedGroup>, moment: Moment
    ) -> GroupResult {
        let described: ShareGroupDescribeResponse.DescribedGroup =
            switch committedGroup(groupId) {
            case _ where groupId.isEmpty: .init(groupId, code: .invalidGroupId)
            case .share(let group): group.described(context(moment))
            case let other: other.notFound(groupId, as: "share")
            }
        return .responding(token, reply: described, isImmediate: true)
    }

    /// Returns a share group's initialized partitions. The result is empty for other group types.
    package func sharePartitions(of groupId: String, token: ReplyToken<[Uuid: [Int32]]>) -> GroupResult {
        .responding(
            token, reply: (shareGroups[groupId]?.partitions.initialized ?? [:]).mapValues { $0.partitions.sorted() },
            isImmediate: true)
    }

    // MARK: Share-partition state

    /// Completes an initialization. `succeeded` holds the initialized partitions. `conflictingEpoch` is the highest
    /// epoch of existing state that rejected reinitialization.
    package mutating func endShareInitialization(
        _ initialization: ShareInitialization, succeeded: [Uuid: Set<Int32>], conflictingEpoch: Int32?,
        token: ReplyToken<ShareChange>, moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        let context = context(moment)
        var isKnown = false
        mutateShareGroup(initialization.groupId, result: &result) { group, result in
            if let conflictingEpoch { group.raiseEpoch(above: conflictingEpoch, result: &result) }
            isKnown = group.endInitialization(initialization, succeeded: succeeded, context: context, result: &result)
        }
        result.respond(token, reply: ShareChange(code: isKnown ? .none : .coordinatorLoadInProgress))
        return result
    }

    /// Sets the start offsets of an empty share group, creating the group if necessary. The caller has validated the
    /// partitions.
    package mutating func alterShareOffsets(
        _ groupId: String, startOffsets: [Uuid: [Int32: Int64?]], token: ReplyToken<ShareChange>, moment: Moment
    ) -> GroupResult {
        if let code = shareChangeError(groupId, mayBeNew: true, moment: moment) {
            return .responding(token, reply: ShareChange(code: code))
        }
        guard !startOffsets.isEmpty else { return .responding(token, reply: ShareChange(code: .none)) }
        var result = GroupResult()
        let initialization = resetShareOffsets(groupId, to: startOffsets, result: &result, moment: moment)
        result.respond(token, reply: ShareChange(code: .none, initialization: initialization))
        return result
    }

    /// The caller has checked `shareChangeError`.
    mutating func resetShareOffsets(
        _ groupId: String, to startOffsets: [Uuid: [Int32: Int64?]], result: inout GroupResult, moment: Moment
    ) -> ShareInitialization? {
        if shareGroups[groupId] == nil {
            committedView.savePrevious(groupId, group: .missing)
            shareGroups[groupId] = ShareGroup(id: groupId)
        }
        let context = context(moment)
        var initialization: ShareInitialization?
        mutateShareGroup(groupId, result: &result) {
            initialization = $0.alterOffsets(startOffsets, context: context, result: &$1)
        }
        return initialization
    }

    /// Starts deleting an empty group's share-partition state for `topics` (all if nil). The reply lists the partitions
    /// to delete.
    package mutating func beginShareDeletion(
        _ groupId: String, topics: Set<Uuid>?, token: ReplyToken<GroupDeletion>, moment: Moment
    ) -> GroupResult {
        if let code = shareChangeError(groupId, mayBeNew: false, moment: moment) {
            return .responding(token, reply: .finished(code))
        }
        var result = GroupResult()
        let context = context(moment)
        var toDelete: [Uuid: Set<Int32>] = [:]
        mutateShareGroup(groupId, result: &result) {
            toDelete = $0.beginDeletion(of: topics, context: context, result: &$1)
        }
        result.respond(token, reply: .needsStateDeletion(toDelete))
        return result
    }

    /// Completes a state deletion. `succeeded` is the subset of `topics` that was deleted successfully.
    package mutating func endShareDeletion(
        _ groupId: String, topics: Set<Uuid>, succeeded: Set<Uuid>, token: ReplyToken<ShareChange>, moment: Moment
    ) -> GroupResult {
        var result = GroupResult()
        mutateShareGroup(groupId, result: &result) { $0.endDeletion(of: topics, succeeded: succeeded, result: &$1) }
        result.respond(token, reply: ShareChange(code: .none))
        return result
    }

    func shareChangeError(_ groupId: String, mayBeNew: Bool, moment: Moment) -> ErrorCode? {
        if let group = shareGroups[groupId] {
            guard group.isEmpty else { return .nonEmptyGroup }
            // Make the client retry, because the share coordinator calls of two concurrent changes could be reordered.
            return group.hasPendingStateChanges(context(moment)) ? .coordinatorLoadInProgress : nil
        }
        guard mayBeNew, !exists(groupId) else { return .groupIdNotFound }
        return canCreateGroup ? nil : .coordinatorNotAvailable
    }

    mutating func removeEmptyShareGroup(_ groupId: String, result: inout GroupResult) {
        mutateShareGroup(groupId, result: &result) { if $0.isEmpty { $0.delete(&$1) } }
    }
}

package struct ShareHeartbeatReply: Sendable {
    package var response: ShareGroupHeartbeatResponse
    /// Share-partition state to initialize after the response is sent.
    package var initialization: ShareInitialization?
}

/// The result of a share-partition state change.
package struct ShareChange: Equatable, Sendable {
    package var code: ErrorCode
    /// Share-partition state that the share coordinator must initialize.
    package var initialization: ShareInitialization?

    package init(code: ErrorCode, initialization: ShareInitialization? = nil) {
        self.code = code
        self.initialization = initialization
    }
}

/// The result of deleting a group, or a share group's offsets.
package enum GroupDeletion: Equatable, Sendable {
    case finished(ErrorCode)
    /// The share coordinator must delete these partitions' state first.
    case needsStateDeletion([Uuid: Set<Int32>])
}
