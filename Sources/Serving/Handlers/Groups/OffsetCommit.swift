// OffsetCommit and OffsetDelete: the coordinator of the group handles existing partitions; unknown ones get their errors here.

import Basics
import ClusterImage
import Coordinators
import Groups
import Replicas
import WireProtocol

enum OffsetCommitHandler {
    /// The first version that names topics by id.
    private static let firstVersionWithTopicIds: Int16 = 10

    static func handle(_ request: OffsetCommitRequest, _ call: Call) {
        let parts = CommitParts(request, usesIds: call.version >= firstVersionWithTopicIds, call.shard.view)
        let (commit, client) = (parts.known, call.groupClient())
        guard !commit.topics.isEmpty else { return call.answer(parts.complete(OffsetCommitResponse())) }
        call.askCoordinator(of: request.groupId) { core, token, moment in
            core.commitOffsets(commit, client, token, moment)
        } then: { outcome in
            call.answer(parts.complete(outcome.reply { .error(commit, $0) }))
        }
    }
}

/// A commit of offsets, in a transaction or not: what the coordinator decides, and the errors of partitions that do not exist.
struct CommitParts {
    /// The request for existing partitions. Its topics have names.
    private(set) var known: OffsetCommitRequest
    private var unknown: [OffsetCommitResponse.OffsetCommitResponseTopic] = []
    private let usesIds: Bool

    /// `usesIds`: `request` names topics by id.
    init(_ request: OffsetCommitRequest, usesIds: Bool, _ view: ClusterView) {
        (known, self.usesIds) = (request, usesIds)
        known.topics = []
        for topic in request.topics { add(topic, usesIds ? view.topic(topic.topicId) : view.topic(topic.name)) }
    }

    private mutating func add(_ topic: OffsetCommitRequest.OffsetCommitRequestTopic, _ view: TopicView?) {
        var (existing, missing) = (topic, topic)
        existing.name = view?.name ?? topic.name
        existing.partitions = topic.partitions.filter { view?.image.partitions[$0.partitionIndex] != nil }
        if !existing.partitions.isEmpty { known.topics.append(existing) }
        guard existing.partitions.count < topic.partitions.count else { return }
        missing.partitions = topic.partitions.filter { view?.image.partitions[$0.partitionIndex] == nil }
        let code: ErrorCode = usesIds && view == nil ? .unknownTopicId : .unknownTopicOrPartition
        unknown.append(.init(refusing: missing, code))
    }

    /// Returns the response to the whole request, with one entry for each topic. `response` is that to `known`.
    func complete(_ response: OffsetCommitResponse) -> OffsetCommitResponse {
        guard !unknown.isEmpty || response.topics.count > 1 else { return response }
        var topics: [OffsetCommitResponse.OffsetCommitResponseTopic] = []
        let all = unknown + response.topics
        if usesIds {
            topics.append(all, by: \.topicId) { $0.partitions += $1.partitions }
        } else {
            topics.append(all, by: \.name) { $0.partitions += $1.partitions }
        }
        return OffsetCommitResponse { $0.topics = topics }
    }
}

enum OffsetDeleteHandler {
    private typealias Topic = OffsetDeleteResponse.OffsetDeleteResponseTopic

    static func handle(_ request: OffsetDeleteRequest, _ call: Call) {
        var known = request
        known.topics = []
        var unknown: [Topic] = []
        for topic in request.topics {
            let partitions = call.shard.view.topic(topic.name)?.image.partitions ?? [:]
            var asked = topic
            asked.partitions = topic.partitions.filter { partitions[$0.partitionIndex] != nil }
            if !asked.partitions.isEmpty || topic.partitions.isEmpty { known.topics.append(asked) }
            asked.partitions = topic.partitions.filter { partitions[$0.partitionIndex] == nil }
            if !asked.partitions.isEmpty { unknown.append(Topic(refusing: asked, .unknownTopicOrPartition)) }
        }
        let asked = known
        let client = call.groupClient()
        call.askCoordinator(of: request.groupId) { core, token, moment in
            core.deleteOffsets(asked, client, token, moment)
        } then: { outcome in
            var response = outcome.reply { code in OffsetDeleteResponse { $0.errorCode = code } }
            if !response.errorCode.isError { response.topics.append(unknown, by: \.name) { $0.partitions += $1.partitions } }
            call.answer(response)
        }
    }
}
