// Reads and writes the stored states of share partitions from any broker. A call goes to the broker that coordinates the state,
// and is repeated until a deadline while there is no such broker or it does not respond.
//
// Owner: a loop.

import Basics
import Bytes
import Channel
import ClusterImage
import Coordinators
import Environment
import Metadata
import Operations
import Peers
import Replicas
package import WireProtocol

/// How far the work on a share partition is done.
struct ShareStateSummary: Hashable, Sendable {
    var stateEpoch: Int32
    /// The epoch of the leader that has read the state last.
    var leaderEpoch: Int32
    /// Nil if no record was delivered yet.
    var startOffset: Int64?
    var completeCount: Int32?
}

package final class ShareStateClient {
    fileprivate let context: LoopContext
    fileprivate let coordinators: ShareStateCoordinators
    private var isCreatingTopic = false
    private lazy var reads = ShareStateSender<ReadShareGroupStateRequest>(self)
    private lazy var writes = ShareStateSender<WriteShareGroupStateRequest>(self)
    private lazy var initializations = ShareStateSender<InitializeShareGroupStateRequest>(self)
    private lazy var deletions = ShareStateSender<DeleteShareGroupStateRequest>(self)
    private lazy var summaries = ShareStateSender<ReadShareGroupStateSummaryRequest>(self)

    init(_ context: LoopContext, _ coordinators: ShareStateCoordinators) {
        (self.context, self.coordinators) = (context, coordinators)
    }

    /// The topic of the states; nil if there is none.
    var topic: TopicView? { context.view.topic(CoordinatorTopic.shares.name) }

    package func createTopicIfMissing() {
        guard topic == nil, !isCreatingTopic else { return }
        isCreatingTopic = true
        CoordinatorTopic.shares.createIfMissing(context) { [weak self] in self?.isCreatingTopic = false }
    }

    /// The broker that coordinates the state of `key`; nil while there is none. The first call makes the topic of the states.
    fileprivate func coordinator(of key: SharePartitionKey) -> NodeId? {
        createTopicIfMissing()
        return context.peers.coordinator(of: key.description, in: .shares)
    }

    /// Reads the state for a leader in `leaderEpoch`. From then on the state takes nothing from leaders of earlier epochs.
    func read(
        _ key: SharePartitionKey, leaderEpoch: Int32, completion: @escaping (Result<ShareState, ShareStateError>) -> Void
    ) {
        let question = ReadShareGroupStateRequest.PartitionData {
            $0.leaderEpoch = leaderEpoch
            $0.keepsCheckpoint = true
        }
        reads.send(question, of: key) { result in
            completion(
                result.map {
                    var state = ShareState(
                        stateEpoch: $0.stateEpoch, startOffset: $0.startOffset.ifNotNegative,
                        batches: $0.stateBatches.compactMap { ShareStateBatch($0) })
                    state.checkpoint = $0.checkpoint
                    return state
                })
        }
    }

    /// Stores what a leader has changed. Writes for one partition arrive in order, one after the other. `completion` gets `.none`, or an
    /// error: `.fencedLeaderEpoch` and `.fencedStateEpoch` say that the caller's window is outdated.
    func write(
        _ key: SharePartitionKey, _ change: ShareWrite, stateEpoch: Int32, leaderEpoch: Int32, checkpoint: ByteSlice,
        truncatingAt end: Int64? = nil,
        completion: @escaping (ErrorCode) -> Void
    ) {
        let question = WriteShareGroupStateRequest.PartitionData {
            $0.stateEpoch = stateEpoch
            $0.leaderEpoch = leaderEpoch
            $0.checkpoint = checkpoint
            $0.truncationOffset = end ?? -1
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
        guard topic != nil else {
            return context.loop.runNext { completion(.success(ShareStateSummary(stateEpoch: 0, leaderEpoch: 0))) }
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

/// Sends the calls of one kind. Those of one turn of the loop share a request for each broker, or for each group there if the broker has an
/// older release, or is this one in a cluster: without a network to share, no group need wait for the followers of another. A partition has one
/// call in flight; the next ones wait for its result.
private final class ShareStateSender<Request: ShareStateRequest> {
    typealias Question = Request.Topic.Partition
    typealias Outcome = Result<Request.Response.Topic.Partition, ShareStateError>

    private final class Pending {
        let key: SharePartitionKey
        let question: Question
        let deadline: Instant
        let completion: (Outcome) -> Void
        var backoff = Backoff(from: .milliseconds(20), to: .seconds(1))

        init(_ key: SharePartitionKey, _ question: Question, deadline: Instant, _ completion: @escaping (Outcome) -> Void) {
            self.key = key
            self.question = question
            self.deadline = deadline
            self.completion = completion
        }
    }

    private struct Destination: Hashable, Comparable {
        var broker: NodeId
        /// Empty for all groups.
        var groupId: String

        static func < (left: Destination, right: Destination) -> Bool {
            (left.broker, left.groupId) < (right.broker, right.groupId)
        }
    }

    /// Time after which a call fails if no coordinator has decided it.
    private static var timeout: Duration { .seconds(15) }
    /// Calls that may wait. More than one for each partition that this node leads is rare.
    private static var waitingMax: Int { 100_000 }
    /// Partitions that one request names.
    private static var requestMax: Int { 1000 }

    private let context: LoopContext
    private unowned let client: ShareStateClient
    /// The calls of each partition; the first one is in flight.
    private var queues: [SharePartitionKey: [Pending]] = [:]
    /// The number of calls in `queues`. `0 <= waitingCount <= waitingMax`.
    private var waitingCount = 0
    /// The calls that leave at the end of this turn of the loop. Each is the first of its queue.
    private var leaving: [Pending] = []

    init(_ client: ShareStateClient) { (self.client, context) = (client, client.context) }

    /// Asks the coordinator of `key`, which names the partition of `question`. `completion` runs once, after this function has returned.
    func send(_ question: Question, of key: SharePartitionKey, _ completion: @escaping (Outcome) -> Void) {
        guard waitingCount < ShareStateSender.waitingMax else {
            return context.loop.runNext { completion(.failure(ShareStateError(.coordinatorNotAvailable))) }
        }
        waitingCount += 1
        var question = question
        question.partition = key.partition
        let pending = Pending(key, question, deadline: context.loop.now + ShareStateSender.timeout, completion)
        queues[key, default: []].append(pending)
        if queues[key]?.count == 1 { begin(pending) }
    }

    private func begin(_ pending: Pending) {
        assert(queues[pending.key]?.first === pending, "only the first call for a partition is in flight")
        leaving.append(pending)
        guard leaving.count == 1 else { return }
        context.loop.runNext { [weak self] in self?.sendLeaving() }
    }

    private func sendLeaving() {
        let calls = leaving
        leaving = []
        var byDestination: [Destination: [Pending]] = [:]
        for pending in calls {
            if let broker = client.coordinator(of: pending.key) {
                let brokers = context.view.image.brokers
                let takesAll = brokers[broker]?.knowsQueues ?? false && (broker != context.node.nodeId || brokers.count == 1)
                byDestination[Destination(broker: broker, groupId: takesAll ? "" : pending.key.groupId), default: []].append(
                    pending)
            } else {
                retry(pending, .coordinatorNotAvailable)
            }
        }
        for (destination, calls) in byDestination.sorted(by: { $0.key < $1.key }) {
            for start in stride(from: 0, to: calls.count, by: ShareStateSender.requestMax) {
                send(Array(calls[start..<min(start + ShareStateSender.requestMax, calls.count)]), to: destination)
            }
        }
    }

    private func send(_ calls: [Pending], to destination: Destination) {
        let request = Request(calls.map { ($0.key, $0.question) })
        context.peers.ask(destination.broker, request, .shares, timeout: .seconds(10), here: client.coordinators.ask) {
            [weak self] in
            self?.handle($0.map(request.results) ?? [:], to: calls)
        }
    }

    private func handle(_ results: [SharePartitionKey: Request.Response.Topic.Partition], to calls: [Pending]) {
        for pending in calls {
            let result = results[pending.key]
            switch result?.errorCode ?? .coordinatorNotAvailable {
            case .coordinatorNotAvailable, .coordinatorLoadInProgress, .notCoordinator:
                retry(pending, result?.errorCode ?? .coordinatorNotAvailable)
            case let code: finish(pending, result.flatMap { code.isError ? nil : .success($0) } ?? .failure(ShareStateError(code)))
            }
        }
    }

    /// Tries again after a delay, or gives up at the deadline.
    private func retry(_ pending: Pending, _ code: ErrorCode) {
        let loop = context.loop
        let delay = pending.backoff.next()
        guard loop.now + delay < pending.deadline else { return finish(pending, .failure(ShareStateError(code))) }
        _ = loop.schedule(at: loop.now + delay) { [weak self] in self?.begin(pending) }
    }

    private func finish(_ pending: Pending, _ result: Outcome) {
        let key = pending.key
        waitingCount -= 1
        var queue = queues[key] ?? []
        precondition(queue.first === pending, "the calls for a partition end in their order")
        queue.removeFirst()
        queues[key] = queue.isEmpty ? nil : queue
        if let next = queue.first { begin(next) }
        pending.completion(result)
    }
}

extension Result where Failure == ShareStateError {
    /// The error code; `.none` for a success.
    package var code: ErrorCode { if case .failure(let error) = self { error.code } else { .none } }
}

extension ShareStateRequest {
    /// Asks for several partitions, each named once. Only brokers that know queues understand a request for several groups.
    fileprivate init(_ questions: [(key: SharePartitionKey, question: Topic.Partition)]) {
        self.init()
        let sorted = questions.count == 1 ? questions : questions.sorted { $0.key < $1.key }
        let hasOneGroup = sorted[0].key.groupId == sorted[sorted.count - 1].key.groupId
        if hasOneGroup { groupId = sorted[0].key.groupId }
        var topics: [Topic] = []
        for index in 0..<sorted.count {
            let key = sorted[index].key
            if index == 0 || key.topicId != sorted[index - 1].key.topicId || key.groupId != sorted[index - 1].key.groupId {
                var topic = Topic()
                (topic.groupId, topic.topicId) = (hasOneGroup ? "" : key.groupId, key.topicId)
                topics.append(topic)
            }
            topics[topics.count - 1].partitions.append(sorted[index].question)
        }
        self.topics = topics
    }

    /// The results of the partitions. For several groups, `response` has the topics in the order of the request.
    fileprivate func results(in response: Response) -> [SharePartitionKey: Response.Topic.Partition] {
        var found: [SharePartitionKey: Response.Topic.Partition] = [:]
        for (index, topic) in response.results.enumerated() {
            for result in topic.partitions {
                found[SharePartitionKey(groupId: group(at: index), topicId: topic.topicId, partition: result.partition)] = result
            }
        }
        return found
    }
}
