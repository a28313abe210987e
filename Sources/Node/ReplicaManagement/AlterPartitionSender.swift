// Sends ISR changes from the partition leaders on this node to the controller (KIP-497). One AlterPartition request is
// in flight at a time; changes that arrive in the meantime are batched into the next request.
//
// Owner: loop 0. A change that gets no response is resent unchanged until a response or the metadata shows its outcome.

package import Basics
import ClusterImage
import Configuration
import Environment
import KafkaConnection
import KafkaProtocol
import MetadataService
package import Partitions
import Synchronization

final class AlterPartitionSender {
    private struct Change {
        var partition: Partition
        var proposal: InSyncProposal
    }

    private let controllerClient: ControllerClient
    private let loop: any EventLoop
    private let service: ReplicaService
    /// The partitions of `pendingProposals`, oldest first.
    private var pendingPartitions = Deque<Partition>()
    private var pendingProposals: [ObjectIdentifier: InSyncProposal] = [:]
    /// Also true during the backoff before a retry.
    private var isRequestInFlight = false
    private var isClosed = false
    private var backoff = Backoff()

    init(controllerClient: ControllerClient, loop: any EventLoop, service: ReplicaService) {
        self.controllerClient = controllerClient
        self.loop = loop
        self.service = service
    }

    private static let maxPartitionsPerRequest = 1000

    /// After this timeout the request is rebuilt, because the broker epoch may have changed.
    private static let requestTimeout: Duration = .seconds(10)

    /// Queues an ISR change. It replaces any pending change for the same partition, because a request can list a
    /// partition only once and the newest change supersedes the others.
    func add(_ partition: Partition, proposal: InSyncProposal) {
        loop.assertInside()
        if pendingProposals.updateValue(proposal, forKey: ObjectIdentifier(partition)) == nil {
            pendingPartitions.append(partition)
        }
        sendNext()
    }

    func close() { isClosed = true }

    private func sendNext() {
        guard !isRequestInFlight, !isClosed, !pendingProposals.isEmpty else { return }
        isRequestInFlight = true
        let changes = takeChanges()
        controllerClient.send(makeRequest(changes), deadline: loop.now + AlterPartitionSender.requestTimeout) {
            self.handleResponse(changes, response: try? $0.get())
        }
    }

    private func takeChanges() -> [Change] {
        var changes: [Change] = []
        while changes.count < AlterPartitionSender.maxPartitionsPerRequest {
            guard let partition = pendingPartitions.popFirst() else { break }
            guard let proposal = pendingProposals.removeValue(forKey: ObjectIdentifier(partition)) else {
                preconditionFailure("a pending partition must have a proposal")
            }
            changes.append(Change(partition: partition, proposal: proposal))
        }
        return changes
    }

    private func makeRequest(_ changes: [Change]) -> AlterPartitionRequest {
        AlterPartitionRequest {
            $0.brokerId = service.node.nodeId.rawValue
            $0.brokerEpoch = service.node.brokerEpoch
            var topicIndexes: [Uuid: Int] = [:]
            for change in changes {
                let data = AlterPartitionRequest.PartitionData(change.partition.id.partition, proposal: change.proposal)
                if let index = topicIndexes[change.partition.topicId] {
                    $0.topics[index].partitions.append(data)
                } else {
                    topicIndexes[change.partition.topicId] = $0.topics.count
                    $0.topics.append(
                        AlterPartitionRequest.TopicData {
                            $0.topicId = change.partition.topicId
                            $0.partitions = [data]
                        })
                }
            }
        }
    }

    private func handleResponse(_ changes: [Change], response: AlterPartitionResponse?) {
        precondition(isRequestInFlight, "received an AlterPartition response with no request in flight")
        isRequestInFlight = false
        var mustRetry = false
        let results = response.map(AlterPartitionSender.results) ?? [:]
        for change in changes {
            let result = results[change.partition.key] ?? .unknown
            if case .decided(let decision) = result, let before = change.partition.leader?.inSync.count {
                service.inSyncChanges.record(from: before, to: decision.inSync.count)
            }
            if case .retry(let proposal) = change.partition.handleResponse(result, to: change.proposal) {
                // A change that was queued meanwhile is newer.
                if pendingProposals[ObjectIdentifier(change.partition)] == nil {
                    pendingProposals[ObjectIdentifier(change.partition)] = proposal
                    pendingPartitions.append(change.partition)
                }
                mustRetry = true
            }
        }
        guard mustRetry else {
            backoff.reset()
            return sendNext()
        }
        var random = RandomSourceGenerator(service.node.environment.random)
        isRequestInFlight = true
        _ = loop.schedule(at: loop.now + backoff.next(&random)) {
            self.isRequestInFlight = false
            self.sendNext()
        }
    }

