// The share coordinator's operations. Partition leaders read and write a state; group coordinators initialize,
// summarize and delete it.
//
// Two epochs fence stale requests. The leader epoch increases when a new leader reads the state, and the state epoch
// when the group's offsets are reset. The checkpoint's revision fences a leader that still has a deleted group's state.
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
            var checkpoint = startOffset == nil ? ShareCheckpoint() : .afterReset(of: existing?.checkpoint)
            checkpoint.revision = max(
                checkpoint.revision, ShareCheckpoint.firstRevision(createdMs: moment.wallClock.milliseconds))
            state.checkpoint = checkpoint.encoded
            let fresh = StoredShareState(
                state,
                leaderEpoch: existing?.leaderEpoch ?? 0, snapshotEpoch: existing?.snapshotEpoch ?? -1,
                at: moment.wallClock)
            emitSnapshot(of: fresh, key: key, result: &result, moment: moment)
        }
        return result
    }

    /// Returns the state. A new leader epoch is committed before the response, which fences the previous leader.
    ///
    /// A packed state is returned in pages. `pageOffset` is nil for a leader that cannot read them.
    package mutating func read(
        _ key: SharePartitionKey, leaderEpoch: Int32, keepsCheckpoint: Bool = false, pageOffset: Int64? = nil,
        topicExists: Bool, token: ShareStateToken, moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        guard
            var existing = admit(
                key, leaderEpoch: leaderEpoch, stateEpoch: nil, topicExists: topicExists, token: token, result: &result)
        else { return result }
        // An older leader gets any state that it could have written itself. Of a larger one it gets a subset, and the
        // rest is discarded, because that leader will not keep it consistent with the log.
        if pageOffset == nil, existing.isPacked, existing.maxBatchCount > 2 * settings.maxBatches {
            existing.discardPackedRanges(settings)
            emitSnapshot(of: existing, key: key, result: &result, moment: moment)
            existing = states[key] ?? existing
        }
        result.respond(token, reply: ShareStateReply(existing.state, pageOffset: pageOffset))
        guard leaderEpoch > existing.leaderEpoch else { return result }
        var change = ShareStateChange(
            stateEpoch: existing.stateEpoch, leaderEpoch: leaderEpoch, startOffset: existing.startOffset,
            completeCount: existing.completeCount, batches: [])
        if keepsCheckpoint { change.checkpoint = existing.checkpoint }
        store(prepare(change, for: existing), key: key, result: &result, moment: moment)
        return result
    }

    /// Stores a leader's changes.
    package mutating func write(
        _ change: ShareStateChange, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken, moment: Moment
    ) -> ShareStateResult {
        var result = ShareStateResult()
        // `admitWrite` drops its reference to the state first, so that `store` mutates it without a copy.
        if let write = admitWrite(change, key: key, topicExists: topicExists, token: token, result: &result) {
            store(write, key: key, result: &result, moment: moment)
        }
        return result
    }

    private struct PreparedWrite {
        var updates: [ShareUpdateValue]
        var truncation: Int64?
        var needsSnapshot: Bool
    }

    private func admitWrite(
        _ change: ShareStateChange, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken,
        result: inout ShareStateResult
    ) -> PreparedWrite? {
        guard
            let existing = admit(
                key, leaderEpoch: change.leaderEpoch, stateEpoch: change.stateEpoch, topicExists: topicExists,
                token: token, result: &result)
        else { return nil }
        guard !existing.wasInitialized(after: change) else {
            result.reject(token, code: .fencedStateEpoch)
            return nil
        }
        guard existing.maxBatchCount + 2 * change.batches.count <= ShareStateSettings.maxPackedRanges else {
            result.reject(
                token, code: .recordListTooLarge,
                reason: "The share partition state would exceed \(ShareStateSettings.maxPackedRanges) offset ranges.")
            return nil
        }
        result.respond(token, reply: .done)
        return prepare(change, for: existing)
    }

    private func prepare(_ change: ShareStateChange, for existing: StoredShareState) -> PreparedWrite {
        // A repeated truncation must not discard the acknowledgements that followed the first one.
        let truncation = change.truncationOffset.flatMap {
            change.revision > ShareCheckpoint.revision(of: existing.checkpoint) ? $0 : nil
        }
        // A new leader may repeat its read at an older coordinator, which learns the last range only from a snapshot.
        let exposesLastRange = existing.isPacked && change.leaderEpoch > existing.leaderEpoch
        return PreparedWrite(
            updates: existing.updates(with: change, settings: settings), truncation: truncation,
            needsSnapshot: truncation != nil || exposesLastRange || existing.needsSnapshot(settings))
    }

    private mutating func store(
        _ write: PreparedWrite, key: SharePartitionKey, result: inout ShareStateResult, moment: Moment
    ) {
        guard write.needsSnapshot || outgrowsRecord(key, with: write.updates), var updated = states[key] else {
            for update in write.updates { emit(.update(key, update), result: &result, moment: moment) }
            return
        }
        for update in write.updates { updated.apply(update) }
        if let truncation = write.truncation { updated.truncate(to: truncation) }
        emitSnapshot(of: updated, key: key, result: &result, moment: moment)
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

extension ShareStateReply {
    fileprivate init(_ state: ShareState, pageOffset: Int64?) {
        var state = state
        let packed = state.packed.take()
        if let packed, let pageOffset {
            let page = packed.page(from: pageOffset, maxBytes: ShareStateSettings.maxPageBytes)
            state.batches = []
            self = .page(state, ranges: page.bytes, next: page.next)
        } else {
            if let packed { state.batches = Array(packed.batches) }
            if pageOffset == .max { state.batches = [] }
            self = .state(state)
        }
    }
}

extension ShareStateResult {
    fileprivate mutating func reject(_ token: ShareStateToken, code: ErrorCode, reason: String? = nil) {
        respond(token, reply: .refused(code, reason: reason ?? code.message))
    }
}
