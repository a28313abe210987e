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
    var topicId: Uuid { get set }
    var partitions: [Partition] { get set }
}

/// What a request asks of one partition.
package protocol ShareStateQuestion: Sendable {
    var partition: Int32 { get set }
    func decide(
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

extension ShareStatePartitionResult {
    /// Most calls return nothing.
    package mutating func fill(_ reply: ShareStateReply) {}

    init(_ partition: Int32, _ reply: ShareStateReply) {
        self.init()
        self.partition = partition
        if case .refused(let code, let reason) = reply { (errorCode, errorMessage) = (code, reason) } else { fill(reply) }
    }
}

extension ShareStateRequest {
    /// Asks for several partitions of a group, each named once.
    init(_ groupId: String, _ questions: [(topicId: Uuid, question: Topic.Partition)]) {
        self.init()
        self.groupId = groupId
        topics = Dictionary(grouping: questions, by: \.topicId).sorted { $0.key < $1.key }.map { id, questions in
            var topic = Topic()
            topic.topicId = id
            topic.partitions = questions.map(\.question)
            return topic
        }
    }
}

extension ShareStateResponse {
    /// The results of the partitions of a group.
    func results(of groupId: String) -> [SharePartitionKey: Topic.Partition] {
        var found: [SharePartitionKey: Topic.Partition] = [:]
        for topic in results {
            for result in topic.partitions {
                found[SharePartitionKey(groupId: groupId, topicId: topic.topicId, partition: result.partition)] = result
            }
        }
        return found
    }
}

// MARK: Initialize

extension InitializeShareGroupStateRequest: ShareStateRequest {}
extension InitializeShareGroupStateRequest.InitializeStateData: ShareStateTopic {}
extension InitializeShareGroupStateRequest.PartitionData: ShareStateQuestion {
    package func decide(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult {
        core.initialize(
            key, stateEpoch: stateEpoch, startOffset: startOffset.ifNotNegative, topicExists: topicExists, token, moment)
    }
}
extension InitializeShareGroupStateResponse: ShareStateResponse {}
extension InitializeShareGroupStateResponse.InitializeStateResult: ShareStateTopicResult {}
extension InitializeShareGroupStateResponse.PartitionResult: ShareStatePartitionResult {}

// MARK: Read

extension ReadShareGroupStateRequest: ShareStateRequest {}
extension ReadShareGroupStateRequest.ReadStateData: ShareStateTopic {}
extension ReadShareGroupStateRequest.PartitionData: ShareStateQuestion {
    package func decide(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult { core.read(key, leaderEpoch: leaderEpoch, topicExists: topicExists, token, moment) }
}
extension ReadShareGroupStateResponse: ShareStateResponse {}
extension ReadShareGroupStateResponse.ReadStateResult: ShareStateTopicResult {}
extension ReadShareGroupStateResponse.PartitionResult: ShareStatePartitionResult {
    package mutating func fill(_ reply: ShareStateReply) {
        guard case .state(let state) = reply else { return }
        stateEpoch = state.stateEpoch
        startOffset = state.startOffset ?? -1
        stateBatches = state.batches.map { ReadShareGroupStateResponse.StateBatch($0) }
    }
}

// MARK: Write

extension WriteShareGroupStateRequest: ShareStateRequest {}
extension WriteShareGroupStateRequest.WriteStateData: ShareStateTopic {}
extension WriteShareGroupStateRequest.PartitionData: ShareStateQuestion {
    package func decide(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult {
        let batches = stateBatches.compactMap { ShareStateBatch($0) }
        guard batches.count == stateBatches.count else {
            var result = ShareStateResult()
            result.answer(
                token, .refused(.invalidRequest, reason: "A range of records has wrong offsets or a state that is not stored."))
            return result
        }
        let change = ShareStateChange(
            stateEpoch: stateEpoch, leaderEpoch: leaderEpoch, startOffset: startOffset.ifNotNegative,
            completeCount: deliveryCompleteCount.ifNotNegative, batches: batches)
        return core.write(change, key, topicExists: topicExists, token, moment)
    }
}
extension WriteShareGroupStateResponse: ShareStateResponse {}
extension WriteShareGroupStateResponse.WriteStateResult: ShareStateTopicResult {}
extension WriteShareGroupStateResponse.PartitionResult: ShareStatePartitionResult {}

// MARK: Delete

extension DeleteShareGroupStateRequest: ShareStateRequest {}
extension DeleteShareGroupStateRequest.DeleteStateData: ShareStateTopic {}
extension DeleteShareGroupStateRequest.PartitionData: ShareStateQuestion {
    package func decide(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult { core.delete(key, topicExists: topicExists, token, moment) }
}
extension DeleteShareGroupStateResponse: ShareStateResponse {}
extension DeleteShareGroupStateResponse.DeleteStateResult: ShareStateTopicResult {}
extension DeleteShareGroupStateResponse.PartitionResult: ShareStatePartitionResult {}

// MARK: Summary

extension ReadShareGroupStateSummaryRequest: ShareStateRequest {}
extension ReadShareGroupStateSummaryRequest.ReadStateSummaryData: ShareStateTopic {}
extension ReadShareGroupStateSummaryRequest.PartitionData: ShareStateQuestion {
    package func decide(
        _ core: inout ShareStateCoordinator, _ key: SharePartitionKey, topicExists: Bool, _ token: ShareStateToken, _ moment: Moment
    ) -> ShareStateResult { core.summarize(key, topicExists: topicExists, token) }
}
extension ReadShareGroupStateSummaryResponse: ShareStateResponse {}
extension ReadShareGroupStateSummaryResponse.ReadStateSummaryResult: ShareStateTopicResult {}
extension ReadShareGroupStateSummaryResponse.PartitionResult: ShareStatePartitionResult {
    package mutating func fill(_ reply: ShareStateReply) {
        guard case .summary(let stored) = reply else { return }
        stateEpoch = stored?.state.stateEpoch ?? 0
        leaderEpoch = stored?.leaderEpoch ?? 0
        startOffset = stored?.state.startOffset ?? -1
        deliveryCompleteCount = stored?.state.completeCount ?? -1
    }
}
