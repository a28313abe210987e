// Describes the cluster: its ID, controller and brokers.

package import Basics
package import ClientCore
import KafkaProtocol

package struct ClusterDescription: Hashable, Sendable {
    package var clusterId: String
    package var controller: NodeId
    package var brokers: [BrokerInfo]
}

extension Admin {
    /// Returns the cluster's id, controller and brokers from the metadata.
    package func describeCluster(completion: @escaping ResultHandler<ClusterDescription>) {
        withMetadata(orFail: completion) {
            completion(
                .success(
                    ClusterDescription(clusterId: $0.clusterId ?? "", controller: $0.controller, brokers: $0.brokers)))
        }
    }
}