    /// Returns no results if the response has a top-level error.
    private static func results(in response: AlterPartitionResponse) -> [TopicIdPartition: InSyncResponse] {
        guard !response.errorCode.isError else { return [:] }
        var results: [TopicIdPartition: InSyncResponse] = [:]
        for topic in response.topics {
            for data in topic.partitions {
                results[TopicIdPartition(topic.topicId, partition: data.partitionIndex)] = result(of: data)
            }
        }
        return results
    }

    private static func result(of data: AlterPartitionResponse.PartitionData) -> InSyncResponse {
        switch data.errorCode {
        case .none:
            return .decided(
                InSyncDecision(
                    leader: NodeId(data.leaderId), leaderEpoch: LeaderEpoch(data.leaderEpoch),
                    partitionEpoch: data.partitionEpoch, inSync: data.isr.map(NodeId.init),
                    isRecovering: data.leaderRecoveryState != 0))
        case .operationNotAttempted, .ineligibleReplica: return .rejected
        case .unknownTopicOrPartition, .unknownTopicId, .fencedLeaderEpoch, .invalidRequest, .invalidUpdateVersion,
            .newLeaderElected:
            return .outdated
        default: return .unknown
        }
    }
}

extension AlterPartitionRequest.PartitionData {
    /// Leaves `leaderRecoveryState` at its default, RECOVERED, because a leader has no recovery work to do after an
    /// unclean election.
    fileprivate init(_ index: Int32, proposal: InSyncProposal) {
        self.init()
        partitionIndex = index
        leaderEpoch = proposal.leaderEpoch.rawValue
        partitionEpoch = proposal.partitionEpoch
        newIsr = proposal.members.map(\.id.rawValue)
        newIsrWithEpochs = proposal.members.map { member in
            AlterPartitionRequest.BrokerState {
                $0.brokerId = member.id.rawValue
                $0.brokerEpoch = member.brokerEpoch
            }
        }
    }
}

extension ReplicaService {
    /// Proposes an ISR shrink or expansion for `partition` if one is needed. `eligible` has the epochs of the brokers
    /// that are neither fenced nor shutting down. May be called from any thread.
    package func proposeInSyncChange(_ partition: Partition, eligible: [NodeId: Int64]) {
        // The last fetch of a follower whose log directory has failed still looks caught up.
        let image = image
        let current = image.topics[partition.topicId]?.partitions[partition.id.partition]
        let eligible = eligible.filter { id, _ in
            id == node.nodeId || image.brokers[id]?.isOnline(current?.directory(of: id)) ?? true
        }
        guard
            let proposal = partition.proposal(at: node.environment.clock.now, maxLag: maxReplicaLag, eligible: eligible)
        else {
            return
        }
        node.controllerLoop.post {
            self.state.withLock { $0.alterPartitionSender }?.value.add(partition, proposal: proposal)
        }
    }

    /// Proposes any needed ISR changes for the partitions that this node leads in the topics `ids`, or in all topics if
    /// `ids` is nil. Must be called on the controller loop.
    func proposeInSyncChanges(_ ids: Set<Uuid>? = nil) {
        let view = view
        let eligible = view.eligibleEpochs
        var candidates: [Partition] = []
        for topic in ids?.compactMap(view.topic) ?? Array(view.byId.values) {
            for (index, replica) in topic.replicas where replica.needsInSyncCheck {
                if topic.image.partitions[index]?.leader == node.nodeId { candidates.append(replica) }
            }
        }
        candidates.sort { ($0.topicId, $0.id.partition) < ($1.topicId, $1.id.partition) }
        for replica in candidates { proposeInSyncChange(replica, eligible: eligible) }
    }
}

/// Counts the ISR changes that shrank or expanded the ISR of a partition that this node leads. A change counts once,
/// however many replicas it affects. Thread-safe.
package final class IsrChangeCounters: Sendable {
    private let shrinks = Atomic(0)
    private let expansions = Atomic(0)

    package var shrinkCount: Int { shrinks.load(ordering: .relaxed) }
    package var expansionCount: Int { expansions.load(ordering: .relaxed) }

    func record(from before: Int, to after: Int) {
        if after < before { shrinks.add(1, ordering: .relaxed) }
        if after > before { expansions.add(1, ordering: .relaxed) }
    }
}
