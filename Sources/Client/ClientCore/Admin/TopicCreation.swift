// Automatic topic creation for producers (`auto.create.topics.enable`).

import Basics
import Environment
import KafkaProtocol

extension Admin {
    /// Triggers automatic creation of `topic` and returns it once it exists. Fails with an unknown-topic error if the
    /// broker disallows automatic creation.
    package func createAutomatically(_ topic: String, completion: @escaping ResultHandler<TopicInfo>) {
        let unknown = ClientError.refused(.unknownTopicOrPartition, subject: "topic '\(topic.printable)'", message: nil)
        withMetadata(orFail: completion) { metadata in
            guard let broker = metadata.brokers.first else { return completion(.failure(unknown)) }
            Admin(client, deadline: min(deadline, client.loop.now + .seconds(2))).describeConfigs(.broker(broker.id)) {
                result in
                guard (try? result.get())?["auto.create.topics.enable"] != "false" else {
                    return completion(.failure(unknown))
                }
                request(topic, completion: completion)
            }
        }
    }

    private func request(_ topic: String, completion: @escaping ResultHandler<TopicInfo>) {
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
