// The last effective configurations of topics. Many topics have the same own values, as queues do, and comparing these
// costs far less than combining all layers.

import Configuration

struct RecentConfigurations {
    /// What a configuration is made of, beside that of the node, which does not change.
    struct Layers: Equatable {
        var topic: [String: String]
        var brokerDynamic: [String: String]
        var clusterDynamic: [String: String]
        var syncsByDefault: Bool
    }

    private static let maxCount = 8

    /// The oldest one first.
    private var known: [(layers: Layers, configuration: TopicConfiguration)] = []

    mutating func configuration(of layers: Layers, node: NodeConfiguration) -> TopicConfiguration {
        if let index = known.lastIndex(where: { $0.layers == layers }) { return known[index].configuration }
        let configuration = TopicConfiguration(
            topic: layers.topic, brokerDynamic: layers.brokerDynamic, clusterDynamic: layers.clusterDynamic, node: node,
            syncsByDefault: layers.syncsByDefault)
        if known.count == RecentConfigurations.maxCount { known.removeFirst() }
        known.append((layers, configuration))
        return configuration
    }
}
