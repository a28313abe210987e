// Elections: new leaders, in-sync replicas and eligible leader replicas of partitions when the state of a broker
// changes.
//
// Each event returns the records for all affected partitions, sorted by topic id and partition. `PartitionChange`
// derives the record of one partition.

package import Basics
package import ClusterImage
import Configuration
package import KafkaProtocol

extension Controller {
    /// A change of a broker that affects its partitions. The image does not have it yet.
    struct BrokerChange {
        /// The broker cannot lead any more and leaves every ISR.
        var removed: NodeId?
        /// The broker can lead from now on.
        var added: NodeId?
        /// The broker restarted after an unclean shutdown: it may lack records.
        var uncleanlyStopped: NodeId?
        /// Whether the broker stays in the ISR of partitions without another replica.
        var staysAlone = false
        /// The new log directory of a replica.
        var moved: (broker: NodeId, folder: Uuid)?
    }

    // MARK: Events

    /// Returns the changes when the broker is fenced: it leaves every ISR, and other replicas lead.
    package func partitionsFenced(from broker: NodeId) -> [VersionedRecord] {
        changes(BrokerChange(removed: broker)) { $0.inSync.contains(broker) || $0.leader == broker }
    }

    /// Returns the changes when the broker begins a controlled shutdown: it leaves the ISR and loses the leadership of
    /// partitions with other replicas. It serves the others until it stops.
    package func partitionsMovedFrom(_ broker: NodeId) -> [VersionedRecord] {
        changes(BrokerChange(removed: broker)) {
            $0.replicas.count > 1 && ($0.inSync.contains(broker) || $0.leader == broker)
        }
    }

    /// Returns the changes when the broker is unfenced: partitions without a leader hold an election.
    package func partitionsUnfenced(for broker: NodeId) -> [VersionedRecord] {
        changes(BrokerChange(added: broker)) { $0.leader == .none }
    }

    /// Returns the changes when a new incarnation of the broker registers. After an unclean shutdown its replicas may
    /// lack records, and are no eligible leaders any more (KIP-966).
    package func partitionsOfFormer(_ broker: NodeId, hadCleanShutdown: Bool) -> [VersionedRecord] {
        let isClean = hadCleanShutdown || !hasEligibleLeaders
        let change = BrokerChange(
            removed: isClean ? broker : nil, uncleanlyStopped: isClean ? nil : broker, staysAlone: true)
        return changes(change) {
            $0.inSync.contains(broker) || $0.leader == broker || (!isClean && $0.eligibleLeaders.contains(broker))
        }
    }

    /// Returns the changes when the broker is unregistered: it leaves every ISR and is no eligible leader any more.
    package func partitionsUnregistered(from broker: NodeId) -> [VersionedRecord] {
        changes(BrokerChange(removed: broker, uncleanlyStopped: broker)) {
            $0.inSync.contains(broker) || $0.eligibleLeaders.contains(broker) || $0.leader == broker
        }
    }

    /// The most elections in one decision. The next decision continues.
    static let maxElections = 1000

    /// Elects preferred leaders (`leader.imbalance.check.interval.seconds`).
    package func balanceLeaders() -> [VersionedRecord] {
        changes(BrokerChange(), election: .preferred, limit: Controller.maxElections) { partition in
            partition.leader != partition.replicas.first && partition.leader != .none
        }
    }

    /// Holds elections for partitions without a leader. A replica out of sync can win only if
    /// `unclean.leader.election.enable` is set.
    package func electUncleanLeaders() -> [VersionedRecord] {
        changes(BrokerChange(), limit: Controller.maxElections) { $0.leader == .none }
    }

    // MARK: Changes

    /// Returns the changes of all partitions for which `isAffected` is true.
    func changes(
        _ broker: BrokerChange, election: PartitionChange.Election? = nil, limit: Int = .max,
        where isAffected: (PartitionImage) -> Bool
    ) -> [VersionedRecord] {
        var records: [VersionedRecord] = []
        // Thousands of topics have the same few values.
        var known: [[String?]: ChangeRules] = [:]
        for topic in image.topics.values.sorted(by: { $0.id < $1.id }) {
            let affected = topic.partitions.filter { isAffected($0.value) }.sorted { $0.key < $1.key }
            guard !affected.isEmpty else { continue }
            let own = image.configuration(.topic, name: topic.name)
            let values = [own[TopicKeys.minInsyncReplicas.name], own[TopicKeys.uncleanLeaderElectionEnable.name]]
            let rules = known[values] ?? rules(for: topic)
            known[values] = rules
            for (index, partition) in affected {
                guard records.count < limit else { return records }
                var change = change(of: partition, rules: rules, broker: broker)
                if let election { change.election = election }
                if !broker.staysAlone || partition.replicas.count > 1 {
                    change.inSync.removeAll { $0 == broker.removed || $0 == broker.uncleanlyStopped }
                }
                if let id = broker.uncleanlyStopped { change.uncleanlyStopped = [id] }
                if let record = record(of: change, topic: topic, index: index) { records.append(record) }
            }
        }
        return records
    }

    /// The settings that the changes of all partitions of a topic share, computed once.
    struct ChangeRules {
        fileprivate var context: PartitionChangeContext
        fileprivate var mayElectUnclean: Bool
    }

