// The calls for one share partition: leaders read and write its state, group coordinators begin, sum up and delete it.
//
// Two epochs keep late calls out. That of the leader rises when a new leader reads the state. That of the state rises when a
// group's start is set from outside.

import Basics
package import Coordination
import WireProtocol

extension ShareStateCoordinator {
    /// Begins the state anew. `startOffset` is nil if the group's settings decide on it. A call that arrives twice changes
    /// nothing, however late: a leader may have stored more since.
    package mutating func initialize(
        _ key: SharePartitionKey, stateEpoch: Int32, startOffset: Int64?, topicExists: Bool, _ token: ShareStateToken,
        _ moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        let known = states[key]
        if stateEpoch < 0 {
            result.refuse(token, .invalidRequest, "A state epoch is never negative.")
        } else if let known, known.stateEpoch > stateEpoch {
            result.refuse(token, .fencedStateEpoch)
        } else if !topicExists {
            result.refuse(token, .unknownTopicOrPartition)
        } else if known == nil, states.count >= ShareStateCoordinator.statesMax {
            result.refuse(token, .coordinatorNotAvailable, "The coordinator has as many states as it can hold.")
        } else {
            result.answer(token, .done)
            if let known, known.stateEpoch == stateEpoch, startOffset ?? -1 <= known.startOffset ?? -1 { return result }
            // The leader of a queue has begun the state before the first member came, and may have given up records since.
            if known?.stateEpoch == ShareState.firstEpoch, startOffset == nil { return result }
            // Leaders of earlier epochs stay out.
            var state = ShareState(stateEpoch: stateEpoch, startOffset: startOffset, completeCount: startOffset == nil ? nil : 0)
            if startOffset != nil { state.checkpoint = ShareCheckpoint.afterReset(of: known?.checkpoint) }
            let fresh = StoredShareState(
                state,
                leaderEpoch: known?.leaderEpoch ?? 0, snapshotEpoch: known?.snapshotEpoch ?? -1, at: moment.wallClock)
            emit(.snapshot(key, fresh.nextSnapshot(at: moment.wallClock)), &result, moment)
        }
        return result
    }

    /// Returns the state to a leader. A new leader epoch is stored before the response leaves, which shuts out the last leader.
    package mutating func read(
        _ key: SharePartitionKey, leaderEpoch: Int32, keepsCheckpoint: Bool = false, topicExists: Bool, _ token: ShareStateToken,
        _ moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        guard let known = admit(key, leaderEpoch: leaderEpoch, stateEpoch: nil, topicExists, token, &result) else { return result }
        result.answer(token, .state(known.state))
        guard leaderEpoch > known.leaderEpoch else { return result }
        var change = ShareStateChange(
            stateEpoch: known.stateEpoch, leaderEpoch: leaderEpoch, startOffset: known.startOffset,
            completeCount: known.completeCount, batches: [])
        if keepsCheckpoint { change.checkpoint = known.checkpoint }
        emit(record(of: change, key, known, moment), &result, moment)
        return result
    }

    /// Stores what a leader has changed.
    package mutating func write(
        _ change: ShareStateChange, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        // The state changes in its place only when nothing else refers to it.
        if let record = decide(change, key, topicExists, token, &result, moment) { emit(record, &result, moment) }
        return result
    }

    private func decide(
        _ change: ShareStateChange, _ key: SharePartitionKey, _ topicExists: Bool, _ token: ShareStateToken,
        _ result: inout ShareStateResult, _ moment: Moment
    ) -> ShareStateRecord? {
        guard let known = admit(key, leaderEpoch: change.leaderEpoch, stateEpoch: change.stateEpoch, topicExists, token, &result)
        else { return nil }
        guard hasRoom(for: change, in: known) else {
            result.refuse(token, .recordListTooLarge, "The log has no room for a state with so many ranges of records.")
            return nil
        }
        result.answer(token, .done)
        return record(of: change, key, known, moment)
    }

    /// Whether a record has room for the change, and one for all ranges that there are then.
    private func hasRoom(for change: ShareStateChange, in known: StoredShareState) -> Bool {
        guard known.batchCountMax + change.batches.count > settings.batchesMax else { return true }
        let update = known.update(with: change)
        var whole = known
        whole.apply(update)
        return max(update.stateBatches.count, whole.state.batches.count) <= settings.batchesMax
    }

    private func record(
        of change: ShareStateChange, _ key: SharePartitionKey, _ known: StoredShareState, _ moment: Moment
    ) -> ShareStateRecord {
        let update = known.update(with: change)
        // A repeated truncation must not discard the acknowledgements that followed the first one.
        let truncation = change.truncationOffset.flatMap {
            change.revision > ShareCheckpoint.revision(of: known.checkpoint) ? $0 : nil
        }
        guard truncation != nil || known.needsSnapshot(after: settings.updatesPerSnapshot) else { return .update(key, update) }
        var whole = known
        whole.apply(update)
        if let truncation { whole.truncate(to: truncation) }
        return .snapshot(key, whole.nextSnapshot(at: moment.wallClock))
    }

    /// Deletes a state. There may be none.
    package mutating func delete(
        _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        guard topicExists else {
            result.refuse(token, .unknownTopicOrPartition)
            return result
        }
        result.answer(token, .done)
        if states[key] != nil { emit(.snapshot(key, nil), &result, moment) }
        return result
    }

    package func summarize(_ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken) -> ShareStateResult {
        var result = ShareStateResult()
        if topicExists { result.answer(token, .summary(states[key])) } else { result.refuse(token, .unknownTopicOrPartition) }
        return result
    }

    /// Returns the state that a leader may use, or refuses the call.
    private func admit(
        _ key: SharePartitionKey, leaderEpoch: Int32, stateEpoch: Int32?, _ topicExists: Bool, _ token: ShareStateToken,
        _ result: inout ShareStateResult
    ) -> StoredShareState? {
        guard leaderEpoch >= 0, stateEpoch ?? 0 >= 0 else {
            result.refuse(token, .invalidRequest, "An epoch is never negative.")
            return nil
        }
        guard let known = states[key] else {
            result.refuse(token, .invalidRequest, "The share partition has no state: its group must initialize it first.")
            return nil
        }
        let code: ErrorCode =
            if known.leaderEpoch > leaderEpoch {
                .fencedLeaderEpoch
            } else if let stateEpoch, known.stateEpoch > stateEpoch {
                .fencedStateEpoch
            } else {
                topicExists ? .none : .unknownTopicOrPartition
            }
        guard code == .none else {
            result.refuse(token, code)
            return nil
        }
        return known
    }
}

extension ShareStateResult {
    fileprivate mutating func refuse(_ token: ShareStateToken, _ code: ErrorCode, _ reason: String? = nil) {
        answer(token, .refused(code, reason: reason ?? code.message))
    }
}
