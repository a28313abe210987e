// Feature gating for rolling upgrades. These features stay disabled until every node supports them.
//
// A release that adds such a feature increments the `martlet.version` level, which each node advertises in its
// registration. The level is never finalized, so Apache Kafka controllers store it but ignore it. A node without the
// level runs Apache Kafka or an older Martlet release; `NodeVersionDetector` determines which. See `Docs/hacking.md`
// for how to add a feature.

package import Basics
import KafkaProtocol

/// The software of a node that registers without `martlet.version`.
package enum UnversionedSoftware: Sendable {
    case kafka
    case olderMartlet
    /// The node could not be probed.
    case unreachable
}

package enum ClusterFeature: Int, CaseIterable, Sendable {
    case transactions
    case shareGroups
    case topicSettings
    case groupSettings
    case delaysAndIds
    case objectStorage
    case streamsGroups
    case balance
    case queueRecovery
    case bucketWriters

    /// The name of the level in registrations.
    package static let levelName = "martlet.version"
    /// The level of this release.
    package static let latestLevel: Int16 = 4

    /// The first level of `martlet.version` with the feature; 0 for one that all releases have.
    var level: Int16 {
        switch self {
        case .topicSettings: 0
        case .transactions, .shareGroups, .groupSettings: 1
        case .delaysAndIds: 2
        case .objectStorage, .streamsGroups, .balance: 3
        case .queueRecovery, .bucketWriters: 4
        }
    }

    /// Whether a broker of Apache Kafka would go on without obeying the feature.
    var isIgnoredByKafka: Bool { [.delaysAndIds, .objectStorage, .balance].contains(self) }

    /// Whether voters that run Apache Kafka forget what the feature stores in the metadata.
    var isForgottenByKafka: Bool { [.topicSettings, .groupSettings, .objectStorage, .balance].contains(self) }

    /// The display name.
    package var name: String {
        switch self {
        case .transactions: "transactions"
        case .shareGroups: "share groups"
        case .topicSettings: "the topic setting durability"
        case .groupSettings: "the settings of groups that only Martlet has"
        case .delaysAndIds: "delayed records and martlet.dedup.window.ms"
        case .objectStorage: "topics in object storage"
        case .streamsGroups: "streams groups"
        case .balance: "martlet.balance"
        case .bucketWriters: "writer IDs in object storage"
        case .queueRecovery: "fsync by default and exact redelivered flags for queues"
        }
    }
}

/// The nodes that prevent a feature from being enabled.
package struct FeatureGap: Sendable, Equatable {
    /// Nodes with an older release of Martlet.
    package var older: [NodeId] = []
    /// Voters of Apache Kafka that would forget what the feature stores.
    package var kafkaVoters: [NodeId] = []
    /// Brokers of Apache Kafka that would not obey the feature.
    package var kafkaBrokers: [NodeId] = []
    /// Nodes that have not responded yet.
    package var unknown: [NodeId] = []

    package var isEmpty: Bool { !isCertain && unknown.isEmpty }
    /// Whether a node is known to lack the feature.
    package var isCertain: Bool { !older.isEmpty || !kafkaVoters.isEmpty || !kafkaBrokers.isEmpty }

    /// The condition for enabling the feature, phrased to follow "until".
    package var enablingCondition: String {
        func nodes(_ ids: [NodeId]) -> String {
            (ids.count == 1 ? "node " : "nodes ") + ids.map(\.description).joined(separator: ", ")
        }
        var parts: [String] = []
        if !older.isEmpty { parts.append("\(nodes(older)) \(older.count == 1 ? "is" : "are") upgraded") }
        if !kafkaVoters.isEmpty {
            parts.append("\(nodes(kafkaVoters)) of Apache Kafka \(kafkaVoters.count == 1 ? "votes" : "vote") no more")
        }
        if !kafkaBrokers.isEmpty {
            parts.append("\(nodes(kafkaBrokers)) of Apache Kafka \(kafkaBrokers.count == 1 ? "is" : "are") replaced")
        }
        if !unknown.isEmpty { parts.append("\(nodes(unknown)) \(unknown.count == 1 ? "responds" : "respond")") }
        return parts.joined(separator: ", and ")
    }
}

/// The features that the cluster does not have yet.
package struct FeatureGaps: Sendable, Equatable {
    private var gaps: [ClusterFeature: FeatureGap] = [:]

    package init() {}

    /// `voters` are those of the metadata quorum. `software` has what is known of nodes without `martlet.version`.
    package init(_ image: ClusterImage, voters: Set<NodeId>, local: NodeId, software: [NodeId: UnversionedSoftware]) {
        for id in image.registeredNodes(voters: voters) where id != local {
            let level = image.martletVersion(of: id)
            for feature in ClusterFeature.allCases {
                if let level {
                    if level < feature.level { gaps[feature, default: FeatureGap()].older.append(id) }
                    continue
                }
                let isForgotten = feature.isForgottenByKafka && voters.contains(id)
                switch software[id] {
                case .kafka:
                    if isForgotten { gaps[feature, default: FeatureGap()].kafkaVoters.append(id) }
                    if feature.isIgnoredByKafka, image.brokers[id] != nil {
                        gaps[feature, default: FeatureGap()].kafkaBrokers.append(id)
                    }
                case .olderMartlet: if feature.level > 0 { gaps[feature, default: FeatureGap()].older.append(id) }
                // The node may be permanently down.
                case .unreachable: if isForgotten { gaps[feature, default: FeatureGap()].unknown.append(id) }
                case nil:
                    if isForgotten || feature.level > 0 && image.isUnfenced(id) {
                        gaps[feature, default: FeatureGap()].unknown.append(id)
                    }
                }
            }
        }
    }

    /// The nodes that block `feature`; nil if it is enabled.
    package subscript(feature: ClusterFeature) -> FeatureGap? { gaps[feature] }

    /// The features that the cluster is known to lack.
    package var certain: [(feature: ClusterFeature, gap: FeatureGap)] {
        ClusterFeature.allCases.compactMap { feature in
            gaps[feature].flatMap { $0.isCertain ? (feature, $0) : nil }
        }
    }
}

extension BrokerImage {
    /// The feature in the registration of a broker that is configured for object storage.
    package static let bucketFeature = "martlet.bucket"

    /// Older releases do not report it, and are assumed to have a bucket.
    package var hasBucket: Bool { features[BrokerImage.bucketFeature] != nil || !supports(.bucketWriters) }

    /// Whether the broker runs a Martlet release that has `feature`.
    package func supports(_ feature: ClusterFeature) -> Bool {
        features[ClusterFeature.levelName]?.contains(feature.level) ?? false
    }
}

extension ClusterImage {
    /// Returns the brokers, and the controllers among `voters`, sorted by id. A voter that never registered has never
    /// run, and the registration of a controller stays when it votes no more.
    package func registeredNodes(voters: Set<NodeId>) -> [NodeId] {
        Set(brokers.keys).union(voters.intersection(controllers.keys)).sorted()
    }

    /// The highest `martlet.version` level that a node advertises, if any. Its broker registration is newer than its
    /// controller registration and takes precedence.
    package func martletVersion(of node: NodeId) -> Int16? {
        if let broker = brokers[node] { return broker.features[ClusterFeature.levelName]?.upperBound }
        return controllers[node]?.features.first { $0.name == ClusterFeature.levelName }?.maxSupportedVersion
    }
}
