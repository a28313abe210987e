// Detects whether a broker runs Apache Kafka, which logs an error for every request that uses a Martlet-specific
// resource type.

package import Basics
import KafkaProtocol

extension Admin {
    /// Every Martlet release has this broker setting, and Apache Kafka does not.
    private static let martletSetting = "log.durability"

    /// Reports whether the broker runs Apache Kafka. Reports false if that cannot be determined.
    package func runsKafka(_ node: NodeId, completion: @escaping ResultHandler<Bool>) {
        guard !client.martletBrokers.contains(node) else { return completion(.success(false)) }
        client.request(DescribeClusterRequest { $0.includeSoftware = true }, to: .node(node), deadline: deadline) {
            result in
            switch result {
            case .failure(let error): completion(error.isUnsupported ? .success(true) : .failure(error))
            case .success(let response) where response.isMartlet:
                client.martletBrokers.insert(node)
                completion(.success(false))
            case .success:
                // Older Martlet releases can be detected only with DescribeConfigs, which requires a permission.
                let broker = ConfigResource.broker(node)
                let request = DescribeConfigsRequest([(broker.type, broker.name)], keys: [Admin.martletSetting])
                send(request, to: .node(node), completion: completion) { response in
                    response.results.first.map {
                        !$0.errorCode.isError && !$0.configs.contains { $0.name == Admin.martletSetting }
                    }
                        ?? false
                }
            }
        }
    }
}
