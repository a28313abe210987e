// ShareGroupHeartbeat and ShareGroupDescribe (KIP-932), which run on the group's coordinator on this node. If a
// heartbeat finds partitions without share state, the handler starts initializing them after it has responded, and does
// not wait for the result.

import Basics
import ClusterImage
import CoordinatorRuntime
import Environment
import Groups
import KafkaProtocol
import MetadataService
import ReplicaManagement
import ShareGroups

enum ShareGroupHeartbeatHandler {
    static func handle(_ request: ShareGroupHeartbeatRequest, call: Call) {
        guard call.shard.shares.isEnabled else { return fail(.unsupportedVersion, call: call) }
        // Reject joins (epoch 0) while some node's release lacks share groups. Existing members may stay.
        if request.memberEpoch == 0, let error = call.shard.node.error(without: .shareGroups) {
            return fail(error.code, call: call, message: error.text)
        }
        let client = call.groupClient()
        call.shard.groups.submit(request.groupId) { coordinator, token, moment in
            coordinator.shareGroupHeartbeat(request, client: client, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(let reply):
                call.respond(reply.response)
                if let initialization = reply.initialization {
                    call.shard.shares.initializer.initialize(initialization) { _ in }
                }
            case .failure(let error): fail(error.code, call: call)
            }
        }
    }

    private static func fail(_ code: ErrorCode, call: Call, message: String? = nil) {
        call.respond(
            ShareGroupHeartbeatResponse {
                $0.errorCode = code
                $0.errorMessage = message
            })
    }
}

enum ShareGroupDescribeHandler {
    static func handle(_ request: ShareGroupDescribeRequest, call: Call) {
        let withOperations = request.includeAuthorizedOperations
        let isEnabled = call.shard.shares.isEnabled
        call.describeGroups(
            request.groupIds, withOperations: withOperations, isEnabled: isEnabled, includesErrorMessage: true
        ) {
            $0.describeShareGroup($1, token: $2, moment: $3)
        } completion: { groups in
            call.respond(ShareGroupDescribeResponse { $0.groups = groups })
        }
    }
}
