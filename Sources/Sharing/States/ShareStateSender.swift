// Sends the calls of one kind to the coordinators of share partitions. The calls of one turn of the loop share a request for each
// broker and group. A partition has one call in flight; the next ones wait for its result.
//
// Owner: a loop.

import Basics
import ClusterImage
import Environment
import Metadata
import Replicas
import Serving
import Shares
import WireProtocol

final class ShareStateSender<Request: ShareStateRequest> {
    typealias Question = Request.Topic.Partition
    typealias Outcome = Result<Request.Response.Topic.Partition, ShareStateError>

    private final class Pending {
        let key: SharePartitionKey
        let question: Question
        let deadline: Instant
        let completion: (Outcome) -> Void
        var retryDelay: Duration = .milliseconds(20)

        init(_ key: SharePartitionKey, _ question: Question, deadline: Instant, _ completion: @escaping (Outcome) -> Void) {
            self.key = key
            self.question = question
            self.deadline = deadline
            self.completion = completion
        }
    }

    private struct Destination: Hashable, Comparable {
        var broker: NodeId
        var groupId: String

        static func < (left: Destination, right: Destination) -> Bool {
            (left.broker, left.groupId) < (right.broker, right.groupId)
        }
    }

    /// Time after which a call fails if no coordinator has decided it.
    private static var timeout: Duration { .seconds(15) }
    private static var retryDelayMax: Duration { .seconds(1) }
    /// Calls that may wait. More than one for each partition that this node leads is rare.
    private static var waitingMax: Int { 100_000 }
    /// Partitions that one request names.
    private static var requestMax: Int { 1000 }

    private unowned let shard: Shard
    /// The calls of each partition; the first one is in flight.
    private var queues: [SharePartitionKey: [Pending]] = [:]
    private var waitingCount = 0
    /// The calls that leave at the end of this turn of the loop.
    private var leaving: [Pending] = []

    init(_ shard: Shard) { self.shard = shard }

    /// Asks the coordinator of `key`, which names the partition of `question`. `completion` runs once, after this function has returned.
    func send(_ question: Question, of key: SharePartitionKey, _ completion: @escaping (Outcome) -> Void) {
        guard waitingCount < ShareStateSender.waitingMax else {
            return shard.loop.runNext { completion(.failure(ShareStateError(.coordinatorNotAvailable))) }
        }
        waitingCount += 1
        var question = question
        question.partition = key.partition
        let pending = Pending(key, question, deadline: shard.loop.now + ShareStateSender.timeout, completion)
        queues[key, default: []].append(pending)
        if queues[key]?.count == 1 { begin(pending) }
    }

    private func begin(_ pending: Pending) {
        leaving.append(pending)
        guard leaving.count == 1 else { return }
        shard.loop.runNext { [weak self] in self?.sendLeaving() }
    }

    private func sendLeaving() {
        let calls = leaving
        leaving = []
        var byDestination: [Destination: [Pending]] = [:]
        for pending in calls {
            if let broker = shard.shareCoordinator(of: pending.key) {
                byDestination[Destination(broker: broker, groupId: pending.key.groupId), default: []].append(pending)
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
        let request = Request(destination.groupId, calls.map { ($0.key.topicId, $0.question) })
        guard destination.broker != shard.node.nodeId else {
            return shard.askOwnCoordinators(request) { [weak self] in self?.handle($0, to: calls, destination) }
        }
        guard let endpoint = shard.replicas.interBrokerEndpoint(of: destination.broker) else {
            for pending in calls { retry(pending, .coordinatorNotAvailable) }
            return
        }
        let address = SocketAddress(host: endpoint.host, port: endpoint.port)
        shard.nodePeers.send(request, to: address, .shares, timeout: .seconds(10)) { [weak self] result in
            self?.handle(try? result.get(), to: calls, destination)
        }
    }

    private func handle(_ response: Request.Response?, to calls: [Pending], _ destination: Destination) {
        let results = response?.results(of: destination.groupId) ?? [:]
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
        let loop = shard.loop
        guard loop.now + pending.retryDelay < pending.deadline else { return finish(pending, .failure(ShareStateError(code))) }
        _ = loop.schedule(at: loop.now + pending.retryDelay) { [weak self] in self?.begin(pending) }
        pending.retryDelay = min(pending.retryDelay * 2, ShareStateSender.retryDelayMax)
    }

    private func finish(_ pending: Pending, _ result: Outcome) {
        let key = pending.key
        waitingCount -= 1
        var queue = queues[key] ?? []
        queue.removeFirst()
        queues[key] = queue.isEmpty ? nil : queue
        if let next = queue.first { begin(next) }
        pending.completion(result)
    }
}
