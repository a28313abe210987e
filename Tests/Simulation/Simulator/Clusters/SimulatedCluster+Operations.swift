// Random admin operations that `SimulatedCluster` runs between faults.

import Basics
import Broker
import ClientCore
import ClusterImage

extension SimulatedCluster {
    func operate() {
        let partitions = administrator.partitions
        guard !administrator.isBusy, !partitions.isEmpty, let action = random.pick(mix.actions, weight: \.weight) else {
            return
        }
        let partition = random.pick(partitions)
        let mayGrow = mayChangeTopics && partitions.count < 8
        switch action {
        case .createTopic: if mayGrow { administrator.create(plan) }
        case .deleteTopic:
            if mayChangeTopics, let spare = administrator.spareTopics.first { administrator.begin(.delete(spare)) }
        case .addPartitions:
            let count = Int32(partitions.count { $0.topic == partition.topic }) + 1
            if mayGrow { administrator.begin(.addPartitions(partition.topic, count)) }
        case .deleteRecords: if mayChangeTopics { deleteRecords(of: partition) }
        case .changeSegmentSize:
            let topic = random.pick([partition.topic, partition.topic, "__consumer_offsets", "__transaction_state"])
            administrator.begin(
                .configure(topic, key: "internal.segment.bytes", value: "\(random.number(in: 1200...6000))"))
        case .changeCleanup:
            let setting: LogSetting = random.pick([.policy, .policy, .retention, .retentionBytes, .tombstoneRetention])
            let value = random.chance(80) ? random.pick(setting.values) : nil
            administrator.begin(.configure(partition.topic, key: setting.name, value: value))
        case .changeMinInSync: changeMinInSync(of: topicWithEligible ?? partition.topic)
        case .toggleEligibleLeaders: toggleEligibleLeaders()
        case .reassign: administrator.begin(.move(partition, random.chance(85) ? chosenReplicas() : nil))
        case .throttledReassign: if throttled.isEmpty { throttle(partition) } else { unthrottle() }
        case .moveDirectory: relocate(partition)
        case .electPreferred: administrator.begin(.elect)
        case .removeVoter: removeVoter()
        case .unregisterBroker: unregister(random.pick(nodes))
        }
    }

    private func chosenReplicas() -> [NodeId] {
        var brokers = nodes.filter(\.plan.isBroker).map { NodeId($0.plan.id) }
        var chosen: [NodeId] = []
        while chosen.count < plan.replicationFactor {
            chosen.append(brokers.remove(at: simulator.number(in: 0...brokers.count - 1)))
        }
        return chosen
    }

    private func removeVoter() {
        let controllers = nodes.filter(\.plan.isController)
        guard plan.isDynamic, voters != .wiped, controllers.count > 1 else { return }
        voters = .removed
        administrator.begin(.removeVoter(NodeId(controllers[simulator.number(in: 0...controllers.count - 1)].plan.id)))
    }

    /// Unregisters a running broker, which then registers again. Its records are given up in the meantime.
    private func unregister(_ node: ClusterNode) {
        guard node.plan.isBroker, node.isSteady, !nodes.contains(where: \.mayHaveLostData), plan.replicationFactor > 1
        else { return }
        administrator.begin(.unregister(NodeId(node.plan.id), completion: node.unregister()))
    }

    /// Deletes up to a random acknowledged offset, or all committed records.
    private func deleteRecords(of partition: TopicPartition) {
        let end = Int(oracle.end(of: partition))
        let offset = random.chance(30) ? nil : Int64(random.number(in: 0...end))
        administrator.begin(.deleteRecords(partition, before: offset))
    }

    /// The first topic that has eligible leader replicas (ELR).
    private var topicWithEligible: String? {
        administrator.partitions.first { partition in
            let state = newest?.topic(named: partition.topic)?.partitions[partition.partition]
            return state.map { !$0.eligibleLeaders.isEmpty } ?? false
        }?.topic
    }

    /// Changes `min.insync.replicas`, never below the plan's value. This clears the ELR (KIP-966), so until the ISR is
    /// large enough, any node that loses data may have held the last copy.
    private func changeMinInSync(of topic: String) {
        guard !nodes.contains(where: \.mayHaveLostData) else { return }
        let most = max(plan.minInSync, plan.replicationFactor)
        let value = random.chance(20) ? nil : "\(random.number(in: plan.minInSync...most))"
        changedMinimums[topic] = .max
        let settle = { self.changedMinimums[topic] = self.simulator.now + 10_000_000_000 }
        administrator.begin(.configure(topic, key: "min.insync.replicas", value: value, completion: settle))
    }

    /// Turns the ELR off or on. Without it, the last in-sync replica leads again whatever it has lost.
    private func toggleEligibleLeaders() {
        let name = "eligible.leader.replicas.version"
        guard let level = newest?.level(of: name), !nodes.contains(where: \.mayHaveLostData) else { return }
        oracle.mayLackEligibleLeaders = true
        administrator.begin(.setFeature(name, level: 1 - level, isDowngrade: level > 0))
    }

    /// Forgets changes of the minimum that are known, and whose topics have enough in sync.
    func settleMinimums(_ newest: ClusterImage) {
        for (topic, at) in changedMinimums where at <= simulator.now {
            let partitions = newest.topic(named: topic)?.partitions.values.map(\.self) ?? []
            if partitions.allSatisfy({ $0.inSync.count >= min(plan.minInSync, $0.replicas.count) }) {
                changedMinimums[topic] = nil
            }
        }
    }

    /// Throttles a topic and reassigns one of its partitions.
    private func throttle(_ partition: TopicPartition) {
        throttled.insert(partition.topic)
        administrator.begin(.throttle(partition.topic, random.number(in: 200...4000)))
        administrator.begin(.move(partition, chosenReplicas()))
    }

    func unthrottle() {
        for topic in throttled.sorted() { administrator.begin(.throttle(topic, nil)) }
        throttled = []
    }

    /// Moves a random replica to a random log directory of its broker.
    private func relocate(_ partition: TopicPartition) {
        let partition = random.chance(20) ? TopicPartition("__consumer_offsets", 0) : partition
        let replicas = newest?.topic(named: partition.topic)?.partitions[partition.partition]?.replicas ?? []
        guard !replicas.isEmpty, case let id = replicas[random.number(in: 0...replicas.count - 1)],
            let node = nodes.first(where: { NodeId($0.plan.id) == id }), node.plan.directories.count > 1
        else { return }
        node.moves = true
        let directory = node.plan.directories[random.number(in: 0...node.plan.directories.count - 1)]
        administrator.begin(.relocate(partition, id, directory: directory))
    }
}
