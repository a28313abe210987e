// Handlers for the consumer group protocol (KIP-848): ConsumerGroupHeartbeat and ConsumerGroupDescribe. Each runs the
// request on the group's coordinator on this node. A heartbeat reply may include a lease, which lets the connection
// answer identical heartbeats from a cache while the lease is valid.

import ClusterImage
import Configuration
import CoordinatorRuntime
import Groups
import KafkaProtocol
import MetadataService
import ReplicaManagement

/// Whether the cluster has the feature and this node's configuration allows the protocol.
private func servesConsumerGroups(_ shard: Shard) -> Bool {
    shard.view.image.level(of: "group.version") >= 1
        && shard.node.configuration[BrokerKeys.groupCoordinatorRebalanceProtocols].contains("consumer")
}

enum ConsumerGroupHeartbeatHandler {
    static func handle(_ request: ConsumerGroupHeartbeatRequest, call: Call) {
        guard servesConsumerGroups(call.shard) else { return fail(.unsupportedVersion, call: call) }
        let client = call.groupClient(isNew: request.memberId.isEmpty)
        call.submitToCoordinator(of: request.groupId) { coordinator, token, moment in
            coordinator.leasedHeartbeat(request, client: client, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(let reply): call.respond(reply.response, cachedUnder: reply.lease)
            case .failure(let error): fail(error.code, call: call)
            }
        }
    }

    private static func fail(_ code: ErrorCode, call: Call) {
        call.respond(ConsumerGroupHeartbeatResponse { $0.errorCode = code })
    }
}

enum ConsumerGroupDescribeHandler {
    static func handle(_ request: ConsumerGroupDescribeRequest, call: Call) {
        call.describeGroups(
            request.groupIds, withOperations: request.includeAuthorizedOperations,
            isEnabled: servesConsumerGroups(call.shard)
        ) {
            $0.describeConsumerGroup($1, token: $2, moment: $3)
        } completion: { groups in
            call.respond(ConsumerGroupDescribeResponse { $0.groups = groups })
        }
    }
}
