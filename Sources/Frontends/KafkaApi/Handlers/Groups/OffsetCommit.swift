// The OffsetCommit and OffsetDelete handlers. OffsetCommit is delegated to `GroupCoordinators.commit`. OffsetDelete
// rejects unknown partitions before it reaches the coordinator.

import Basics
import ClusterImage
import CoordinatorRuntime
import Groups
import KafkaProtocol
import ReplicaManagement

enum OffsetCommitHandler {
    /// The first version that names topics by ID.
    private static let firstVersionWithTopicIds: Int16 = 10

    /// `ResolvedOffsetCommit` looks the topics up in the cluster metadata. `postDelay` is not a timeout, but how long
    /// the handoff to the coordinator's event loop may be deferred for batching.
    static func handle(_ request: OffsetCommitRequest, call: Call) {
        let resolved = ResolvedOffsetCommit(
            OffsetCommit(request), usesIds: call.version >= firstVersionWithTopicIds, view: call.shard.view)
        call.shard.groups.commit(resolved, by: call.groupClient(), within: call.postDelay) {
            call.respond(OffsetCommitResponse($0))
        }
    }
}

extension OffsetCommit {
    fileprivate init(_ request: OffsetCommitRequest) {
        let topics = request.topics.map { topic in
            Topic(
                topic.name, id: topic.topicId,
                partitions: topic.partitions.map {
                    .init(
                        $0.partitionIndex, offset: $0.committedOffset, leaderEpoch: $0.committedLeaderEpoch,
                        metadata: $0.committedMetadata)
                })
        }
        self.init(
            topics, of: request.groupId, by: request.memberId, instance: request.groupInstanceId,
            epoch: request.generationIdOrMemberEpoch, retentionMs: request.retentionTimeMs)
    }
}

extension OffsetCommitResponse {
    fileprivate init(_ result: [OffsetCommit.Topic]) {
        self.init {
            $0.topics = result.map { topic in
                .init {
                    $0.name = topic.name
                    $0.topicId = topic.id
                    $0.partitions = topic.partitions.map { partition in
                        .init {
                            $0.partitionIndex = partition.index
                            $0.errorCode = partition.error
                        }
                    }
                }
            }
        }
    }
}

enum OffsetDeleteHandler {
    private typealias Topic = OffsetDeleteResponse.OffsetDeleteResponseTopic

    static func handle(_ request: OffsetDeleteRequest, call: Call) {
        var known = request
        known.topics = []
        var unknown: [Topic] = []
        for topic in request.topics {
            let partitions = call.shard.view.topic(topic.name)?.image.partitions ?? [:]
            var requested = topic
            requested.partitions = topic.partitions.filter { partitions[$0.partitionIndex] != nil }
            if !requested.partitions.isEmpty || topic.partitions.isEmpty { known.topics.append(requested) }
            requested.partitions = topic.partitions.filter { partitions[$0.partitionIndex] == nil }
            if !requested.partitions.isEmpty { unknown.append(Topic(refusing: requested, .unknownTopicOrPartition)) }
        }
        let requested = known
        let client = call.groupClient()
        call.submitToCoordinator(of: request.groupId) { coordinator, token, moment in
            coordinator.deleteOffsets(requested, client: client, token: token, moment: moment)
        } completion: { outcome in
            var response = outcome.reply { code in OffsetDeleteResponse { $0.errorCode = code } }
            if !response.errorCode.isError {
                response.topics.append(unknown, by: \.name) { $0.partitions += $1.partitions }
            }
            call.respond(response)
        }
    }
}
