// The coordinators of the states of share partitions on this node: their configuration, and the way of a request to them. Each decides
// its part of it.

import Basics
import Bytes
import ClusterImage
import Configuration
package import Coordination
import Coordinators
import Environment
import Log
import Metadata
import Operations
import Peers
import Records
import Replicas
import Replication
package import WireProtocol

/// Owner: a loop.
package final class ShareStateCoordinators {
    private let context: LoopContext
    let driver: CoordinatorDriver<ShareStateCoordinator>

    init(_ context: LoopContext, among drivers: PerLoop<CoordinatorDriver<ShareStateCoordinator>>) {
        self.context = context
        driver = CoordinatorDriver(.shares(context.node.configuration), context, among: drivers)
        driver.perform = { [unowned self] effect, term in
            if case .prune(let offset) = effect, let replica = driver.replica(term) { prune(replica.log, below: offset) }
        }
    }

    /// The states that each coordinator of this loop has.
    package var states: [[SharePartitionKey: StoredShareState]] { driver.cores.map(\.states) }

    package var activePartitions: [Int32] { driver.activePartitions }

    private func prune(_ log: PartitionLog, below offset: Offset) {
        let logger = context.logger
        context.node.environment.pool.run {
            do throws(StorageError) {
                // The recovery point must not lie below the new log start offset.
                try log.sync()
                log.advanceStart(to: offset)
            } catch {
                logger.warning("coordinator", "cannot sync the log of share states to prune it", [("reason", "\(error)")])
            }
        }
    }

    /// Asks the coordinators of this node. Other coordinators' partitions get NOT_COORDINATOR.
    package func ask<Request: ShareStateRequest>(_ request: Request, then completion: @escaping (Request.Response) -> Void) {
        let count = request.topics.reduce(0) { $0 + $1.partitions.count }
        // No key paths: in generic code each use of one makes it anew.
        let hasGroups = !request.groupId.isEmpty || !request.topics.contains(where: { $0.groupId.isEmpty })
        guard hasGroups, count > 0, !request.topics.contains(where: { $0.partitions.isEmpty }) else {
            return completion(Request.Response())
        }
        var replies = request.topics.map { [ShareStateReply](repeating: .done, count: $0.partitions.count) }
        var remaining = count
        // By indexes, here and for the response: generic iterators look their types up in each step.
        let topics = request.topics
        for first in 0..<topics.count {
            let (groupId, topicId, questions) = (request.group(at: first), topics[first].topicId, topics[first].partitions)
            for second in 0..<questions.count {
                let question = questions[second]
                let key = SharePartitionKey(groupId: groupId, topicId: topicId, partition: question.partition)
                ask(question, about: key) {
                    replies[first][second] = $0
                    remaining -= 1
                    if remaining == 0 { completion(Request.Response(request.topics, replies)) }
                }
            }
        }
    }

    private func ask(
        _ question: some ShareStateQuestion, about key: SharePartitionKey, then completion: @escaping (ShareStateReply) -> Void
    ) {
        guard key.partition >= 0 else {
            return completion(.refused(.invalidRequest, reason: "The number of a partition is never negative."))
        }
        let exists = context.view.topic(key.topicId)?.image.partitions[key.partition] != nil
        let asked = Question<ShareStateCoordinator>({ question.ask(&$0, key, topicExists: exists, $1, $2) }) { outcome in
            switch outcome {
            case .success(let reply): completion(reply)
            case .failure(let error): completion(.refused(error.code, reason: error.code.message))
            }
        }
        driver.ask(key.description, asked)
    }
}

