// Handlers for Kafka Streams groups (KIP-1071): StreamsGroupHeartbeat, StreamsGroupDescribe and
// StreamsGroupTopologyDescriptionUpdate.

import Authorization
import Basics
import ClusterImage
import Configuration
import CoordinatorRuntime
import Groups
import KafkaProtocol
import MetadataService
import ReplicaManagement

/// Returns an error message if streams groups are disabled on this node.
private func streamsError(_ shard: Shard) -> String? {
    guard shard.view.image.level(of: "streams.version") >= 1 else {
        return "Streams groups are disabled in this cluster. Upgrade the streams.version feature to 1."
    }
    guard shard.node.configuration[BrokerKeys.groupCoordinatorRebalanceProtocols].contains("streams") else {
        return "Streams groups are disabled on this broker. Add streams to group.coordinator.rebalance.protocols."
    }
    return nil
}

enum StreamsGroupHeartbeatHandler {
    private static let creationTimeout: Duration = .seconds(10)

    /// Responds without waiting for missing internal topics to be created. The reply may include a lease, which lets
    /// the connection answer identical heartbeats from a cache.
    static func handle(_ request: StreamsGroupHeartbeatRequest, call: Call) {
        if let text = streamsError(call.shard) { return fail(.unsupportedVersion, call: call, message: text) }
        // Reject joins (epoch 0) while some node's release lacks streams groups. Existing members may stay.
        if request.memberEpoch == 0, let error = call.shard.node.error(without: .streamsGroups) {
            return fail(error.code, call: call, message: error.text)
        }
        let client = call.groupClient()
        call.submitToCoordinator(of: request.groupId) { coordinator, token, moment in
            coordinator.streamsGroupHeartbeat(request, client: client, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(let reply):
                if !reply.topicsToCreate.isEmpty { create(reply.topicsToCreate, of: request.groupId, call: call) }
                call.respond(reply.response, cachedUnder: reply.lease)
            case .failure(let error): fail(error.code, call: call)
            }
        }
    }

    /// Creates internal topics through the controller on the client's behalf, and reports failures to the coordinator.
    private static func create(_ topics: [CreateTopicsRequest.CreatableTopic], of groupId: String, call: Call) {
        let shard = call.shard
        let client = RequestingClient(of: call, version: CreateTopicsRequest.versions.upperBound)
        let request = CreateTopicsRequest { $0.topics = topics }
        shard.node.sendToController(request, of: client, timeout: creationTimeout, on: call.loop) { result in
            let response = (try? result.get()) ?? request.errorResponse(.requestTimedOut)
            // TOPIC_ALREADY_EXISTS only means that this node's metadata is behind.
            let failures = response.topics.filter { $0.errorCode.isError && $0.errorCode != .topicAlreadyExists }
                .map { (topic: $0.name, reason: $0.errorMessage ?? $0.errorCode.message) }
            shard.groups.submit(groupId) { coordinator, token, _ in
                coordinator.endTopicCreation(of: groupId, failures: failures, token: token)
            } completion: { _ in
            }
        }
    }

    private static func fail(_ code: ErrorCode, call: Call, message: String? = nil) {
        call.respond(
            StreamsGroupHeartbeatResponse {
                $0.errorCode = code
                $0.errorMessage = message
            })
    }
}

enum StreamsGroupDescribeHandler {
    static func handle(_ request: StreamsGroupDescribeRequest, call: Call) {
        let isEnabled = streamsError(call.shard) == nil
        call.describeGroups(request.groupIds, withOperations: request.includeAuthorizedOperations, isEnabled: isEnabled)
        {
            coordinator, id, token, _ in
            coordinator.describeStreamsGroup(
                id, wantsTopologyDescription: request.includeTopologyDescription, token: token)
        } completion: { groups in
            call.respond(StreamsGroupDescribeResponse { $0.groups = groups })
        }
    }
}

enum TopologyDescriptionHandler {
    /// Responds as Kafka does without a topology description plug-in. Heartbeat responses never request a description.
    static func handle(_ request: StreamsGroupTopologyDescriptionUpdateRequest, call: Call) {
        call.respond(
            StreamsGroupTopologyDescriptionUpdateResponse {
                $0.errorCode = .unsupportedVersion
                $0.errorMessage = "The broker has no streams group topology description plugin configured."
            })
    }
}
