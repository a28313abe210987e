// How a request is sent again after an attempt that may have been carried out.
//
// Most requests are sent as they are. A deletion names the topics by the ids that they had at the first attempt: somebody may have made
// a new topic of the same name since.

import Basics
package import ClusterImage
package import WireProtocol

/// A request for further attempts.
package struct RepeatedRequest<Request: ControllerRequest> {
    package var request: Request
    /// Makes a response to the first form of the request.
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