extension CoordinatorKind<ShareStateCoordinator> {
    fileprivate static func shares(_ node: NodeConfiguration) -> CoordinatorKind {
        var settings = ShareStateSettings()
        settings.updatesPerSnapshot = node.int("share.coordinator.snapshot.update.records.per.snapshot")
        settings.snapshotInterval = .milliseconds(Int64(node.int("share.coordinator.cold.partition.snapshot.interval.ms")))
        settings.pruneInterval = .milliseconds(Int64(node.int("share.coordinator.state.topic.prune.interval.ms")))
        let fixed = settings
        let current = { @Sendable (view: ClusterView) in
            var settings = fixed
            let topic = view.topic(CoordinatorTopic.shares.name)
            settings.recordBytesMax = topic?.configuration.messageBytesMax ?? settings.recordBytesMax
            return settings
        }
        return CoordinatorKind(
            topic: .shares,
            compression: CompressionType(rawValue: node.int("share.coordinator.state.topic.compression.codec")) ?? .none,
            batchBytesMax: { current($0).recordBytesMax },
            commitTimeout: .milliseconds(Int64(node.int("share.coordinator.write.timeout.ms"))),
            makeCore: { ShareStateCoordinator(current($0)) },
            updateView: { core, view, moment in
                core.settings = current(view)
                defer { core.imageEnd = view.endOffset }
                guard core.imageEnd != view.changes.since || !view.changes.deleted.isEmpty else { return ShareStateResult() }
                return core.removeTopics(moment) { view.topic($0) == nil }
            })
    }
}

extension ShareStateResponse {
    fileprivate init(_ topics: [some ShareStateTopic], _ replies: [[ShareStateReply]]) {
        self.init()
        for first in 0..<topics.count {
            let questions = topics[first].partitions
            var result = Topic()
            result.topicId = topics[first].topicId
            for second in 0..<questions.count {
                result.partitions.append(Topic.Partition(questions[second].partition, replies[first][second]))
            }
            results.append(result)
        }
    }
}

extension ShareStatePartitionResult {
    /// Most calls return nothing.
    package mutating func fill(_ reply: ShareStateReply) {}

    fileprivate init(_ partition: Int32, _ reply: ShareStateReply) {
        self.init()
        self.partition = partition
        if case .refused(let code, let reason) = reply { (errorCode, errorMessage) = (code, reason) } else { fill(reply) }
    }
}

// MARK: What each request asks of a coordinator

extension InitializeShareGroupStateRequest.PartitionData: ShareStateQuestion {
    package func ask(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult {
        core.initialize(
            key, stateEpoch: stateEpoch, startOffset: startOffset.ifNotNegative, topicExists: topicExists, token, moment)
    }
}

extension ReadShareGroupStateRequest.PartitionData: ShareStateQuestion {
    package func ask(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult {
        core.read(key, leaderEpoch: leaderEpoch, keepsCheckpoint: keepsCheckpoint, topicExists: topicExists, token, moment)
    }
}

extension ReadShareGroupStateResponse.PartitionResult: ShareStatePartitionResult {
    package mutating func fill(_ reply: ShareStateReply) {
        guard case .state(let state) = reply else { return }
        stateEpoch = state.stateEpoch
        checkpoint = state.checkpoint
        startOffset = state.startOffset ?? -1
        stateBatches = state.batches.map { ReadShareGroupStateResponse.StateBatch($0) }
    }
}

extension WriteShareGroupStateRequest.PartitionData: ShareStateQuestion {
    package func ask(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult {
        let batches = stateBatches.compactMap { ShareStateBatch($0) }
        guard batches.count == stateBatches.count else {
            let reason = "A range of records has wrong offsets or a state that is not stored."
            return .answering(token, .refused(.invalidRequest, reason: reason))
        }
        guard checkpoint.count <= ShareCheckpoint.bytesMax else {
            return .answering(token, .refused(.invalidRequest, reason: "A checkpoint may have \(ShareCheckpoint.bytesMax) bytes."))
        }
        var change = ShareStateChange(
            stateEpoch: stateEpoch, leaderEpoch: leaderEpoch, startOffset: startOffset.ifNotNegative,
            completeCount: deliveryCompleteCount.ifNotNegative, batches: batches)
        change.checkpoint = checkpoint
        change.truncationOffset = truncationOffset.ifNotNegative
        return core.write(change, key, topicExists: topicExists, token, moment)
    }
}

extension DeleteShareGroupStateRequest.PartitionData: ShareStateQuestion {
    package func ask(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult { core.delete(key, topicExists: topicExists, token, moment) }
}

extension ReadShareGroupStateSummaryRequest.PartitionData: ShareStateQuestion {
    package func ask(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult { core.summarize(key, topicExists: topicExists, token) }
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
