// OffsetFetch: the committed offsets of groups. Requests name one group before version 8 and several since then; they
// name topics by ID since version 10.
//
// A member that gets a fatal error keeps its partitions and never reads them. So a coordinator that is not available
// responds COORDINATOR_LOAD_IN_PROGRESS: librdkafka, and Java consumers before 3.9, treat COORDINATOR_NOT_AVAILABLE as
// fatal. Each partition gets the error, too, since aiokafka and sarama check only those.
//
// On NOT_COORDINATOR every client looks for the coordinator, but librdkafka repeats the request only if a partition has
// UNSTABLE_OFFSET_COMMIT. So partitions have that error since version 9, which clients that check only partitions do
// not use.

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
    /// Since this version all clients check the error of the group before those of the partitions.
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
        } done: { groups in
            call.respond(OffsetFetchResponse { $0.groups = groups })
        }
    }

    private static func failed(_ requested: RequestedGroup, error: CoordinatorError, version: Int16) -> GroupResult {
        let code = error == .notAvailable ? .coordinatorLoadInProgress : error.code
        let isUnstable = code == .notCoordinator && version >= firstVersionThatChecksGroupFirst
        return .error(requested, code: code, partitionCode: isUnstable ? .unstableOffsetCommit : code)
    }

    /// Requests the offsets of one group from its coordinator. Topics with an unknown ID get their error here.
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
        let named = known
        call.submitToCoordinator(of: requested.groupId) { core, token, moment in
            core.fetchOffsets(named, requiresStable: requiresStable, token: token, moment: moment)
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
