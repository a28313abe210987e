// Handles local replicas that were elected leader although their logs have lost records. Before such a replica leads,
// this node queries the log end offsets of the other replicas, using ListOffsets with replica ID -2 so that followers
// respond too. The partition is unavailable meanwhile.
//
// A replica that has all the records is added to the ISR and takes over leadership. Otherwise this node waits until all
// replicas have responded or `waitTimeout` has passed. The most up-to-date replica with some of the records then takes
// over. If there is none, the local replica leads without them, even though an unreachable replica may have them.
//
// Owner: event loop 0.

import Basics
import ClusterImage
import Environment
import KafkaProtocol
import Log
import MetadataService
import Partitions
import Peers

final class IncompleteLeaders {
    /// Time to wait for brokers that are down and may have the records.
    private static let waitTimeout: Duration = .seconds(300)
    private static let requestTimeout: Duration = .seconds(5)

    private typealias PendingLeader = (partition: Partition, missing: MissingRecords)

    private let service: ReplicaService
    private let loop: any EventLoop
    private let controllerClient: ControllerClient
    private let peers: BrokerPeers
    /// When each partition was first seen waiting to lead.
    private var waitingSince: [TopicPartition: Instant] = [:]
    private var isChecking = false

    init(service: ReplicaService, loop: any EventLoop, controllerClient: ControllerClient, peers: BrokerPeers) {
        self.service = service
        self.loop = loop
        self.controllerClient = controllerClient
        self.peers = peers
    }

    /// Queries the other replicas' log end offsets for every local replica that is waiting to lead. Called
    /// periodically.
    func checkPendingLeaders() {
        loop.assertInside()
        let waiting = service.local.recovery.waitingToLead
        waitingSince = waitingSince.filter { id, _ in waiting.contains { $0.partition.id == id } }
        guard !isChecking, !waiting.isEmpty else { return }
        isChecking = true
        let image = service.image
        var requests: [NodeId: [PendingLeader]] = [:]
        for entry in waiting {
            if waitingSince[entry.partition.id] == nil {
                waitingSince[entry.partition.id] = loop.now
                service.node.logger.warning(
                    "log",
                    message: """
                        this replica was elected leader but is missing records; checking whether other replicas \
                        have them
                        """,
                    fields: [("partition", "\(entry.partition.id)")])
            }
            for id in otherReplicas(of: entry.partition, image: image) where image.brokers[id]?.isFenced == false {
                requests[id, default: []].append(entry)
            }
        }
        gather(requests.sorted { $0.key < $1.key }) { request, done in
            requestEndOffsets(request.key, entries: request.value) { done((request.key, $0)) }
        } completion: { (responses: [(NodeId, [TopicPartition: ReplicaLogEnd])]) in
            self.finishCheck(waiting, logEnds: Dictionary(uniqueKeysWithValues: responses))
        }
    }

    private func otherReplicas(of partition: Partition, image: ClusterImage) -> [NodeId] {
        let state = image.topics[partition.topicId]?.partitions[partition.id.partition]
        return (state?.replicas ?? []).filter { $0 != service.node.nodeId }
    }

    private func requestEndOffsets(
        _ id: NodeId, entries: [PendingLeader], completion: @escaping ([TopicPartition: ReplicaLogEnd]) -> Void
    ) {
        peers.listOffsets(
            .end, of: entries.map(\.partition.id), at: id, ofAnyReplica: true, timeout: IncompleteLeaders.requestTimeout
        ) {
            completion($0.compactMapValues { found in found.offset.map { ReplicaLogEnd(epoch: found.epoch, end: $0) } })
        }
    }

    private func finishCheck(_ waiting: [PendingLeader], logEnds: [NodeId: [TopicPartition: ReplicaLogEnd]]) {
        precondition(isChecking, "a replica check finished, but none was running")
        isChecking = false
        let image = service.image
        for (partition, missing) in waiting {
            let id = partition.id
            guard let began = waitingSince[id], let state = image.topics[partition.topicId]?.partitions[id.partition],
                state.leader == service.node.nodeId
            else { continue }
            let decision = IncompleteLeader.decide(
                local: partition.logEnd,
                missing: missing.start..<missing.end,
                others: otherReplicas(of: partition, image: image).map { ($0, logEnds[$0]?[id]) },
                hasTimedOut: loop.now - began >= IncompleteLeaders.waitTimeout)
            switch decision {
            case .wait: break
            case .lead: service.local.recovery.allowIncompleteLeader(partition)
            case .transferLeadership(let other): transferLeadership(partition, state: state, to: other, image: image)
            }
        }
        if service.local.hasTopicsToRetry { service.reapplyImage() }
    }

    /// Transfers leadership by adding `other` to the ISR and then reporting the local log as lost (KIP-858), which
    /// makes the controller elect another leader. After a failure, the next check tries again.
    private func transferLeadership(
        _ partition: Partition, state: PartitionImage, to other: NodeId, image: ClusterImage
    ) {
        let members = [service.node.nodeId, other]
        let request = AlterPartitionRequest {
            $0.brokerId = service.node.nodeId.rawValue
            $0.brokerEpoch = service.node.brokerEpoch
            $0.topics = [
                AlterPartitionRequest.TopicData {
                    $0.topicId = partition.topicId
                    $0.partitions = [
                        AlterPartitionRequest.PartitionData {
                            $0.partitionIndex = partition.id.partition
                            $0.leaderEpoch = state.leaderEpoch.rawValue
                            $0.partitionEpoch = state.partitionEpoch
                            $0.newIsr = members.map(\.rawValue)
                            $0.newIsrWithEpochs = members.map { member in
                                AlterPartitionRequest.BrokerState {
                                    $0.brokerId = member.rawValue
                                    $0.brokerEpoch = image.brokers[member]?.epoch ?? -1
                                }
                            }
                        }
                    ]
                }
            ]
        }
        controllerClient.send(request, deadline: loop.now + IncompleteLeaders.requestTimeout) { result in
            guard let data = (try? result.get())?.topics.first?.partitions.first, !data.errorCode.isError else {
                return
            }
            self.service.node.logger.warning(
                "log", message: "another replica has the missing records; transferring leadership to it",
                fields: [("partition", "\(partition.id)"), ("leader", "\(other)")])
            let lost = LocalReplicas.DirectoryAssignment(
                topicId: partition.topicId, partition: partition.id.partition, directory: BrokerImage.lostDirectory)
            self.service.sendDirectoryAssignments([lost]) { _ in }
        }
    }
}

extension Partition {
    /// Log end offset and the epoch of the last record.
    var logEnd: ReplicaLogEnd {
        let end = log.endOffset
        return ReplicaLogEnd(epoch: log.epochs.epoch(at: end + -1) ?? .none, end: end)
    }
}
