// Log directories of brokers in the metadata (KIP-858): which replica is in which directory, and which directories are
// offline or cordoned.

package import Basics
package import ClusterImage
package import KafkaProtocol

extension Controller {
    /// Decides an AssignReplicasToDirs request (KIP-858). A replica in an offline directory leaves the ISR; a replica
    /// that is in an online directory again may lead.
    package func assignReplicas(
        _ request: AssignReplicasToDirsRequest
    ) -> Decision<AssignReplicasToDirsResponse> {
        var decision = Decision(reply: AssignReplicasToDirsResponse())
        let broker = NodeId(request.brokerId)
        guard let registered = image.brokers[broker], registered.epoch == request.brokerEpoch else {
            decision.reply.errorCode = .staleBrokerEpoch
            return decision
        }
        guard image.recordVersions.partition >= 1 else {
            decision.reply.errorCode = .unsupportedVersion
            return decision
        }
        for directory in request.directories {
            var response = AssignReplicasToDirsResponse.DirectoryData { $0.id = directory.id }
            for topic in directory.topics {
                let rules = image.topics[topic.topicId].map { self.rules(for: $0) }
                response.topics.append(
                    AssignReplicasToDirsResponse.TopicData {
                        $0.topicId = topic.topicId
                        for requested in topic.partitions {
                            let code = assign(
                                requested.partitionIndex, of: image.topics[topic.topicId], rules: rules,
                                to: directory.id, broker: registered,
                                records: &decision.records)
                            $0.partitions.append(
                                AssignReplicasToDirsResponse.PartitionData {
                                    $0.partitionIndex = requested.partitionIndex
                                    $0.errorCode = code
                                })
                        }
                    })
            }
            decision.reply.directories.append(response)
        }
        return decision
    }

    private func assign(
        _ index: Int32, of topic: TopicImage?, rules: ChangeRules?, to directory: Uuid, broker: BrokerImage,
        records: inout [VersionedRecord]
    ) -> ErrorCode {
        guard let topic, let rules else { return .unknownTopicId }
        guard let partition = topic.partitions[index] else { return .unknownTopicOrPartition }
        guard partition.replicas.contains(broker.id) else { return .notLeaderOrFollower }
        let isLost = !broker.isOnline(directory)
        let moved = (broker: broker.id, folder: directory)
        var change = change(
            of: partition, rules: rules, broker: BrokerChange(removed: isLost ? broker.id : nil, moved: moved))
        change.directories[broker.id] = directory
        if isLost { change.inSync.removeAll { $0 == broker.id } }
        // The log is lost, so the replica is no eligible leader any more. A single replica stays one: no other could
        // ever lead.
        if directory == BrokerImage.lostDirectory, partition.replicas.count > 1 {
            change.uncleanlyStopped.append(broker.id)
        }
        if let record = record(of: change, topic: topic, index: index) { records.append(record) }
        return .none
    }

    /// Removes offline log directories from the registration of `broker`. It leaves the ISR, and loses the leadership,
    /// of the partitions in them.
    package func directoriesOffline(_ offline: [Uuid], of broker: NodeId) -> [VersionedRecord] {
        guard let registered = image.brokers[broker] else { return [] }
        let gone = registered.directories.filter { offline.contains($0) }
        let left = registered.directories.filter { !offline.contains($0) }
        guard !gone.isEmpty, !left.isEmpty else { return [] }
        let records = changes(BrokerChange(removed: broker)) { partition in
            guard partition.leader == broker || partition.inSync.contains(broker) else { return false }
            return partition.directory(of: broker).map(gone.contains) ?? false
        }
        return records + [registered.change(version: 2) { $0.logDirs = left }]
    }

    /// Records the cordoned log directories of `broker`; nil changes nothing (KIP-1066).
    package func directoriesCordoned(_ cordoned: [Uuid]?, of broker: NodeId) -> [VersionedRecord] {
        guard let cordoned, image.knowsCordonedDirectories, let registered = image.brokers[broker],
            Set(registered.cordoned ?? []) != Set(cordoned)
        else { return [] }
        return [registered.change(version: 3) { $0.cordonedLogDirs = cordoned }]
    }
}
