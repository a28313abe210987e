// The form that all requests for the states of share partitions have: partitions by topic, and a result for each. Those who ask and the
// coordinators use the same types.

package import Basics
package import Coordination
package import WireProtocol

package protocol ShareStateRequest: RequestMessage where Response: ShareStateResponse {
    associatedtype Topic: ShareStateTopic
    init()
    var groupId: String { get set }
    var topics: [Topic] { get set }
}

package protocol ShareStateTopic: Sendable {
    associatedtype Partition: ShareStateQuestion
    init()
    /// Empty unless the request is for several groups. Then it has no id of its own, and brokers that do not know this form do nothing.
    var groupId: String { get set }
    var topicId: Uuid { get set }
    var partitions: [Partition] { get set }
}

/// What a request asks of one partition.
package protocol ShareStateQuestion: Sendable {
    var partition: Int32 { get set }
    /// Calls the function of the core that decides this question.
    func ask(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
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
