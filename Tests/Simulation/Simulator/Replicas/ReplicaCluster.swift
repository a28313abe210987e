// The control plane of `ReplicaScenario`: a real `Controller` that never fails, behind lossy, slow links. Nodes receive
// its metadata in order, and are fenced when their heartbeats stop.

import Basics
import ClusterImage
import Configuration
import Controller
import KafkaProtocol

/// The controller and what it knows of the nodes.
///
/// Proof of `@unchecked Sendable`: as for `Simulator`.
final class ReplicaCluster: @unchecked Sendable {
    /// A metadata image and the number of changes that produced it.
    struct VersionedImage {
        var version: Int
        var image: ClusterImage
    }

    static let sessionTimeout: Int64 = 200_000_000
    let simulator: Simulator
    let minimumInSync: Int
    private(set) var controller: Controller
    private(set) var currentImage: VersionedImage
    private(set) var topic = Uuid.zero
    private var lastHeartbeats: [NodeId: Int64] = [:]
    /// The version that holds a broker's registration.
    private var registeredIn: [NodeId: Int] = [:]
    /// The process incarnation of each broker's registration.
    private var registeredLife: [NodeId: String] = [:]
    /// Leaders that were ever elected, by epoch.
    private var leaders: [LeaderEpoch: NodeId] = [:]
    /// The states that the partition has had, by partition epoch.
    private var states: [Int32: PartitionImage] = [:]
    private(set) var violations: [String] = []

    init(_ simulator: Simulator, replicas: Int, settings: [String: String], hasEligible: Bool) throws {
        self.simulator = simulator
        minimumInSync = settings["min.insync.replicas"].flatMap { Int($0) } ?? 1
        controller = Controller(
            image: ClusterImage(clusterId: "c"), node: try NodeConfiguration([]), seed: simulator.seed)
        currentImage = VersionedImage(version: 0, image: controller.image)
        commit(SupportedFeatures.bootstrapRecords)
        let level = FeatureLevelRecord {
            $0.name = "eligible.leader.replicas.version"
            $0.featureLevel = hasEligible ? 1 : 0
        }
        commit([VersionedRecord(.featureLevel(level), version: 0)])
        for id in 1...replicas { commitRegistration(NodeId(Int32(id)), hadCleanShutdown: true) }
        for id in 1...replicas { commit(controller.unfence(NodeId(Int32(id)))) }
        let decision = controller.createTopics(
            CreateTopicsRequest {
                $0.topics = [
                    CreateTopicsRequest.CreatableTopic {
                        $0.name = "t"
                        $0.numPartitions = 1
                        $0.replicationFactor = Int16(replicas)
                        $0.configs = settings.sorted { $0.key < $1.key }.map { key, value in
                            CreateTopicsRequest.CreatableTopicConfig {
                                $0.name = key
                                $0.value = value
                            }
                        }
                    }
                ]
            })
        commit(decision.records)
        topic = controller.image.topicIds["t"] ?? .zero
        watchSessions()
    }

    var partition: PartitionImage? { controller.image.topics[topic]?.partitions[0] }

    private func commit(_ records: [VersionedRecord]) {
        guard !records.isEmpty else { return }
        for record in records { controller.replay(record.record, at: controller.image.endOffset) }
        currentImage = VersionedImage(version: currentImage.version + 1, image: controller.image)
        guard let partition else { return }
        simulator.addTrace(
            "decided epoch \(partition.leaderEpoch) leader \(partition.leader) inSync \(partition.inSync)"
                + " eligible \(partition.eligibleLeaders) at \(partition.partitionEpoch)")
        check(partition)
    }

    /// I3 and I7.
    private func check(_ partition: PartitionImage) {
        if partition.leader != .none {
            if leaders[partition.leaderEpoch, default: partition.leader] != partition.leader {
                violations.append("two leaders in epoch \(partition.leaderEpoch)")
            }
            leaders[partition.leaderEpoch] = partition.leader
        }
        if let known = states.updateValue(partition, forKey: partition.partitionEpoch), known != partition {
            violations.append("two states in one partition epoch: \(known) and \(partition)")
        }
        if !Set(partition.inSync).isDisjoint(with: partition.eligibleLeaders) {
            violations.append("in sync and eligible at once: \(partition)")
        }
    }

    // MARK: Broker requests

