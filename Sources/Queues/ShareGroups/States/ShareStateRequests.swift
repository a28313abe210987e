// Protocols for the common shape of the five share state requests (partitions by topic, with one result each), so that
// the client and the coordinator can handle them generically.

package import Basics
package import CoordinatorKit
package import KafkaProtocol

package protocol ShareStateRequest: RequestMessage where Response: ShareStateResponse {
    associatedtype Topic: ShareStateTopic
    init()
    var groupId: String { get set }
    var topics: [Topic] { get set }
}

package protocol ShareStateTopic: Sendable {
    associatedtype Partition: ShareStateOperation
    init()
    /// Set only in a multi-group request. Its top-level group ID is then empty, so brokers without this extension
    /// ignore it.
    var groupId: String { get set }
    var topicId: Uuid { get set }
    var partitions: [Partition] { get set }
}

/// One partition's part of a request.
package protocol ShareStateOperation: Sendable {
    var partition: Int32 { get set }
    /// Runs the operation on the coordinator.
    func apply(
        _ core: inout ShareStateCoordinator, key: SharePartitionKey, topicExists: Bool, token: ShareStateToken,
        moment: Moment
    ) -> ShareStateResult
}

package protocol ShareStateResponse {
    associatedtype Topic: ShareStateTopicResult
    init()
    var results: [Topic] { get set }
}

package protocol ShareStateTopicResult {
    associatedtype Partition: ShareStatePartitionResult, Sendable
    init()
    var topicId: Uuid { get set }
    var partitions: [Partition] { get set }
}

package protocol ShareStatePartitionResult {
    init()
    var partition: Int32 { get set }
    var errorCode: ErrorCode { get set }
    var errorMessage: String? { get set }
    mutating func fill(_ reply: ShareStateReply)
}

extension ShareStateRequest {
    /// The group of the topic at `index`; empty if there is none.
    func group(at index: Int) -> String { groupId.isEmpty && index < topics.count ? topics[index].groupId : groupId }
}

extension InitializeShareGroupStateRequest: ShareStateRequest {}
extension InitializeShareGroupStateRequest.InitializeStateData: ShareStateTopic {}
extension InitializeShareGroupStateResponse: ShareStateResponse {}
extension InitializeShareGroupStateResponse.InitializeStateResult: ShareStateTopicResult {}
extension InitializeShareGroupStateResponse.PartitionResult: ShareStatePartitionResult {}

extension ReadShareGroupStateRequest: ShareStateRequest {}
extension ReadShareGroupStateRequest.ReadStateData: ShareStateTopic {}
extension ReadShareGroupStateResponse: ShareStateResponse {}
extension ReadShareGroupStateResponse.ReadStateResult: ShareStateTopicResult {}

extension WriteShareGroupStateRequest: ShareStateRequest {}
extension WriteShareGroupStateRequest.WriteStateData: ShareStateTopic {}
extension WriteShareGroupStateResponse: ShareStateResponse {}
extension WriteShareGroupStateResponse.WriteStateResult: ShareStateTopicResult {}
extension WriteShareGroupStateResponse.PartitionResult: ShareStatePartitionResult {}

extension DeleteShareGroupStateRequest: ShareStateRequest {}
extension DeleteShareGroupStateRequest.DeleteStateData: ShareStateTopic {}
extension DeleteShareGroupStateResponse: ShareStateResponse {}
extension DeleteShareGroupStateResponse.DeleteStateResult: ShareStateTopicResult {}
extension DeleteShareGroupStateResponse.PartitionResult: ShareStatePartitionResult {}

extension ReadShareGroupStateSummaryRequest: ShareStateRequest {}
extension ReadShareGroupStateSummaryRequest.ReadStateSummaryData: ShareStateTopic {}
extension ReadShareGroupStateSummaryResponse: ShareStateResponse {}
extension ReadShareGroupStateSummaryResponse.ReadStateSummaryResult: ShareStateTopicResult {}
