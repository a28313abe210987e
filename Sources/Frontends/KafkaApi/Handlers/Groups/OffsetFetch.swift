// OffsetFetch: returns groups' committed offsets. Version 8 added multiple groups per request, and version 10 added
// topic IDs.
//
// Error codes are chosen so that clients retry, because a member that gets a fatal error keeps its partitions but never
// consumes them. An unavailable coordinator returns COORDINATOR_LOAD_IN_PROGRESS, since librdkafka and Java consumers
// before 3.9 treat COORDINATOR_NOT_AVAILABLE as fatal. The error is also set on each partition, because aiokafka and
// sarama check only partition errors.
//
// All clients rediscover the coordinator after NOT_COORDINATOR, but librdkafka retries the request only if a partition
// reports UNSTABLE_OFFSET_COMMIT. Partitions therefore carry that error in version 9 and later, which the clients that
// check only partition errors do not use.

import Authorization
import Basics
import CoordinatorKit
import CoordinatorRuntime
import Groups
import KafkaProtocol
import ReplicaManagement

enum OffsetFetchHandler {
    private typealias RequestedGroup = OffsetFetchRequest.OffsetFetchRequestGroup
    private typealias GroupResult = OffsetFetchResponse.OffsetFetchResponseGroup

    private static let firstVersionWithGroups: Int16 = 8
    private static let firstVersionWithTopicIds: Int16 = 10
    /// From this version on, all clients check the group error before partition errors.
    private static let firstVersionThatChecksGroupFirst: Int16 = 9

    static func handle(_ request: OffsetFetchRequest, call: Call) {
        guard call.version >= firstVersionWithGroups else {
            return fetch(request.onlyGroup, requiresStable: request.requireStable, call: call) {
                call.respond(OffsetFetchResponse(only: $0, version: call.version))
            }
        }
        GroupResponseCollector<GroupResult>.collect(request.groups, call: call) {
            .error($0, code: $1)
        } request: { group, add in
            fetch(group, requiresStable: request.requireStable, call: call, completion: add)
        } completion: { groups in
            call.respond(OffsetFetchResponse { $0.groups = groups })
        }
    }

    private static func failed(_ requested: RequestedGroup, error: CoordinatorError, version: Int16) -> GroupResult {
        let code = error == .notAvailable ? .coordinatorLoadInProgress : error.code
        let isUnstable = code == .notCoordinator && version >= firstVersionThatChecksGroupFirst
        return .error(requested, code: code, partitionCode: isUnstable ? .unstableOffsetCommit : code)
    }

    /// Fetches one group's offsets from its coordinator. Unknown topic IDs are rejected locally.
    private static func fetch(
        _ requested: RequestedGroup, requiresStable: Bool, call: Call, completion: @escaping (GroupResult) -> Void
    ) {
        var known = requested
        var unknownTopics: [OffsetFetchResponse.OffsetFetchResponseTopics] = []
        if call.version >= firstVersionWithTopicIds, let topics = requested.topics {
            known.topics = []
            for var topic in topics {
                if let view = call.shard.view.topic(topic.topicId) {
                    topic.name = view.name
                    known.topics?.append(topic)
                } else {
                    unknownTopics.append(.init(refusing: topic, .unknownTopicId))
                }
            }
        }
        let resolved = known
        call.submitToCoordinator(of: requested.groupId) { coordinator, token, moment in
            coordinator.fetchOffsets(resolved, requiresStable: requiresStable, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(var found):
                if call.version >= firstVersionWithTopicIds { found.topics.removeAll { $0.topicId == .zero } }
                if !found.errorCode.isError { found.topics = unknownTopics + found.topics }
                completion(found)
            case .failure(let error): completion(failed(requested, error: error, version: call.version))
            }
        }
    }
}
