// OffsetFetch: the committed offsets of groups. Requests name one group before version 8 and several since then; they name
// topics by id since version 10.
//
// A member that gets a final error keeps its partitions and never reads them. So a coordinator that is not available responds
// COORDINATOR_LOAD_IN_PROGRESS: librdkafka, and Java consumers before 3.9, treat COORDINATOR_NOT_AVAILABLE as final. Each
// partition gets the error, too, since aiokafka and sarama check only those.
//
// On NOT_COORDINATOR every client looks for the coordinator, but librdkafka repeats the request only if a partition has
// UNSTABLE_OFFSET_COMMIT. So partitions have that error since version 9, which clients that check only partitions do not use.

import Authorization
import Basics
import Coordination
import Coordinators
import Groups
import Replicas
import WireProtocol

enum OffsetFetchHandler {
    private typealias RequestedGroup = OffsetFetchRequest.OffsetFetchRequestGroup
    private typealias GroupResult = OffsetFetchResponse.OffsetFetchResponseGroup

    private static let firstVersionWithGroups: Int16 = 8
    private static let firstVersionWithTopicIds: Int16 = 10
    /// Since this version all clients check the error of the group before those of the partitions.
    private static let firstVersionThatChecksGroupFirst: Int16 = 9

    static func handle(_ request: OffsetFetchRequest, _ call: Call) {
        guard call.version >= firstVersionWithGroups else {
            return fetch(request.onlyGroup, request.requireStable, call) {
                call.answer(OffsetFetchResponse(only: $0, version: call.version))
            }
        }
        GroupResponseCollector<GroupResult>.collect(request.groups, call) {
            .error($0, $1)
        } request: { group, add in
            fetch(group, request.requireStable, call, then: add)
        } done: { groups in
            call.answer(OffsetFetchResponse { $0.groups = groups })
        }
    }

    private static func failed(_ requested: RequestedGroup, _ error: CoordinatorError, _ version: Int16) -> GroupResult {
        let code = error == .notAvailable ? .coordinatorLoadInProgress : error.code
        let isUnstable = code == .notCoordinator && version >= firstVersionThatChecksGroupFirst
        return .error(requested, code, ofPartitions: isUnstable ? .unstableOffsetCommit : code)
    }

    /// Requests the offsets of one group from its coordinator. Topics with an unknown id get their error here.
    private static func fetch(
        _ requested: RequestedGroup, _ requiresStable: Bool, _ call: Call, then: @escaping (GroupResult) -> Void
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
        call.askCoordinator(of: requested.groupId) { core, token, moment in
            core.fetchOffsets(named, requiresStable: requiresStable, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(var found):
                if call.version >= firstVersionWithTopicIds { found.topics.removeAll { $0.topicId == .zero } }
                if !found.errorCode.isError { found.topics = unknownTopics + found.topics }
                then(found)
            case .failure(let error): then(failed(requested, error, call.version))
            }
        }
    }
}
