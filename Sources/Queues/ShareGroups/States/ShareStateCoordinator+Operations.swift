// The share coordinator's operations. Partition leaders read and write a state; group coordinators initialize,
// summarize and delete it.
//
// Two epochs fence stale requests. The leader epoch increases when a new leader reads the state, and the state epoch
// when the group's offsets are reset.
//
// `emit` applies a record and adds it to the result; replies are sent once it is replicated. A checkpoint
// (`ShareCheckpoint`) is data that a leader stores for its successor; a new leader's read clears it unless
// `keepsCheckpoint` is set. A leader requests a truncation when its log has lost records.

import Basics
package import CoordinatorKit
import KafkaProtocol

extension ShareStateCoordinator {
    /// Resets the state. A nil `startOffset` leaves it to the group's settings. A duplicate request changes nothing,
    /// because a leader may have stored progress since.
    package mutating func initialize(
        _ key: SharePartitionKey, stateEpoch: Int32, startOffset: Int64?, topicExists: Bool, token: ShareStateToken,
        moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        let existing = states[key]
        if stateEpoch < 0 {
            result.reject(token, code: .invalidRequest, reason: "The state epoch must not be negative.")
        } else if let existing, existing.stateEpoch > stateEpoch {
            result.reject(token, code: .fencedStateEpoch)
        } else if !topicExists {
            result.reject(token, code: .unknownTopicOrPartition)
        } else if existing == nil, states.count >= ShareStateCoordinator.maxStates {
            result.reject(
                token, code: .coordinatorNotAvailable,
                reason: "The share coordinator has reached its maximum number of share partitions.")
        } else {
            result.respond(token, reply: .done)
            if let existing, existing.stateEpoch == stateEpoch, startOffset ?? -1 <= existing.startOffset ?? -1 {
                return result
            }
            // The queue's leader initialized the state before any member joined, and may have discarded records since.
            if existing?.stateEpoch == ShareState.firstEpoch, startOffset == nil { return result }
            // Keep the leader epoch, so that earlier leaders stay fenced.
            var state = ShareState(
                stateEpoch: stateEpoch, startOffset: startOffset, completeCount: startOffset == nil ? nil : 0)
            if startOffset != nil { state.checkpoint = ShareCheckpoint.afterReset(of: existing?.checkpoint) }
            let fresh = StoredShareState(
                state,
                leaderEpoch: existing?.leaderEpoch ?? 0, snapshotEpoch: existing?.snapshotEpoch ?? -1,
                at: moment.wallClock)
            emit(.snapshot(key, fresh.nextSnapshot(at: moment.wallClock)), result: &result, moment: moment)
        }
        return result
    }

    /// Returns the state. A new leader epoch is committed before the response, which fences the previous leader.
    package mutating func read(
        _ key: SharePartitionKey, leaderEpoch: Int32, keepsCheckpoint: Bool = false, topicExists: Bool,
        token: ShareStateToken, moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        guard
            let existing = admit(
                key, leaderEpoch: leaderEpoch, stateEpoch: nil, topicExists: topicExists, token: token, result: &result)
        else { return result }
        result.respond(token, reply: .state(existing.state))
        guard leaderEpoch > existing.leaderEpoch else { return result }
        var change = ShareStateChange(
            stateEpoch: existing.stateEpoch, leaderEpoch: leaderEpoch, startOffset: existing.startOffset,
            completeCount: existing.completeCount, batches: [])
        if keepsCheckpoint { change.checkpoint = existing.checkpoint }
        emit(record(of: change, key: key, existing: existing, moment: moment), result: &result, moment: moment)
        return result
    }

    /// Stores a leader's changes.
    package mutating func write(
        _ change: ShareStateChange, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken, moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        // `prepareWrite` drops its reference to the state first, so that `emit` mutates it without a copy.
        if let record = prepareWrite(
            change, key: key, topicExists: topicExists, token: token, result: &result, moment: moment)
        {
            emit(record, result: &result, moment: moment)
        }
        return result
    }

