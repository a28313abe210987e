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
    /// Asks for several partitions, each named once. Only brokers that know queues understand a request for several groups.
    init(_ questions: [(key: SharePartitionKey, question: Topic.Partition)]) {
        self.init()
        let sorted = questions.count == 1 ? questions : questions.sorted { $0.key < $1.key }
        let hasOneGroup = sorted[0].key.groupId == sorted[sorted.count - 1].key.groupId
        if hasOneGroup { groupId = sorted[0].key.groupId }
        var topics: [Topic] = []
        for index in 0..<sorted.count {
            let key = sorted[index].key
            if index == 0 || key.topicId != sorted[index - 1].key.topicId || key.groupId != sorted[index - 1].key.groupId {
                var topic = Topic()
                (topic.groupId, topic.topicId) = (hasOneGroup ? "" : key.groupId, key.topicId)
                topics.append(topic)
            }
            topics[topics.count - 1].partitions.append(sorted[index].question)
        }
        self.topics = topics
    }

    /// The group of the topic at `index`; empty if there is none.
    func group(at index: Int) -> String { groupId.isEmpty && index < topics.count ? topics[index].groupId : groupId }

    /// The results of the partitions. For several groups, `response` has the topics in the order of the request.
    func results(in response: Response) -> [SharePartitionKey: Response.Topic.Partition] {
        var found: [SharePartitionKey: Response.Topic.Partition] = [:]
        for (index, topic) in response.results.enumerated() {
            for result in topic.partitions {
                found[SharePartitionKey(groupId: group(at: index), topicId: topic.topicId, partition: result.partition)] = result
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
        stateEpoch = stored?.stateEpoch ?? 0
        leaderEpoch = stored?.leaderEpoch ?? 0
        startOffset = stored?.startOffset ?? -1
        deliveryCompleteCount = stored?.completeCount ?? -1
    }
}
