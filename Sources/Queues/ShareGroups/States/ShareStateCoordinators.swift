// Runs this node's share coordinators. Splits each share state request by partition, and assembles the response.

import Basics
import Bytes
import ClusterImage
import Configuration
package import CoordinatorKit
import CoordinatorRuntime
import DataPath
import Environment
package import KafkaProtocol
import Log
import MetadataService
import Partitions
import Peers
import Records
import ReplicaManagement

/// Owner: one event loop. Each loop has an instance, whose `driver` routes an operation to the state machine (the core)
/// of its `__share_group_state` partition.
package final class ShareStateCoordinators {
    private let context: LoopContext
    let driver: CoordinatorDriver<ShareStateCoordinator>

    init(_ context: LoopContext, among drivers: PerLoop<CoordinatorDriver<ShareStateCoordinator>>) {
        self.context = context
        driver = CoordinatorDriver(.shares(context.node.configuration), context: context, among: drivers)
        driver.effectHandler = { [unowned self] effect, term in
            if case .prune(let offset) = effect, let replica = driver.replica(term) {
                prune(replica, below: offset)
            }
        }
    }

    /// The states of each coordinator on this loop.
    package var states: [[SharePartitionKey: StoredShareState]] { driver.cores.map(\.states) }

    package var activePartitions: [Int32] { driver.activePartitions }

    private func prune(_ replica: Partition, below offset: Offset) {
        let logger = context.logger
        context.node.environment.pool(for: .maintenance).run {
            do throws(StorageError) {
                // The recovery point must not lie below the new log start offset.
                try replica.log.sync()
                replica.advanceStart(to: offset)
            } catch {
                logger.warning(
                    "coordinator", message: "cannot prune the share state log because syncing it failed",
                    fields: [("reason", "\(error)")])
            }
        }
    }

    /// Partitions that this node does not coordinate get NOT_COORDINATOR. A request that lacks a group ID or partitions
    /// gets an empty response.
    package func handle<Request: ShareStateRequest>(
        _ request: Request, completion: @escaping (Request.Response) -> Void
    ) {
        let count = request.topics.reduce(0) { $0 + $1.partitions.count }
        // Avoid key paths, which generic code instantiates on every use.
        let hasGroups = !request.groupId.isEmpty || !request.topics.contains(where: { $0.groupId.isEmpty })
        guard hasGroups, count > 0, !request.topics.contains(where: { $0.partitions.isEmpty }) else {
            return completion(Request.Response())
        }
        var replies = request.topics.map { [ShareStateReply](repeating: .done, count: $0.partitions.count) }
        var remaining = count
        // Iterate by index, here and for the response, because generic iterators look up type metadata in each step.
        let topics = request.topics
        for topicIndex in 0..<topics.count {
            let groupId = request.group(at: topicIndex)
            let topicId = topics[topicIndex].topicId
            let operations = topics[topicIndex].partitions
            for partitionIndex in 0..<operations.count {
                let operation = operations[partitionIndex]
                let key = SharePartitionKey(groupId: groupId, topicId: topicId, partition: operation.partition)
                submit(operation, about: key) {
                    replies[topicIndex][partitionIndex] = $0
                    remaining -= 1
                    if remaining == 0 { completion(Request.Response(request.topics, replies: replies)) }
                }
            }
        }
    }

    private func submit(
        _ operation: some ShareStateOperation, about key: SharePartitionKey,
        completion: @escaping (ShareStateReply) -> Void
    ) {
        guard key.partition >= 0 else {
            return completion(.refused(.invalidRequest, reason: "The partition index must not be negative."))
        }
        let exists = context.view.topic(key.topicId)?.image.partitions[key.partition] != nil
        let submitted = CoordinatorOperation<ShareStateCoordinator>({
            operation.apply(&$0, key: key, topicExists: exists, token: $1, moment: $2)
        }) { outcome in
            switch outcome {
            case .success(let reply): completion(reply)
            case .failure(let error): completion(.refused(error.code, reason: error.code.message))
            }
        }
        driver.submit(key.description, operation: submitted)
    }
}

extension CoordinatorKind<ShareStateCoordinator> {
    fileprivate static func shares(_ node: NodeConfiguration) -> CoordinatorKind {
        var settings = ShareStateSettings()
        settings.updatesPerSnapshot = node[BrokerKeys.shareCoordinatorSnapshotUpdateRecordsPerSnapshot]
        settings.snapshotInterval = .milliseconds(
            node[BrokerKeys.shareCoordinatorColdPartitionSnapshotIntervalMs])
        settings.pruneInterval = .milliseconds(node[BrokerKeys.shareCoordinatorStateTopicPruneIntervalMs])
        let fixed = settings
        let current = { @Sendable (view: ClusterView) in
            var settings = fixed
            let topic = view.topic(CoordinatorTopic.shares.name)
            settings.maxRecordBytes = topic?.configuration.maxMessageBytes ?? settings.maxRecordBytes
            return settings
        }
        return CoordinatorKind(
            topic: .shares,
            compression: CompressionType(rawValue: node[BrokerKeys.shareCoordinatorStateTopicCompressionCodec])
                ?? .none,
            maxBatchBytes: { current($0).maxRecordBytes },
            commitTimeout: .milliseconds(node[BrokerKeys.shareCoordinatorWriteTimeoutMs]),
            makeCore: { ShareStateCoordinator(current($0)) },
            updateView: { core, view, moment in
                core.settings = current(view)
                defer { core.imageEnd = view.endOffset }
                guard core.imageEnd != view.changes.previousEndOffset || !view.changes.deletedTopics.isEmpty else {
                    return ShareStateResult()
                }
                return core.removeTopics(moment) { view.topic($0) == nil }
            })
    }
}

