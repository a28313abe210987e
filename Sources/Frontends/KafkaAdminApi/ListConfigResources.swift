// ListConfigResources (KIP-1142): lists all configurable resources. Version 0 lists only client metrics subscriptions
// (KIP-714).

import Balance
import Basics
import ClusterImage
import KafkaApi
import KafkaProtocol
import ReplicaManagement

enum ListConfigResourcesHandler {
    private typealias Kind = ConfigurationResource.Kind

    static func handle(_ request: ListConfigResourcesRequest, call: Call) {
        let kinds: [Kind] = [.group, .clientMetrics, .brokerLogger, .broker, .topic]
        let types = call.version == 0 ? [Kind.clientMetrics.rawValue] : request.resourceTypes
        guard types.allSatisfy({ Kind(rawValue: $0) != nil }) else {
            return call.respond(ListConfigResourcesResponse { $0.errorCode = .unsupportedVersion })
        }
        let image = call.shard.view.image
        call.respond(
            ListConfigResourcesResponse {
                for kind in kinds where types.isEmpty || types.contains(kind.rawValue) {
                    $0.configResources += names(kind, image: image).map { name in
                        ListConfigResourcesResponse.ConfigResource {
                            $0.resourceName = name
                            $0.resourceType = kind.rawValue
                        }
                    }
                }
            })
    }

    /// Groups and subscriptions are listed only if they have dynamic settings. Reserved names are hidden: Martlet
    /// stores internal state, such as AMQP definitions, as the settings of pseudo-groups.
    private static func names(_ kind: Kind, image: ClusterImage) -> [String] {
        switch kind {
        case .topic: image.topicIds.keys.sorted()
        case .broker, .brokerLogger: image.brokers.keys.sorted().map(\.description)
        case .group, .clientMetrics:
            image.configurations.keys.filter {
                $0.kind == kind && !MetadataKeyValueStore.isReserved($0.name)
            }.map(\.name).sorted()
        }
    }
}
