// The requests between nodes for the states of share partitions: each coordinator decides its part.

import Basics
import ClusterImage
import Coordination
import Metadata
import Replicas
import Serving
import Shares
import WireProtocol

enum ShareStateHandler {
    static func handle<Request: ShareStateRequest>(_ request: Request, _ call: Call) {
        call.waitsForOthers()
        call.shard.askOwnCoordinators(request) { call.answer($0) }
    }
}

extension Shard {
    /// Reads and writes the stored states of share partitions, at the brokers that coordinate them.
    var shareStates: ShareStateClient { LocalShareGroups.of(self).states }

    /// The broker that coordinates the state of `key`; nil while there is none. The first call makes the topic of the states.
    func shareCoordinator(of key: SharePartitionKey) -> NodeId? {
        guard let number = statePartition(of: key) else {
            shareStates.createTopic()
            return nil
        }
        let leader = shareStateTopic?.image.partitions[number]?.leader
        return leader == NodeId.none ? nil : leader
    }

    /// Asks the coordinators of this node. Other coordinators' partitions get NOT_COORDINATOR.
    func askOwnCoordinators<Request: ShareStateRequest>(_ request: Request, then completion: @escaping (Request.Response) -> Void) {
        let count = request.topics.reduce(0) { $0 + $1.partitions.count }
        guard !request.groupId.isEmpty, count > 0, !request.topics.contains(where: \.partitions.isEmpty) else {
            return completion(Request.Response())
        }
        var replies = request.topics.map { [ShareStateReply](repeating: .done, count: $0.partitions.count) }
        var remaining = count
        for (first, topic) in request.topics.enumerated() {
            for (second, question) in topic.partitions.enumerated() {
                let key = SharePartitionKey(groupId: request.groupId, topicId: topic.topicId, partition: question.partition)
                ask(question, about: key) {
                    replies[first][second] = $0
                    remaining -= 1
                    if remaining == 0 { completion(Request.Response(request.topics, replies)) }
                }
            }
        }
    }

    private func ask(
        _ question: some ShareStateQuestion, about key: SharePartitionKey, then completion: @escaping (ShareStateReply) -> Void
    ) {
        guard key.partition >= 0 else {
            return completion(.refused(.invalidRequest, reason: "The number of a partition is never negative."))
        }
        let exists = view.topic(key.topicId)?.image.partitions[key.partition] != nil
        askStateCoordinator(key) { core, token, moment in
            question.decide(&core, key, topicExists: exists, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(let reply): completion(reply)
            case .failure(let error): completion(.refused(error.code, reason: error.code.message))
            }
        }
    }
}

extension ShareStateResponse {
    fileprivate init(_ topics: [some ShareStateTopic], _ replies: [[ShareStateReply]]) {
        self.init()
        results = zip(topics, replies).map { topic, replies in
            var result = Topic()
            result.topicId = topic.topicId
            result.partitions = zip(topic.partitions, replies).map { Topic.Partition($0.partition, $1) }
            return result
        }
    }
}