    private func commitRegistration(_ node: NodeId, hadCleanShutdown: Bool) {
        let broker = BrokerDescription(
            id: node, incarnation: Uuid(high: simulator.next(), low: simulator.next()), endpoints: [], rack: nil,
            directories: [Uuid(high: 7, low: UInt64(node.rawValue))])
        commit(controller.register(broker, epoch: controller.image.endOffset, hadCleanShutdown: hadCleanShutdown))
        lastHeartbeats[node] = simulator.now
        registeredIn[node] = currentImage.version
    }

    /// Idempotently registers an incarnation of `node`. Returns its broker epoch and the image version that it must see
    /// before acting.
    func register(_ node: NodeId, lifetime: ProcessLifetime, hadCleanShutdown: Bool) -> (epoch: Int64, version: Int) {
        if registeredLife[node] != lifetime.name { commitRegistration(node, hadCleanShutdown: hadCleanShutdown) }
        registeredLife[node] = lifetime.name
        return (controller.image.brokers[node]?.epoch ?? -1, registeredIn[node] ?? .max)
    }

    /// Handles a heartbeat from a node that has seen `version`.
    func heartbeat(_ node: NodeId, epoch: Int64, version: Int) {
        guard let registered = controller.image.brokers[node], registered.epoch == epoch else { return }
        lastHeartbeats[node] = simulator.now
        guard registered.isFenced, version >= registeredIn[node] ?? .max else { return }
        commit(controller.unfence(node))
    }

    /// Handles a controlled shutdown request.
    func shutDown(_ node: NodeId, epoch: Int64) {
        guard controller.image.brokers[node]?.epoch == epoch else { return }
        let change = BrokerRegistrationChangeRecord {
            $0.brokerId = node.rawValue
            $0.brokerEpoch = epoch
            $0.inControlledShutdown = 1
        }
        commit([VersionedRecord(.brokerRegistrationChange(change), version: 1)])
        commit(controller.partitionChangesOnShutdown(node))
    }

    func alter(_ request: AlterPartitionRequest) -> AlterPartitionResponse {
        let before = partition?.inSync ?? []
        let decision = controller.alterPartition(request)
        commit(decision.records)
        for id in partition?.inSync ?? [] where !before.contains(id) {
            guard let broker = controller.image.brokers[id], broker.isFenced || broker.isShuttingDown else { continue }
            violations.append(
                "node \(id) joins the in-sync set while it \(broker.isFenced ? "is fenced" : "shuts down")")
        }
        return decision.response
    }

    /// Changes `min.insync.replicas` in the metadata. The nodes do not apply it.
    func setMinimum(_ count: Int) {
        let change = ConfigurationChange(key: "min.insync.replicas", operation: .set, value: "\(count)")
        let topic = ResourceChange(
            type: ConfigurationResource.Kind.topic.rawValue, name: "t", changes: [change], replacesAll: false)
        commit(controller.alterConfigurations([topic], validateOnly: false).records)
    }

    func reassign(to replicas: [NodeId]?) {
        let decision = controller.alterReassignments(
            AlterPartitionReassignmentsRequest {
                $0.topics = [
                    AlterPartitionReassignmentsRequest.ReassignableTopic {
                        $0.name = "t"
                        $0.partitions = [
                            AlterPartitionReassignmentsRequest.ReassignablePartition {
                                $0.replicas = replicas?.map(\.rawValue)
                            }
                        ]
                    }
                ]
            })
        commit(decision.records)
    }

    func balance() { commit(controller.electPreferredLeaders()) }

    private func watchSessions() {
        simulator.after(20_000_000) {
            for (node, at) in self.lastHeartbeats.sorted(by: { $0.key < $1.key })
            where self.simulator.now - at > ReplicaCluster.sessionTimeout {
                guard let registered = self.controller.image.brokers[node], !registered.isFenced else { continue }
                self.simulator.addTrace("FENCE \(node)")
                let change = BrokerRegistrationChangeRecord {
                    $0.brokerId = node.rawValue
                    $0.brokerEpoch = registered.epoch
                    $0.fenced = 1
                }
                self.commit(
                    self.controller.partitionChangesOnFence(from: node) + [
                        VersionedRecord(.brokerRegistrationChange(change), version: 0)
                    ])
            }
            self.watchSessions()
        }
    }
}