    private func prepareWrite(
        _ change: ShareStateChange, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken,
        result: inout ShareStateResult, moment: Moment
    ) -> ShareStateRecord? {
        guard
            let existing = admit(
                key, leaderEpoch: change.leaderEpoch, stateEpoch: change.stateEpoch, topicExists: topicExists,
                token: token, result: &result)
        else { return nil }
        guard hasCapacity(for: change, in: existing) else {
            result.reject(
                token, code: .recordListTooLarge,
                reason: """
                    The share partition state has too many offset ranges to fit within max.message.bytes of \
                    __share_group_state.
                    """)
            return nil
        }
        result.respond(token, reply: .done)
        return record(of: change, key: key, existing: existing, moment: moment)
    }

    /// Whether both the update and a snapshot of the resulting state fit into a record.
    private func hasCapacity(for change: ShareStateChange, in existing: StoredShareState) -> Bool {
        guard existing.maxBatchCount + change.batches.count > settings.maxBatches else { return true }
        let update = existing.update(with: change)
        var updated = existing
        updated.apply(update)
        return max(update.stateBatches.count, updated.state.batches.count) <= settings.maxBatches
    }

    private func record(
        of change: ShareStateChange, key: SharePartitionKey, existing: StoredShareState, moment: Moment
    ) -> ShareStateRecord {
        let update = existing.update(with: change)
        // A repeated truncation must not discard the acknowledgements that followed the first one.
        let truncation = change.truncationOffset.flatMap {
            change.revision > ShareCheckpoint.revision(of: existing.checkpoint) ? $0 : nil
        }
        guard truncation != nil || existing.needsSnapshot(after: settings.updatesPerSnapshot) else {
            return .update(key, update)
        }
        var updated = existing
        updated.apply(update)
        if let truncation { updated.truncate(to: truncation) }
        return .snapshot(key, updated.nextSnapshot(at: moment.wallClock))
    }

    /// Deleting a missing state succeeds.
    package mutating func delete(
        _ key: SharePartitionKey, topicExists: Bool, token: ShareStateToken, moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        guard topicExists else {
            result.reject(token, code: .unknownTopicOrPartition)
            return result
        }
        result.respond(token, reply: .done)
        if states[key] != nil { emit(.snapshot(key, nil), result: &result, moment: moment) }
        return result
    }

    package func summarize(_ key: SharePartitionKey, topicExists: Bool, token: ShareStateToken) -> ShareStateResult {
        var result = ShareStateResult()
        if topicExists {
            result.respond(token, reply: .summary(states[key]))
        } else {
            result.reject(token, code: .unknownTopicOrPartition)
        }
        return result
    }

    /// Validates the epochs, and returns the state. On failure, adds an error reply.
    private func admit(
        _ key: SharePartitionKey, leaderEpoch: Int32, stateEpoch: Int32?, topicExists: Bool, token: ShareStateToken,
        result: inout ShareStateResult
    ) -> StoredShareState? {
        guard leaderEpoch >= 0, stateEpoch ?? 0 >= 0 else {
            result.reject(
                token, code: .invalidRequest, reason: "The leader epoch and state epoch must not be negative.")
            return nil
        }
        guard let existing = states[key] else {
            result.reject(
                token, code: .invalidRequest,
                reason: "The share partition has no state: its group must initialize it first.")
            return nil
        }
        let code: ErrorCode =
            if existing.leaderEpoch > leaderEpoch {
                .fencedLeaderEpoch
            } else if let stateEpoch, existing.stateEpoch > stateEpoch {
                .fencedStateEpoch
            } else {
                topicExists ? .none : .unknownTopicOrPartition
            }
        guard code == .none else {
            result.reject(token, code: code)
            return nil
        }
        return existing
    }
}

extension ShareStateResult {
    fileprivate mutating func reject(_ token: ShareStateToken, code: ErrorCode, reason: String? = nil) {
        respond(token, reply: .refused(code, reason: reason ?? code.message))
    }
}
