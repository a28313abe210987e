// The metadata image: the cluster state as a single value, built by replaying metadata records (Kafka's MetadataImage).
// Each event loop has its own copy and reads it without locking. The active controller validates requests against the
// newest image.
//
// Invariant: only `replay` changes the state, on every node, both at startup and at run time.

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
    /// A topic name, group name or broker ID; empty for the cluster-wide broker defaults.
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
    /// The number of replicas per broker. Brokers without replicas are omitted.
    package private(set) var replicaCounts: [NodeId: Int] = [:]
    /// Topic counts by normalized name (dots replaced with underscores), for detecting name collisions. Names with
    /// neither character are omitted.
    private var normalizedNameCounts = SharedDictionary<String, Int>()
    package private(set) var features: [String: Int16] = [:]
    /// The first ID of the next producer ID block.
    package private(set) var nextProducerId: Int64 = 0
    /// The cluster's ACLs.
    package private(set) var acls = AclIndex()
    package private(set) var quotas = QuotaRules()
    /// The ACL, SCRAM credential and delegation token records, keyed by resource and retained for snapshots.
    package private(set) var securityRecords = SharedDictionary<String, MetadataRecord>()
    /// The records of an open metadata transaction.
    private var openTransaction: [MetadataRecord]?
    private var fencingHistory = FencingHistory()

    /// The offset after the record that last fenced each broker. Snapshots do not store these offsets, so image
    /// equality ignores them.
    private struct FencingHistory: Equatable {
        var offsets: [NodeId: Offset] = [:]

        static func == (left: FencingHistory, right: FencingHistory) -> Bool { true }
    }

    /// Whether the broker was fenced by a record at or after `offset`, even if it has since been unfenced.
    package func wasFenced(_ id: NodeId, since offset: Offset) -> Bool {
        fencingHistory.offsets[id].map { $0 > offset } ?? false
    }

    package init(clusterId: String) { self.clusterId = clusterId }

    package func topic(named name: String) -> TopicImage? { topicIds[name].flatMap { topics[$0] } }
    package func configuration(_ kind: ConfigurationResource.Kind, name: String) -> [String: String] {
        configurations[ConfigurationResource(kind, name: name)] ?? [:]
    }

    /// The dynamic value of a broker setting: the per-broker value, or else the cluster-wide default; nil if neither is
    /// set.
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

    /// Whether a metadata transaction is open. Its records take effect when it ends.
    package var isInTransaction: Bool { openTransaction != nil }

    /// The finalized level of a feature; 0 if it has none.
    package func level(of feature: String) -> Int16 { features[feature] ?? 0 }

    /// Applies one record. The records of a metadata transaction take effect atomically.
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
            fencingHistory.offsets[NodeId(record.id)] = endOffset
        case .unfenceBroker(let record): brokers[NodeId(record.id)]?.isFenced = false
        case .brokerRegistrationChange(let record):
            brokers[NodeId(record.brokerId)]?.apply(record)
            if record.fenced > 0 { fencingHistory.offsets[NodeId(record.brokerId)] = endOffset }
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
            if let previous = topics[record.topicId] { adjustCounts(previous, change: -1) }
            adjustNameCount(record.name, change: 1)
            topics[record.topicId] = TopicImage(name: record.name, id: record.topicId)
            topicIds[record.name] = record.topicId
        case .partition(let record):
            changePartition(record.topicId, index: record.partitionId) { $0 = PartitionImage(record) }
        case .partitionChange(let record):
            changePartition(record.topicId, index: record.partitionId) { $0?.apply(record) }
        case .removeTopic(let record):
            guard let topic = topics.removeValue(forKey: record.topicId) else { return }
            adjustCounts(topic, change: -1)
            topicIds[topic.name] = nil
            configurations[ConfigurationResource(.topic, name: topic.name)] = nil
        case .clearElr(let record): clearEligibleLeaders(topicNamed: record.topicName)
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

    private mutating func adjustCounts(_ topic: TopicImage, change: Int) {
        adjustNameCount(topic.name, change: change)
        for partition in topic.partitions.values { count(partition.replicas, change: change) }
    }

    private mutating func count(_ replicas: [NodeId], change: Int) {
        for id in replicas {
            let count = replicaCounts[id, default: 0] + change
            replicaCounts[id] = count == 0 ? nil : count
        }
    }

    private mutating func adjustNameCount(_ name: String, change: Int) {
        guard let normalized = ClusterImage.normalized(name) else { return }
        let count = (normalizedNameCounts[normalized] ?? 0) + change
        normalizedNameCounts[normalized] = count == 0 ? nil : count
    }

    /// Replaces dots with underscores. Returns nil if the name contains neither.
    private static func normalized(_ name: String) -> String? {
        guard name.utf8.contains(where: { $0 == 0x2e || $0 == 0x5f }) else { return nil }
        return String(decoding: name.utf8.map { $0 == 0x2e ? 0x5f : $0 }, as: UTF8.self)
    }

    /// Whether an existing topic's name equals `name` when dots and underscores are treated as the same character.
    package func hasCollidingTopic(like name: String) -> Bool {
        ClusterImage.normalized(name).flatMap { normalizedNameCounts[$0] } != nil
    }

    /// Clears the eligible leader replicas after a change of `min.insync.replicas` (KIP-966). An empty name stands for
    /// all topics.
    private mutating func clearEligibleLeaders(topicNamed name: String) {
        let ids = name.isEmpty ? Array(topics.keys) : topicIds[name].map { [$0] } ?? []
        for id in ids {
            for index in topics[id]?.partitions.keys.sorted() ?? [] {
                topics[id]?.partitions[index]?.clearEligibleLeaders()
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
    private static func scramKey(_ mechanism: Int8, user: String) -> String {
        "scram \(mechanism) " + String(String.UnicodeScalarView(user.utf8.map { Unicode.Scalar($0) }))
    }

    /// The SCRAM credential of `user`. `mechanism` is 1 for SHA-256 and 2 for SHA-512.
    package func scramCredential(_ mechanism: Int8, user: String) -> UserScramCredentialRecord? {
        guard case .userScramCredential(let record) = securityRecords[ClusterImage.scramKey(mechanism, user: user)]
        else {
            return nil
        }
        return record
    }

    /// All SCRAM credentials, sorted by user and mechanism.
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
            if let rule = AclBinding(entry) { acls.insert(rule, id: entry.id) }
        case .removeAccessControlEntry(let entry):
            securityRecords["acl \(entry.id)"] = nil
            acls.remove(entry.id)
        case .userScramCredential(let entry):
            securityRecords[ClusterImage.scramKey(entry.mechanism, user: entry.name)] = record
        case .removeUserScramCredential(let entry):
            securityRecords[ClusterImage.scramKey(entry.mechanism, user: entry.name)] = nil
        case .delegationToken(let entry): securityRecords["token \(entry.tokenId)"] = record
        case .removeDelegationToken(let entry): securityRecords["token \(entry.tokenId)"] = nil
        default: break
        }
    }
}
