// The metadata image: the state of the cluster as one value, made by replaying metadata records. Every event loop has
// one and reads it without a lock. The controller has the newest one and bases its decisions on it.
//
// Rule: only `replay` changes the state, at start and at run time, on every node.

package import Acl
package import Basics
package import KafkaProtocol

/// A resource that has a dynamic configuration.
package struct ConfigurationResource: Hashable, Comparable, Sendable {
    package enum Kind: Int8, Sendable {
        case topic = 2
        case broker = 4
        case brokerLogger = 8
        case clientMetrics = 16
        case group = 32
    }

    package var kind: Kind
    /// The name of a topic or group, or the id of a broker; empty for the default of all brokers.
    package var name: String

    package init(_ kind: Kind, name: String) {
        self.kind = kind
        self.name = name
    }

    package static func < (left: ConfigurationResource, right: ConfigurationResource) -> Bool {
        (left.kind.rawValue, left.name) < (right.kind.rawValue, right.name)
    }
}

/// The metadata image at one offset of the metadata log.
package struct ClusterImage: Sendable, Equatable {
    package var clusterId: String
    /// The offset after the last replayed record.
    package private(set) var endOffset: Offset = .zero
    package private(set) var brokers: [NodeId: BrokerImage] = [:]
    package private(set) var controllers: [NodeId: RegisterControllerRecord] = [:]
    package private(set) var topics = SharedDictionary<Uuid, TopicImage>()
    package private(set) var topicIds = SharedDictionary<String, Uuid>()
    package private(set) var configurations = SharedDictionary<ConfigurationResource, [String: String]>()
    /// The number of replicas on each broker that has some.
    package private(set) var replicaCounts: [NodeId: Int] = [:]
    /// The number of topics for each name with underscores in place of dots, if it has either.
    private var foldedNames = SharedDictionary<String, Int>()
    package private(set) var features: [String: Int16] = [:]
    /// The first id of the next block of producer ids.
    package private(set) var nextProducerId: Int64 = 0
    /// The cluster's ACLs.
    package private(set) var accessRules = AccessRules()
    package private(set) var quotas = QuotaRules()
    /// Records of access rules, credentials and delegation tokens, for snapshots, by resource.
    package private(set) var securityRecords = SharedDictionary<String, MetadataRecord>()
    /// The records of an open metadata transaction.
    private var openTransaction: [MetadataRecord]?
    private var fencings = Fencings()

    /// The offset after the record that last fenced each broker. Snapshots do not have it, so it does not distinguish
    /// images.
    private struct Fencings: Equatable {
        var offsets: [NodeId: Offset] = [:]

        static func == (left: Fencings, right: Fencings) -> Bool { true }
    }

    /// Whether a record that was replayed after the image ended at `offset` has fenced the broker, even if it is
    /// unfenced again.
    package func wasFenced(_ id: NodeId, since offset: Offset) -> Bool {
        fencings.offsets[id].map { $0 > offset } ?? false
    }

    package init(clusterId: String) { self.clusterId = clusterId }

    package func topic(named name: String) -> TopicImage? { topicIds[name].flatMap { topics[$0] } }
    package func configuration(_ kind: ConfigurationResource.Kind, name: String) -> [String: String] {
        configurations[ConfigurationResource(kind, name: name)] ?? [:]
    }

    /// The dynamic value of a broker key: that of `broker`, or of all brokers; nil if neither is set.
    package func brokerSetting(_ key: String, of broker: Int32) -> String? {
        configuration(.broker, name: String(broker))[key] ?? configuration(.broker, name: "")[key]
    }

    /// Whether `broker` is registered and not fenced.
    package func isUnfenced(_ broker: NodeId) -> Bool { brokers[broker]?.isFenced == false }

    /// Returns the replicas whose broker is fenced or whose log directory is offline.
    package func offlineReplicas(of partition: PartitionImage) -> [NodeId] {
        partition.replicas.filter { id in
            guard let broker = brokers[id], !broker.isFenced else { return true }
            return !broker.isOnline(partition.directory(of: id))
        }
    }

    /// Whether a metadata transaction is open: its records take effect at its end.
    package var isInTransaction: Bool { openTransaction != nil }

    /// The finalized level of a feature; 0 if it has none.
    package func level(of feature: String) -> Int16 { features[feature] ?? 0 }

    /// Applies one record. Records between the begin and the end of a transaction take effect together, or not at all.
    package mutating func replay(_ record: MetadataRecord, at offset: Offset) {
        endOffset = offset + 1
        switch record {
        case .beginTransaction: openTransaction = []
        case .endTransaction:
            let records = openTransaction ?? []
            openTransaction = nil
            for record in records { apply(record) }
        case .abortTransaction: openTransaction = nil
        default:
            if openTransaction == nil { apply(record) } else { openTransaction?.append(record) }
        }
    }

    /// Skips control records, which change no metadata.
    package mutating func skip(to offset: Offset) { endOffset = max(endOffset, offset) }

    private mutating func apply(_ record: MetadataRecord) {
        switch record {
        case .registerBroker(let record): brokers[NodeId(record.brokerId)] = BrokerImage(record)
        case .unregisterBroker(let record): brokers[NodeId(record.brokerId)] = nil
        case .fenceBroker(let record):
            brokers[NodeId(record.id)]?.isFenced = true
            fencings.offsets[NodeId(record.id)] = endOffset
        case .unfenceBroker(let record): brokers[NodeId(record.id)]?.isFenced = false
        case .brokerRegistrationChange(let record):
            brokers[NodeId(record.brokerId)]?.apply(record)
            if record.fenced > 0 { fencings.offsets[NodeId(record.brokerId)] = endOffset }
        case .registerController(let record): controllers[NodeId(record.controllerId)] = record
        case .unregisterController(let record): controllers[NodeId(record.controllerId)] = nil
        case .topic, .partition, .partitionChange, .removeTopic, .clearElr: applyTopic(record)
        case .config(let record): apply(record)
        case .featureLevel(let record): features[record.name] = record.featureLevel == 0 ? nil : record.featureLevel
        case .producerIds(let record): nextProducerId = record.nextProducerId
        case .clientQuota(let record): quotas.apply(record)
        default: applySecurityRecord(record)
        }
    }

    private mutating func applyTopic(_ record: MetadataRecord) {
        switch record {
        case .topic(let record):
            if let former = topics[record.topicId] { count(former, change: -1) }
            countName(record.name, change: 1)
            topics[record.topicId] = TopicImage(name: record.name, id: record.topicId)
            topicIds[record.name] = record.topicId
        case .partition(let record):
            changePartition(record.topicId, index: record.partitionId) { $0 = PartitionImage(record) }
        case .partitionChange(let record):
            changePartition(record.topicId, index: record.partitionId) { $0?.apply(record) }
        case .removeTopic(let record):
            guard let topic = topics.removeValue(forKey: record.topicId) else { return }
            count(topic, change: -1)
            topicIds[topic.name] = nil
            configurations[ConfigurationResource(.topic, name: topic.name)] = nil
        case .clearElr(let record): clearEligible(topicNamed: record.topicName)
        default: break
        }
    }

    private mutating func changePartition(_ topicId: Uuid, index: Int32, change: (inout PartitionImage?) -> Void) {
        guard var partition = topics[topicId].map({ $0.partitions[index] }) else { return }
        let before = partition?.replicas ?? []
        change(&partition)
        topics[topicId]?.partitions[index] = partition
        guard let after = partition?.replicas, after != before else { return }
        count(before, change: -1)
        count(after, change: 1)
    }

    private mutating func count(_ topic: TopicImage, change: Int) {
        countName(topic.name, change: change)
        for partition in topic.partitions.values { count(partition.replicas, change: change) }
    }

    private mutating func count(_ replicas: [NodeId], change: Int) {
        for id in replicas {
            let count = replicaCounts[id, default: 0] + change
            replicaCounts[id] = count == 0 ? nil : count
        }
    }

    private mutating func countName(_ name: String, change: Int) {
        guard let folded = ClusterImage.folded(name) else { return }
        let count = (foldedNames[folded] ?? 0) + change
        foldedNames[folded] = count == 0 ? nil : count
    }

    /// The name with underscores in place of dots; nil if it has neither.
    private static func folded(_ name: String) -> String? {
        guard name.utf8.contains(where: { $0 == 0x2e || $0 == 0x5f }) else { return nil }
        return String(decoding: name.utf8.map { $0 == 0x2e ? 0x5f : $0 }, as: UTF8.self)
    }

    /// Whether a topic has a name that is the same as `name` with underscores in place of dots.
    package func hasTopic(like name: String) -> Bool { ClusterImage.folded(name).flatMap { foldedNames[$0] } != nil }

    /// Clears the eligible leader replicas after a change of `min.insync.replicas` (KIP-966). An empty name stands for
    /// all topics.
    private mutating func clearEligible(topicNamed name: String) {
        let ids = name.isEmpty ? Array(topics.keys) : topicIds[name].map { [$0] } ?? []
        for id in ids {
            for index in topics[id]?.partitions.keys.sorted() ?? [] {
                topics[id]?.partitions[index]?.clearEligible()
            }
        }
    }

    private mutating func apply(_ record: ConfigRecord) {
        guard let kind = ConfigurationResource.Kind(rawValue: record.resourceType) else { return }
        let resource = ConfigurationResource(kind, name: record.resourceName)
        configurations[resource, default: [:]][record.name] = record.value
        if record.value == nil, configurations[resource]?.isEmpty ?? false { configurations[resource] = nil }
    }

    /// A credential's key in `securityRecords`. Swift compares strings by Unicode canonical equivalence, but user names
    /// must compare bytewise, so each UTF-8 byte becomes one character of the key.
    private static func key(_ mechanism: Int8, user: String) -> String {
        "scram \(mechanism) " + String(String.UnicodeScalarView(user.utf8.map { Unicode.Scalar($0) }))
    }

    /// The credential of `user` for a mechanism of SCRAM: 1 for SHA-256, 2 for SHA-512.
    package func scramCredential(_ mechanism: Int8, user: String) -> UserScramCredentialRecord? {
        guard case .userScramCredential(let record) = securityRecords[ClusterImage.key(mechanism, user: user)] else {
            return nil
        }
        return record
    }

    /// All credentials of SCRAM, sorted by user and mechanism.
    package var scramCredentials: [UserScramCredentialRecord] {
        securityRecords.compactMap { _, record in
            guard case .userScramCredential(let credential) = record else { return nil }
            return credential
        }.sorted { ($0.name, $0.mechanism) < ($1.name, $1.mechanism) }
    }

    private mutating func applySecurityRecord(_ record: MetadataRecord) {
        switch record {
        case .accessControlEntry(let entry):
            securityRecords["acl \(entry.id)"] = record
            // Ignore unknown ACL types from a newer Kafka version; they cannot apply to any supported request.
            if let rule = AccessRule(entry) { accessRules.insert(rule, id: entry.id) }
        case .removeAccessControlEntry(let entry):
            securityRecords["acl \(entry.id)"] = nil
            accessRules.remove(entry.id)
        case .userScramCredential(let entry):
            securityRecords[ClusterImage.key(entry.mechanism, user: entry.name)] = record
        case .removeUserScramCredential(let entry):
            securityRecords[ClusterImage.key(entry.mechanism, user: entry.name)] = nil
        case .delegationToken(let entry): securityRecords["token \(entry.tokenId)"] = record
        case .removeDelegationToken(let entry): securityRecords["token \(entry.tokenId)"] = nil
        default: break
        }
    }
}
