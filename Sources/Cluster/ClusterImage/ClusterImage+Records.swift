// Converts the metadata image to records for a metadata snapshot (KIP-630).
//
// Invariant: replaying `records` into an empty image reproduces this image, except for `endOffset`. The order matches
// Kafka's: features, nodes, topics with their partitions, configurations, then producer IDs, quotas and security
// records.

import Basics
package import KafkaProtocol

/// A metadata record and the version of its format.
package struct VersionedRecord: Sendable, Equatable {
    package var record: MetadataRecord
    package var version: Int16

    package init(_ record: MetadataRecord, version: Int16) {
        self.record = record
        self.version = version
    }
}

/// The record versions that depend on the `metadata.version` level.
package struct RecordVersions: Hashable, Sendable {
    /// Level 8 added the migration flag, level 17 multiple log directories, and level 30 cordoned directories.
    package let registerBroker: Int16
    /// Level 17 added the log directories of replicas, 23 eligible leader replicas.
    package let partition: Int16

    init(level: Int16) {
        registerBroker = level >= 30 ? 4 : level >= 17 ? 3 : level >= 8 ? 2 : 1
        partition = level >= 23 ? 2 : level >= 17 ? 1 : 0
    }
}

extension ClusterImage {
    package var recordVersions: RecordVersions { RecordVersions(level: level(of: "metadata.version")) }
    /// Whether the metadata version supports cordoned log directories (KIP-1066).
    package var supportsCordonedDirectories: Bool { recordVersions.registerBroker >= 4 }

    /// The whole image as records, sorted within each category. No metadata transaction may be open, because its
    /// records are not applied yet.
    package var records: [VersionedRecord] {
        precondition(!isInTransaction, "cannot snapshot while a metadata transaction is open")
        return featureRecords + nodeRecords + topicRecords + configurationRecords + otherRecords
    }

    private var featureRecords: [VersionedRecord] {
        // `metadata.version` comes first: the versions of the other records depend on it.
        let first = "metadata.version"
        let names = features.keys.filter { $0 == first } + features.keys.filter { $0 != first }.sorted()
        return names.map { name in
            let record = FeatureLevelRecord {
                $0.name = name
                $0.featureLevel = features[name] ?? 0
            }
            return VersionedRecord(.featureLevel(record), version: 0)
        }
    }

    private var nodeRecords: [VersionedRecord] {
        let brokers = brokers.values.sorted { $0.id < $1.id }.map {
            VersionedRecord(.registerBroker($0.record), version: recordVersions.registerBroker)
        }
        let controllers = controllers.sorted { $0.key < $1.key }.map {
            VersionedRecord(.registerController($0.value), version: 0)
        }
        return brokers + controllers
    }

    private var topicRecords: [VersionedRecord] {
        var records: [VersionedRecord] = []
        for topic in topics.values.sorted(by: { $0.name < $1.name }) {
            let record = TopicRecord {
                $0.name = topic.name
                $0.topicId = topic.id
            }
            records.append(VersionedRecord(.topic(record), version: 0))
            for (index, partition) in topic.sortedPartitions {
                records.append(
                    VersionedRecord(
                        .partition(partition.record(index, of: topic.id)), version: recordVersions.partition))
            }
        }
        return records
    }

    private var configurationRecords: [VersionedRecord] {
        var records: [VersionedRecord] = []
        for (resource, values) in configurations.sorted(by: { $0.key < $1.key }) {
            for (name, value) in values.sorted(by: { $0.key < $1.key }) {
                let record = ConfigRecord {
                    $0.resourceType = resource.kind.rawValue
                    $0.resourceName = resource.name
                    $0.name = name
                    $0.value = value
                }
                records.append(VersionedRecord(.config(record), version: 0))
            }
        }
        return records
    }

    private var otherRecords: [VersionedRecord] {
        var records: [VersionedRecord] = []
        if nextProducerId != 0 {
            let record = ProducerIdsRecord {
                $0.brokerId = NodeId.none.rawValue
                $0.nextProducerId = nextProducerId
            }
            records.append(VersionedRecord(.producerIds(record), version: 0))
        }
        records += quotas.records.map { VersionedRecord(.clientQuota($0), version: 0) }
        return records + securityRecords.sorted { $0.key < $1.key }.map { VersionedRecord($0.value, version: 0) }
    }
}

extension BrokerImage {
    fileprivate var record: RegisterBrokerRecord {
        RegisterBrokerRecord {
            $0.brokerId = id.rawValue
            $0.incarnationId = incarnation
            $0.brokerEpoch = epoch
            $0.endPoints = endpoints.map {
                RegisterBrokerRecord.BrokerEndpoint(
                    name: $0.name, host: $0.host, port: $0.port, securityProtocol: $0.securityProtocol)
            }
            $0.features = features.sorted { $0.key < $1.key }.map {
                RegisterBrokerRecord.BrokerFeature(name: $0.key, levels: $0.value)
            }
            $0.rack = rack
            $0.fenced = isFenced
            $0.inControlledShutdown = isShuttingDown
            $0.logDirs = directories
            $0.cordonedLogDirs = cordonedDirectories
        }
    }
}

extension PartitionImage {
    fileprivate func record(_ index: Int32, of topic: Uuid) -> PartitionRecord {
        PartitionRecord {
            $0.partitionId = index
            $0.topicId = topic
            $0.replicas = replicas.map(\.rawValue)
            $0.isr = inSync.map(\.rawValue)
            $0.removingReplicas = removing.map(\.rawValue)
            $0.addingReplicas = adding.map(\.rawValue)
            $0.leader = leader.rawValue
            $0.leaderRecoveryState = isRecovering ? 1 : 0
            $0.leaderEpoch = leaderEpoch.rawValue
            $0.partitionEpoch = partitionEpoch
            $0.directories = directories
            $0.eligibleLeaderReplicas = eligibleLeaders.isEmpty ? nil : eligibleLeaders.map(\.rawValue)
            $0.lastKnownElr = lastKnownEligible.isEmpty ? nil : lastKnownEligible.map(\.rawValue)
        }
    }
}
