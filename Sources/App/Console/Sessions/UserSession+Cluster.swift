// Cluster requests shared by several console pages.

import Basics
import ClientCore
import KafkaProtocol

extension UserSession {
    func topic(_ name: String) throws -> TopicInfo {
        guard !name.isEmpty else { throw PageError("The URL is missing a topic name.", status: 404) }
        let found: [TopicInfo] = try perform { $0.describeTopics([name], completion: $1) }
        guard let topic = found.first, !topic.error.isError else {
            let code = found.first?.error ?? .unknownTopicOrPartition
            throw ClientError.refused(code, "topic '\(name)': \(code.message)")
        }
        return topic
    }
}
