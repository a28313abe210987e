// Reads and writes the stored states of share partitions from any broker. A call goes to the broker that coordinates the state,
// and is repeated until a deadline while there is no such broker or it does not respond.
//
// Owner: a loop.

import Basics
import Environment
import Replicas
import Serving
import Shares
import WireProtocol

/// How far the work on a share partition is done.
struct ShareStateSummary: Hashable, Sendable {
    var stateEpoch: Int32
    /// The epoch of the leader that has read the state last.
    var leaderEpoch: Int32
    /// Nil if no record was delivered yet.
    var startOffset: Int64?
    var completeCount: Int32?
}

final class ShareStateClient {
    private unowned let shard: Shard
    private var isCreatingTopic = false
    private let reads: ShareStateSender<ReadShareGroupStateRequest>
    private let writes: ShareStateSender<WriteShareGroupStateRequest>
    private let initializations: ShareStateSender<InitializeShareGroupStateRequest>
    private let deletions: ShareStateSender<DeleteShareGroupStateRequest>
    private let summaries: ShareStateSender<ReadShareGroupStateSummaryRequest>

    init(_ shard: Shard) {
        self.shard = shard
        reads = ShareStateSender(shard)
        writes = ShareStateSender(shard)
        initializations = ShareStateSender(shard)
        deletions = ShareStateSender(shard)
        summaries = ShareStateSender(shard)
    }

    /// Makes the topic of the states, unless that is under way.
    func createTopic() {
        guard !isCreatingTopic else { return }
        isCreatingTopic = true
        shard.makeShareStateTopic { [weak self] in self?.isCreatingTopic = false }
    }

    /// Reads the state for a leader in `leaderEpoch`. From then on the state takes nothing from leaders of earlier epochs.
    func read(
        _ key: SharePartitionKey, leaderEpoch: Int32, completion: @escaping (Result<ShareState, ShareStateError>) -> Void
    ) {
        reads.send(ReadShareGroupStateRequest.PartitionData { $0.leaderEpoch = leaderEpoch }, of: key) { result in
            completion(
                result.map {
                    ShareState(
                        stateEpoch: $0.stateEpoch, startOffset: $0.startOffset.ifNotNegative,
                        batches: $0.stateBatches.compactMap { ShareStateBatch($0) })
                })
        }
    }

    /// Stores what a leader has changed. Writes for one partition arrive in order, one after the other. `completion` gets `.none`, or an
    /// error: `.fencedLeaderEpoch` and `.fencedStateEpoch` say that the caller's window is outdated.
    func write(
        _ key: SharePartitionKey, _ change: ShareWrite, stateEpoch: Int32, leaderEpoch: Int32,
        completion: @escaping (ErrorCode) -> Void
    ) {
        let question = WriteShareGroupStateRequest.PartitionData {
            $0.stateEpoch = stateEpoch
            $0.leaderEpoch = leaderEpoch
            $0.startOffset = change.startOffset
            $0.deliveryCompleteCount = change.completeCount
            $0.stateBatches = change.batches.map { WriteShareGroupStateRequest.StateBatch($0) }
        }
        writes.send(question, of: key) { completion($0.code) }
    }

    /// Begins the state anew. Without `startOffset` the settings of the group decide where its first leader begins.
    func initialize(
        _ key: SharePartitionKey, stateEpoch: Int32, startOffset: Int64?, completion: @escaping (ErrorCode) -> Void
    ) {
        let question = InitializeShareGroupStateRequest.PartitionData {
            $0.stateEpoch = stateEpoch
            $0.startOffset = startOffset ?? -1
        }
        initializations.send(question, of: key) { completion($0.code) }
    }

    /// Deletes the state. It is a success if there is none.
    func delete(_ key: SharePartitionKey, completion: @escaping (ErrorCode) -> Void) {
        deletions.send(DeleteShareGroupStateRequest.PartitionData(), of: key) { completion($0.code) }
    }

    func summarize(_ key: SharePartitionKey, completion: @escaping (Result<ShareStateSummary, ShareStateError>) -> Void) {
        // Without the topic there is no state, and a read must not create it.
        guard shard.shareStateTopic != nil else {
            return shard.loop.runNext { completion(.success(ShareStateSummary(stateEpoch: 0, leaderEpoch: 0))) }
        }
        summaries.send(ReadShareGroupStateSummaryRequest.PartitionData { $0.leaderEpoch = -1 }, of: key) { result in
            completion(
                result.map {
                    ShareStateSummary(
                        stateEpoch: $0.stateEpoch, leaderEpoch: $0.leaderEpoch, startOffset: $0.startOffset.ifNotNegative,
                        completeCount: $0.deliveryCompleteCount.ifNotNegative)
                })
        }
    }
}

extension Result where Failure == ShareStateError {
    /// The error code; `.none` for a success.
    var code: ErrorCode { if case .failure(let error) = self { error.code } else { .none } }
}
