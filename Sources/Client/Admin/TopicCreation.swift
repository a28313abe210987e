// Topics that brokers create for a producer (`auto.create.topics.enable`).

import Basics
import Environment
import WireProtocol

extension Admin {
    /// Lets the broker create `topic` if it allows that, and returns the topic when it exists. Fails with the error of an unknown
    /// topic if the broker does not allow it.
    package func createAutomatically(_ topic: String, completion: @escaping ResultHandler<TopicInfo>) {
        let unknown = ClientError.refused(.unknownTopicOrPartition, "topic '\(topic.printable)'", nil)
        withMetadata(orFail: completion) { metadata in
            guard let broker = metadata.brokers.first else { return completion(.failure(unknown)) }
            Admin(client, deadline: min(deadline, client.loop.now + .seconds(2))).describeConfigs(.broker(broker.id)) { result in
                guard (try? result.get())?["auto.create.topics.enable"] != "false" else { return completion(.failure(unknown)) }
                request(topic, completion)
            }
        }
    }

    private func request(_ topic: String, _ completion: @escaping ResultHandler<TopicInfo>) {
        let request = MetadataRequest {
            $0.topics = [MetadataRequest.MetadataRequestTopic { $0.name = topic }]
            $0.allowAutoTopicCreation = true
        }
        client.request(request, to: .any, deadline: deadline) { [client] result in
            if case .failure(let error) = result { return completion(.failure(error)) }
            // Kafka responds before the topic exists.
            client.topic(topic, deadline: deadline, comesWithin: .seconds(5), completion: completion)
        }
    }
}
