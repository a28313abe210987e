// Handles replicas of this node that were elected leader although their logs lack records (`MissingRecordRecovery`). It
// sends ListOffsets with replica id -2 to the other replicas, also to followers, to learn their log end offsets. A
// replica that has the records joins the in-sync set and then becomes leader. If none has them, this node leads without
// them.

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

    private typealias Waiting = (partition: Partition, missing: MissingRecords)

    private let service: ReplicaService
    private let loop: any EventLoop
    private let controllerClient: ControllerClient
    private let peers: BrokerPeers
    private var since: [TopicPartition: Instant] = [:]
    private var isChecking = false

    init(service: ReplicaService, loop: any EventLoop, controllerClient: ControllerClient, peers: BrokerPeers) {
        self.service = service
        self.loop = loop
        self.controllerClient = controllerClient
        self.peers = peers
    }

    /// Requests the log end offsets of the other replicas for all replicas that wait to lead. Called periodically.
    func checkWaiting() {
        loop.assertInside()
        let waiting = service.local.recovery.waitingToLead
        since = since.filter { id, _ in waiting.contains { $0.partition.id == id } }
        guard !isChecking, !waiting.isEmpty else { return }
        isChecking = true
        let image = service.image
        var requests: [NodeId: [Waiting]] = [:]
        for entry in waiting {
            if since[entry.partition.id] == nil {
                since[entry.partition.id] = loop.now
                service.node.logger.warning(
                    "log",
                    message: "this replica is to lead but lacks records: checking whether other replicas have them",
                    fields: [("partition", "\(entry.partition.id)")])
            }
            for id in others(of: entry.partition, image: image) where image.brokers[id]?.isFenced == false {
                requests[id, default: []].append(entry)
            }
        }
        gather(requests.sorted { $0.key < $1.key }) { request, done in
            requestEndOffsets(request.key, entries: request.value) { done((request.key, $0)) }
        } completion: { (responses: [(NodeId, [TopicPartition: LogReach])]) in
            self.finishCheck(waiting, reached: Dictionary(uniqueKeysWithValues: responses))
        }
    }

    private func others(of partition: Partition, image: ClusterImage) -> [NodeId] {
        let state = image.topics[partition.topicId]?.partitions[partition.id.partition]
        return (state?.replicas ?? []).filter { $0 != service.node.nodeId }
    }

    private func requestEndOffsets(
        _ id: NodeId, entries: [Waiting], completion: @escaping ([TopicPartition: LogReach]) -> Void
    ) {
        peers.find(
            .end, of: entries.map(\.partition.id), at: id, ofAnyReplica: true, timeout: IncompleteLeaders.requestTimeout
        ) {
            completion($0.compactMapValues { found in found.offset.map { LogReach(epoch: found.epoch, end: $0) } })
        }
    }

    private func finishCheck(_ waiting: [Waiting], reached: [NodeId: [TopicPartition: LogReach]]) {
        precondition(isChecking, "one check of the other replicas runs at a time")
        isChecking = false
        let image = service.image
        for (partition, missing) in waiting {
            let id = partition.id
            guard let began = since[id], let state = image.topics[partition.topicId]?.partitions[id.partition],
                state.leader == service.node.nodeId
            else { continue }
            let decision = IncompleteLeader.decide(
                own: partition.reach,
                missing: missing.start..<missing.end,
                others: others(of: partition, image: image).map { ($0, reached[$0]?[id]) },
                isLate: loop.now - began >= IncompleteLeaders.waitTimeout)
            switch decision {
            case .wait: break
            case .lead: service.local.recovery.leadWithout(partition)
            case .transferLeadership(let other): transferLeadership(partition, state: state, to: other, image: image)
            }
        }
        if service.local.hasTopicsToRetry { service.reapplyImage() }
    }

    /// Makes `other` the leader: adds it to the in-sync set, then reports this replica's log as lost.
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
                "log", message: "another replica has the missing records and becomes leader",
                fields: [("partition", "\(partition.id)"), ("leader", "\(other)")])
            let lost = LocalReplicas.ReplicaDirectory(
                topicId: partition.topicId, partition: partition.id.partition, directory: BrokerImage.lostDirectory)
            self.service.sendDirectoryAssignments([lost]) { _ in }
        }
    }
}

extension Partition {
    /// Log end offset and the epoch of the last record.
    var reach: LogReach {
        let end = log.endOffset
        return LogReach(epoch: log.epochs.epoch(at: end + -1) ?? .none, end: end)
    }
}