    func rules(for topic: TopicImage) -> ChangeRules {
        let layers = layers(topic: image.configuration(.topic, name: topic.name))
        let context = PartitionChangeContext(
            acceptable: [], minimumInSync: layers[TopicKeys.minInsyncReplicas],
            hasEligibleLeaders: hasEligibleLeaders, hasDirectories: image.recordVersions.partition >= 1,
            epochRisesWithShrink: image.level(of: "metadata.version") < Controller.levelWithoutEpochOfShrink,
            defaultDirectories: defaultDirectories)
        return ChangeRules(
            context: context, mayElectUnclean: layers[TopicKeys.uncleanLeaderElectionEnable])
    }

    func change(of partition: PartitionImage, topic: TopicImage) -> PartitionChange {
        change(of: partition, rules: rules(for: topic), broker: BrokerChange())
    }

    /// Begins a change of `partition`. The election may be unclean if the topic's configuration allows it.
    func change(of partition: PartitionImage, rules: ChangeRules, broker: BrokerChange) -> PartitionChange {
        let acceptable = partition.replicas.filter { id in
            guard id != broker.removed, id != broker.uncleanlyStopped, let registered = image.brokers[id] else {
                return false
            }
            let directory = id == broker.moved?.broker ? broker.moved?.folder : partition.directory(of: id)
            return (id == broker.added || isActive(id)) && registered.isOnline(directory)
        }
        var context = rules.context
        context.acceptable = Set(acceptable)
        context.minimumInSync = min(context.minimumInSync, partition.replicas.count)
        var change = PartitionChange(of: partition, in: context)
        if rules.mayElectUnclean { change.election = .unclean }
        return change
    }

    func record(of change: PartitionChange, topic: TopicImage, index: Int32) -> VersionedRecord? {
        change.record(topic.id, index: index).map {
            VersionedRecord(.partitionChange($0), version: image.recordVersions.partition)
        }
    }

    /// The level 3.6-IV0 of `metadata.version`. From it on a smaller ISR needs no new leader epoch.
    private static let levelWithoutEpochOfShrink: Int16 = 12

    var hasEligibleLeaders: Bool { image.level(of: Controller.eligibleLeaders) > 0 }

    /// Whether the broker is neither fenced nor in controlled shutdown.
    func isActive(_ id: NodeId) -> Bool {
        guard let registered = image.brokers[id] else { return false }
        return !registered.isFenced && !registered.isShuttingDown
    }

    /// The log directories of brokers that have only one.
    private var defaultDirectories: [NodeId: Uuid] {
        image.brokers.compactMapValues { $0.directories.count == 1 ? $0.directories[0] : nil }
    }

    // MARK: Elections on request

    /// Decides an ElectLeaders request. Without a list of partitions it is for all partitions (KIP-460).
    package func electLeaders(_ request: ElectLeadersRequest) -> Decision<ElectLeadersResponse> {
        var decision = Decision(reply: ElectLeadersResponse())
        guard let election = Controller.election(request.electionType) else {
            decision.reply.errorCode = .invalidRequest
            return decision
        }
        let requested =
            request.topicPartitions?.map { ($0.topic, $0.partitions) }
            ?? image.topics.values.sorted { $0.name < $1.name }.map { ($0.name, $0.partitions.keys.sorted()) }
        for (name, partitions) in requested {
            var result = ElectLeadersResponse.ReplicaElectionResult { $0.topic = name }
            for index in partitions {
                let error = elect(name, index: index, election: election, records: &decision.records)
                // A request for all partitions gets no results for those that need no election.
                if request.topicPartitions == nil, error?.code == .electionNotNeeded { continue }
                result.partitionResult.append(
                    ElectLeadersResponse.PartitionResult {
                        $0.partitionId = index
                        $0.errorCode = error?.code ?? .none
                        $0.errorMessage = error?.message
                    })
            }
            decision.reply.replicaElectionResults.append(result)
        }
        return decision
    }

    private static func election(_ type: Int8) -> PartitionChange.Election? {
        switch type {
        case 0: .preferred
        case 1: .unclean
        default: nil
        }
    }

    private func elect(
        _ name: String, index: Int32, election: PartitionChange.Election, records: inout [VersionedRecord]
    ) -> ApiError? {
        guard let topic = image.topic(named: name) else {
            return ApiError(.unknownTopicOrPartition, message: "No such topic as \(name)")
        }
        guard let partition = topic.partitions[index] else {
            return ApiError(.unknownTopicOrPartition, message: "No such partition as \(name)-\(index)")
        }
        let isNeeded = election == .preferred ? partition.leader != partition.replicas.first : partition.leader == .none
        guard isNeeded else {
            return ApiError(.electionNotNeeded, message: "Leader election not needed for topic partition.")
        }
        var change = change(of: partition, topic: topic)
        change.election = election
        guard let record = record(of: change, topic: topic, index: index) else {
            return election == .preferred
                ? ApiError(.preferredLeaderNotAvailable, message: "The preferred leader was not available.")
                : ApiError(.eligibleLeadersNotAvailable, message: "Eligible topic partition leaders are not available.")
        }
        records.append(record)
        return nil
    }
}
