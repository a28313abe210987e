// Checks that a group has a coordinator and diagnoses a missing one, for which a member would otherwise wait forever.

import Basics
import KafkaProtocol

extension Admin {
    /// Waits until `group` has a coordinator. On timeout, the error includes the cause if it is known.
    package func findCoordinator(of group: String, completion: @escaping ResultHandler<Void>) {
        let request = FindCoordinatorRequest {
            $0.key = group
            $0.coordinatorKeys = [group]
        }
        let code = { (response: FindCoordinatorResponse) in response.coordinators.first?.errorCode ?? response.errorCode
        }
        let handle = { (result: Result<FindCoordinatorResponse, ClientError>) in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success(let response) where !code(response).isError: completion(.success(()))
            case .success(let response):
                let message = response.coordinators.first?.errorMessage ?? response.errorMessage
                let name = "group '\(group.printable)' has no coordinator"
                guard code(response) == .coordinatorNotAvailable else {
                    return completion(.failure(.refused(code(response), subject: name, message: message)))
                }
                diagnoseTooFewBrokers { reason in
                    completion(.failure(.refused(code(response), subject: name, message: reason ?? message)))
                }
            }
        }
        send(request, to: .any, retrying: code, completion: handle) { $0 }
    }

    /// Returns an explanation if the offsets topic's replication factor exceeds the broker count.
    private func diagnoseTooFewBrokers(_ completion: @escaping (String?) -> Void) {
        guard let broker = client.metadata.brokers.first else { return completion(nil) }
        let count = client.metadata.brokers.count
        Admin(client, timeout: .seconds(2)).describeConfigs(.broker(broker.id)) { result in
            let key = "offsets.topic.replication.factor"
            guard let value = (try? result.get())?[key], let factor = Int(value), factor > count else {
                return completion(nil)
            }
            completion(
                "the topic __consumer_offsets cannot be created, since \(key)=\(factor) and the cluster has "
                    + counted(count, singular: "broker"))
        }
    }
}