extension ShareStateResponse {
    fileprivate init(_ topics: [some ShareStateTopic], replies: [[ShareStateReply]]) {
        self.init()
        for topicIndex in 0..<topics.count {
            let operations = topics[topicIndex].partitions
            var result = Topic()
            result.topicId = topics[topicIndex].topicId
            for partitionIndex in 0..<operations.count {
                result.partitions.append(
                    Topic.Partition(operations[partitionIndex].partition, reply: replies[topicIndex][partitionIndex]))
            }
            results.append(result)
        }
    }
}

extension ShareStatePartitionResult {
    /// The default for responses that carry only an error code.
    package mutating func fill(_ reply: ShareStateReply) {}

    fileprivate init(_ partition: Int32, reply: ShareStateReply) {
        self.init()
        self.partition = partition
        if case .refused(let code, let reason) = reply {
            errorCode = code
            errorMessage = reason
        } else {
            fill(reply)
        }
    }
}

// MARK: Per-partition operations

extension InitializeShareGroupStateRequest.PartitionData: ShareStateOperation {
    package func apply(
        _ core: inout ShareStateCoordinator, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken,
        moment: Moment
    ) -> ShareStateResult {
        core.initialize(
            key, stateEpoch: stateEpoch, startOffset: startOffset.ifNotNegative, topicExists: topicExists, token: token,
            moment: moment)
    }
}

extension ReadShareGroupStateRequest.PartitionData: ShareStateOperation {
    package func apply(
        _ core: inout ShareStateCoordinator, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken,
        moment: Moment
    ) -> ShareStateResult {
        core.read(
            key, leaderEpoch: leaderEpoch, keepsCheckpoint: keepsCheckpoint, pageOffset: pageOffset.ifNotNegative,
            topicExists: topicExists, token: token,
            moment: moment)
    }
}

extension ReadShareGroupStateResponse.PartitionResult: ShareStatePartitionResult {
    package mutating func fill(_ reply: ShareStateReply) {
        if case .page(let state, let ranges, let next) = reply {
            packedRanges = ranges
            nextPageOffset = next ?? .max
            return fill(.state(state))
        }
        guard case .state(let state) = reply else { return }
        stateEpoch = state.stateEpoch
        checkpoint = state.checkpoint
        startOffset = state.startOffset ?? -1
        stateBatches = state.batches.map { ReadShareGroupStateResponse.StateBatch($0) }
    }
}

extension WriteShareGroupStateRequest.PartitionData: ShareStateOperation {
    package func apply(
        _ core: inout ShareStateCoordinator, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken,
        moment: Moment
    ) -> ShareStateResult {
        let batches = stateBatches.compactMap { ShareStateBatch($0) }
        guard batches.count == stateBatches.count else {
            let reason = "A state batch has an invalid offset range, delivery state or delivery count."
            return .responding(token, reply: .refused(.invalidRequest, reason: reason))
        }
        guard checkpoint.count <= ShareCheckpoint.maxBytes else {
            return .responding(
                token,
                reply: .refused(
                    .invalidRequest, reason: "The checkpoint exceeds the limit of \(ShareCheckpoint.maxBytes) bytes."))
        }
        var change = ShareStateChange(
            stateEpoch: stateEpoch, leaderEpoch: leaderEpoch, startOffset: startOffset.ifNotNegative,
            completeCount: deliveryCompleteCount.ifNotNegative, batches: batches)
        change.checkpoint = checkpoint
        change.truncationOffset = truncationOffset.ifNotNegative
        return core.write(change, key: key, topicExists: topicExists, token: token, moment: moment)
    }
}

extension DeleteShareGroupStateRequest.PartitionData: ShareStateOperation {
    package func apply(
        _ core: inout ShareStateCoordinator, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken,
        moment: Moment
    ) -> ShareStateResult { core.delete(key, topicExists: topicExists, token: token, moment: moment) }
}

extension ReadShareGroupStateSummaryRequest.PartitionData: ShareStateOperation {
    package func apply(
        _ core: inout ShareStateCoordinator, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken,
        moment: Moment
    ) -> ShareStateResult { core.summarize(key, topicExists: topicExists, token: token) }
}

extension ReadShareGroupStateSummaryResponse.PartitionResult: ShareStatePartitionResult {
    package mutating func fill(_ reply: ShareStateReply) {
        guard case .summary(let stored) = reply else { return }
        stateEpoch = stored?.stateEpoch ?? 0
        leaderEpoch = stored?.leaderEpoch ?? 0
        startOffset = stored?.startOffset ?? -1
        deliveryCompleteCount = stored?.completeCount ?? -1
    }
}
