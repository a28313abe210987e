// Safe retries of controller requests that may already have executed. Most are resent unchanged. DeleteTopics is
// retried with the topic IDs from the first attempt, so it cannot delete a topic recreated under the same name.

import Basics
package import ClusterImage
package import KafkaProtocol

/// A request rewritten to be safe to retry.
package struct RetryForm<Request: ControllerRequest> {
    package var request: Request
    /// Converts the retry's response into a response to the original request.
    package var translateResponse: (Request.Response) -> Request.Response
}

extension DeleteTopicsRequest {
    /// Earlier DeleteTopics versions cannot identify topics by ID.
    private static let firstVersionWithIds: Int16 = 6

    package func retryForm(_ image: ClusterImage, version: Int16) -> RetryForm<DeleteTopicsRequest>? {
        guard version >= DeleteTopicsRequest.firstVersionWithIds else { return nil }
        var names: [Uuid: String] = [:]
        var request = self
        for (index, topic) in topics.enumerated() {
            guard topic.topicId == .zero, let name = topic.name, let id = image.topicIds[name] else { continue }
            names[id] = name
            request.topics[index] = DeleteTopicState { $0.topicId = id }
        }
        guard !names.isEmpty else { return nil }
        return RetryForm(request: request) { response in
            var response = response
            for index in response.responses.indices {
                guard let name = names[response.responses[index].topicId] else { continue }
                response.responses[index].name = name
                guard response.responses[index].errorCode == .unknownTopicId else { continue }
                response.responses[index].errorCode = .unknownTopicOrPartition
                response.responses[index].errorMessage = ErrorCode.unknownTopicOrPartition.message
            }
            return response
        }
    }
}
