// Safe retries of controller requests that may already have executed. Most are resent unchanged. DeleteTopics is
// retried with the topic IDs from the first attempt, so it cannot delete a topic recreated under the same name.

import Basics
package import ClusterImage
package import KafkaProtocol

/// A request for further attempts.
package struct RepeatedRequest<Request: ControllerRequest> {
    package var request: Request
    /// Converts the retry's response into a response to the original request.
    package var restore: (Request.Response) -> Request.Response
}

extension DeleteTopicsRequest {
    /// Older versions have no ids.
    private static let firstVersionWithIds: Int16 = 6

    package func repeated(_ image: ClusterImage, version: Int16) -> RepeatedRequest<DeleteTopicsRequest>? {
        guard version >= DeleteTopicsRequest.firstVersionWithIds else { return nil }
        var names: [Uuid: String] = [:]
        var request = self
        for (index, topic) in topics.enumerated() {
            guard topic.topicId == .zero, let name = topic.name, let id = image.topicIds[name] else { continue }
            names[id] = name
            request.topics[index] = DeleteTopicState { $0.topicId = id }
        }
        guard !names.isEmpty else { return nil }
        return RepeatedRequest(request: request) { response in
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
