// Features that work only if all nodes have them, and which nodes do not have them yet. While a cluster is upgraded, no node offers such a
// feature before the last one has it.
//
// A release with a new feature of this kind gets the next level of `martlet.version`, which each node names in its registration. Nobody
// finalizes that level, so controllers of Apache Kafka keep it and do nothing with it. A node without it runs Apache Kafka or an older
// release of Martlet: `ReleaseSurvey` finds out which. `Docs/hacking.md` says how to add a feature.

package import Basics
import WireProtocol

/// What a node runs that has no `martlet.version` in its registration.
package enum UnversionedSoftware: Sendable {
    case kafka
    case olderMartlet
    /// It could not be asked.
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

    /// For people.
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

/// The nodes that a feature waits for.
package struct FeatureGap: Sendable, Equatable {
    /// Nodes with an older release of Martlet.
    package var older: [NodeId] = []
    /// Voters of Apache Kafka that would forget what the feature stores.
    package var forgetful: [NodeId] = []
    /// Brokers of Apache Kafka that would not obey the feature.
    package var foreign: [NodeId] = []
    /// Nodes that have not responded yet.
    package var unknown: [NodeId] = []

    package var isEmpty: Bool { !isCertain && unknown.isEmpty }
    /// Whether a node is known to lack the feature.
    package var isCertain: Bool { !older.isEmpty || !forgetful.isEmpty || !foreign.isEmpty }

    /// When the feature will be there, as the end of a sentence.
    package var end: String {
        func nodes(_ ids: [NodeId]) -> String {
            (ids.count == 1 ? "node " : "nodes ") + ids.map(\.description).joined(separator: ", ")
        }
        var parts: [String] = []
        if !older.isEmpty { parts.append("\(nodes(older)) \(older.count == 1 ? "is" : "are") upgraded") }
        if !forgetful.isEmpty {
            parts.append("\(nodes(forgetful)) of Apache Kafka \(forgetful.count == 1 ? "votes" : "vote") no more")
        }
        if !foreign.isEmpty {
            parts.append("\(nodes(foreign)) of Apache Kafka \(foreign.count == 1 ? "is" : "are") replaced")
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
                    if isForgotten { gaps[feature, default: FeatureGap()].forgetful.append(id) }
                    if feature.isIgnoredByKafka, image.brokers[id] != nil {
                        gaps[feature, default: FeatureGap()].foreign.append(id)
                    }
                case .olderMartlet: if feature.level > 0 { gaps[feature, default: FeatureGap()].older.append(id) }
                // It may be gone for good.
                case .unreachable: if isForgotten { gaps[feature, default: FeatureGap()].unknown.append(id) }
                case nil:
                    if isForgotten || feature.level > 0 && image.isUnfenced(id) {
                        gaps[feature, default: FeatureGap()].unknown.append(id)
                    }
                }
            }
        }
    }

    /// The nodes that `feature` waits for; nil if the cluster has it.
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
    /// Returns the brokers, and the controllers among `voters`, sorted by id. A voter that never registered has never run, and the registration
    /// of a controller stays when it votes no more.
    package func registeredNodes(voters: Set<NodeId>) -> [NodeId] {
        Set(brokers.keys).union(voters.intersection(controllers.keys)).sorted()
    }

    /// The highest level of `martlet.version` that a node names; nil if it names none. What a process registers as a broker is newer than what
    /// it registers as a controller.
    package func martletVersion(of node: NodeId) -> Int16? {
        if let broker = brokers[node] { return broker.features[ClusterFeature.levelName]?.upperBound }
        return controllers[node]?.features.first { $0.name == ClusterFeature.levelName }?.maxSupportedVersion
    }
}
