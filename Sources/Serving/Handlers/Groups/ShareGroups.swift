// ShareGroupHeartbeat and ShareGroupDescribe.

import Basics
import ClusterImage
import Coordinators
import Environment
import Groups
import Metadata
import Replicas
import Shares
import WireProtocol

enum ShareGroupHeartbeatHandler {
    static func handle(_ request: ShareGroupHeartbeatRequest, _ call: Call) {
        guard call.shard.shares.isServed else { return fail(.unsupportedVersion, call) }
        // Members stay until they leave.
        if request.memberEpoch == 0, let error = call.shard.node.error(without: .shareGroups) {
            return fail(error.code, call, error.text)
        }
        let client = call.groupClient()
        call.shard.groups.ask(request.groupId) { core, token, moment in
            core.shareGroupHeartbeat(request, client, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(let reply):
                call.answer(reply.response)
                if let initialization = reply.initialization { call.shard.shares.starts.begin(initialization) { _ in } }
            case .failure(let error): fail(error.code, call)
            }
        }
    }

    private static func fail(_ code: ErrorCode, _ call: Call, _ message: String? = nil) {
        call.answer(
            ShareGroupHeartbeatResponse {
                $0.errorCode = code
                $0.errorMessage = message
            })
    }
}

enum ShareGroupDescribeHandler {
    static func handle(_ request: ShareGroupDescribeRequest, _ call: Call) {
        let (withOperations, isServed) = (request.includeAuthorizedOperations, call.shard.shares.isServed)
        call.describeGroups(request.groupIds, withOperations: withOperations, isServed: isServed, isExplained: true) {
            $0.describeShareGroup($1, $2, $3)
        } done: { groups in
            call.answer(ShareGroupDescribeResponse { $0.groups = groups })
        }
    }
}
