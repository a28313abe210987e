// Tests retries of controller requests that may already have been executed.

import Basics
import ClusterImage
import KafkaProtocol
import MetadataService
import Testing

@Suite struct RepeatedRequestTests {
    private static let id = Uuid(high: 1, low: 2)

    private static func topic(_ name: String?, _ id: Uuid = .zero) -> DeleteTopicsRequest.DeleteTopicState {
        DeleteTopicsRequest.DeleteTopicState {
            $0.name = name
            $0.topicId = id
        }
    }

    private static func result(_ name: String?, _ id: Uuid, _ code: ErrorCode)
        -> DeleteTopicsResponse.DeletableTopicResult
    {
        DeleteTopicsResponse.DeletableTopicResult {
            $0.name = name
            $0.topicId = id
            $0.errorCode = code
        }
    }

    @Test func `a retried deletion targets the original topic by ID`() throws {
        var image = ClusterImage(clusterId: "c")
        image.replay(
            .topic(
                TopicRecord {
                    $0.name = "orders"
                    $0.topicId = Self.id
                }), at: .zero)
        let other = Uuid(high: 3, low: 4)
        let request = DeleteTopicsRequest {
            $0.topics = [Self.topic("orders"), Self.topic("gone"), Self.topic(nil, other)]
        }
        let retry = try #require(request.retryForm(image, version: 6))
        #expect(retry.request.topics == [Self.topic(nil, Self.id), Self.topic("gone"), Self.topic(nil, other)])
        let response = DeleteTopicsResponse {
            $0.responses = [
                Self.result(nil, Self.id, .unknownTopicId), Self.result("gone", .zero, .unknownTopicOrPartition),
                Self.result(nil, other, .unknownTopicId),
            ]
        }
        let restored = retry.translateResponse(response).responses
        #expect(restored.map(\.name) == ["orders", "gone", nil])
        #expect(restored.map(\.errorCode) == [.unknownTopicOrPartition, .unknownTopicOrPartition, .unknownTopicId])
    }

    @Test func `a deletion is retried unchanged when no topic IDs are available`() {
        let request = DeleteTopicsRequest { $0.topicNames = ["orders"] }
        #expect(request.retryForm(ClusterImage(clusterId: "c"), version: 5).map { _ in true } == nil)
        #expect(request.retryForm(ClusterImage(clusterId: "c"), version: 6).map { _ in true } == nil)
    }
}
