// Simulates automatic topic creation in a cluster with a dedicated controller.

import Basics
import Broker
import ClusterImage
import KafkaProtocol

package enum AutomaticTopics {
    /// Returns the partition count and replication factor of a topic auto-created through the first of two brokers, or
    /// nil on failure. The controller is configured for 4 partitions, and the broker with `settings`.
    package static func shape(_ settings: [(key: String, value: String)]) -> [Int]? {
        let nodes = SeparateNodes(
            seed: 1, controllers: 1, controllerSettings: [("num.partitions", "4")], brokers: [settings, []])
        let request = MetadataRequest {
            $0.topics = [MetadataRequest.MetadataRequestTopic { $0.name = "new" }]
            $0.allowAutoTopicCreation = true
        }
        guard nodes.begin(), nodes.sendRequest(request, version: 8, of: nodes.brokers[0]) != nil,
            nodes.simulator.run(seconds: 10, until: { nodes.image?.topic(named: "new") != nil }),
            let topic = nodes.image?.topic(named: "new")
        else { return nil }
        return [topic.partitions.count, topic.partitions[0]?.replicas.count ?? 0]
    }
}
