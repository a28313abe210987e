// Requests that are sent again after they may have been carried out.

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

    @Test func `a deletion means the topic that had the name at first`() throws {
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
        let again = try #require(request.repeated(image, version: 6))
        #expect(again.request.topics == [Self.topic(nil, Self.id), Self.topic("gone"), Self.topic(nil, other)])
        let response = DeleteTopicsResponse {
            $0.responses = [
                Self.result(nil, Self.id, .unknownTopicId), Self.result("gone", .zero, .unknownTopicOrPartition),
                Self.result(nil, other, .unknownTopicId),
            ]
        }
        let restored = again.restore(response).responses
        #expect(restored.map(\.name) == ["orders", "gone", nil])
        #expect(restored.map(\.errorCode) == [.unknownTopicOrPartition, .unknownTopicOrPartition, .unknownTopicId])
    }

    @Test func `without ids a deletion is sent as it was`() {
        let request = DeleteTopicsRequest { $0.topicNames = ["orders"] }
        #expect(request.repeated(ClusterImage(clusterId: "c"), version: 5).map { _ in true } == nil)
        #expect(request.repeated(ClusterImage(clusterId: "c"), version: 6).map { _ in true } == nil)
    }
}
