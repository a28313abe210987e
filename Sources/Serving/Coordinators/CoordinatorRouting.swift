// The way of a request to the coordinator that decides it: the partition that its key belongs to, and the loop that owns this partition.

import Basics
import ClusterImage
package import Coordination
import Environment
import Metadata
import Replicas
package import WireProtocol

/// A kind of coordinators that each loop has.
protocol ServedCore: CoordinatorCore {
    static var topic: CoordinatorTopic { get }
    static func driver(of shard: Shard) -> CoordinatorDriver<Self>
}

extension CoordinatorError {
    package var code: ErrorCode {
        switch self {
        case .loading: .coordinatorLoadInProgress
        case .notCoordinator: .notCoordinator
        case .notAvailable: .coordinatorNotAvailable
        }
    }
}

extension Call {
    /// Runs `decide` on the coordinator of `key`, then `then` on the call's loop. With `waitsForMembers` the result depends on other
    /// clients: the coordinator forgets the request when the client disconnects, and a stopping node does not wait for it.
    func sendToCoordinator<Core: ServedCore>(
        _ type: Core.Type, of key: String, waitsForMembers: Bool = false, _ decide: @escaping CoordinatorDriver<Core>.Decide,
        then: @escaping (CoordinatorDriver<Core>.Outcome) -> Void
    ) {
        guard let partition = shard.coordinatorPartition(of: key, Core.topic) else { return then(.failure(.notCoordinator)) }
        let owner = shard.owner(of: partition)
        let ticket = Confined(CoordinatorDriver<Core>.Ticket(), to: owner.confinement)
        if waitsForMembers {
            park { end in
                owner.confinement.post { Core.driver(of: owner.value).cancel(ticket.value) }
                if end == .nodeStopping { then(.failure(.notCoordinator)) }
            }
        }
        shard.runOnCoordinator(owner, partition, ticket, within: postDelay, decide, then: then)
    }

    /// Handles a result that is not of the API that `sendToCoordinator` asked for: a defect of the broker.
    package func failWithMismatchedResult() { fail("the coordinator returned the result of another API") }
}

extension Shard {
    /// The partition that `key` belongs to; nil if the topic does not exist.
    func coordinatorPartition(of key: String, _ topic: CoordinatorTopic) -> Int32? {
        view.topic(topic.name).map { CoordinatorTopic.partition(of: key, count: $0.image.partitions.count) }
    }

    /// Creates the topic of a kind of coordinators if it does not exist, then calls `completion`, whatever the result.
    func createIfMissing(_ topic: CoordinatorTopic, then completion: @escaping () -> Void) {
        guard view.topic(topic.name) == nil else { return completion() }
        let node = node
        let creation = topic.creation(node.configuration, brokers: view.image.brokers.count)
        node.sendToController(creation, timeout: .seconds(10), on: loop) { result in
            if case .success(let response) = result, let created = response.topics.first,
                created.errorCode != .none, created.errorCode != .topicAlreadyExists
            {
                node.logger.error(
                    "coordinator", "cannot create a topic that coordinators need",
                    [("topic", topic.name), ("code", "\(created.errorCode)"), ("reason", created.errorMessage ?? "")])
            }
            completion()
        }
    }

    /// Returns the shard that owns the coordinator of `partition`.
    func owner(of partition: Int32) -> Confined<Shard> {
        let loops = replicas.node.environment.loops
        let owner = loops[Int(partition) % loops.count]
        guard let shard = shards.first(where: { $0.confinement === owner }) else {
            preconditionFailure("requests arrive only when all loops have their shards")
        }
        return shard
    }

    /// Runs `decide` on a coordinator of `owner`, then `then` on this loop. Between loops, each way may take `delay`.
    func runOnCoordinator<Core: ServedCore>(
        _ owner: Confined<Shard>, _ partition: Int32, _ ticket: Confined<CoordinatorDriver<Core>.Ticket>,
        within delay: Duration = .zero, _ decide: @escaping CoordinatorDriver<Core>.Decide,
        then: @escaping (CoordinatorDriver<Core>.Outcome) -> Void
    ) {
        if owner.confinement.isInside {
            return Core.driver(of: owner.value).request(partition, ticket.value, decide, completion: then)
        }
        let back = Confined(then, to: loop)
        owner.confinement.post(within: delay) {
            Core.driver(of: owner.value).request(partition, ticket.value, decide) { outcome in
                back.confinement.post(within: delay) { back.value(outcome) }
            }
        }
    }

    /// Runs `decide` on the coordinator of `partition`, then `then` on this loop.
    func runOnCoordinator<Core: ServedCore>(
        _ type: Core.Type, _ partition: Int32, _ decide: @escaping CoordinatorDriver<Core>.Decide,
        then: @escaping (CoordinatorDriver<Core>.Outcome) -> Void
    ) {
        let owner = owner(of: partition)
        runOnCoordinator(owner, partition, Confined(CoordinatorDriver<Core>.Ticket(), to: owner.confinement), decide, then: then)
    }

    /// Runs `decide` on all coordinators of all loops, then `then` on this loop with all outcomes.
    func runOnAllCoordinators<Core: ServedCore>(
        _ type: Core.Type, _ decide: @escaping CoordinatorDriver<Core>.Decide,
        then: @escaping ([CoordinatorDriver<Core>.Outcome]) -> Void
    ) {
        let partitions = view.topic(Core.topic.name)?.replicas.keys.sorted() ?? []
        guard !partitions.isEmpty else { return then([]) }
        var outcomes: [CoordinatorDriver<Core>.Outcome] = []
        for partition in partitions {
            runOnCoordinator(type, partition, decide) { outcome in
                outcomes.append(outcome)
                if outcomes.count == partitions.count { then(outcomes) }
            }
        }
    }
}
