// Handlers for the classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup. Each runs the request on the
// group's coordinator on this node and maps coordinator errors for the client. A heartbeat reply may include a lease,
// which lets the connection answer identical heartbeats from a cache while the lease is valid.

import CoordinatorKit
import CoordinatorRuntime
import Groups
import KafkaProtocol

enum JoinGroupHandler {
    /// The first version that allows a null protocol name.
    private static let firstVersionWithNullProtocol: Int16 = 7

    static func handle(_ request: JoinGroupRequest, call: Call) {
        let client = call.groupClient(isNew: request.memberId.isEmpty)
        call.submitToCoordinator(of: request.groupId, waitsForMembers: true) { coordinator, token, moment in
            coordinator.joinGroup(request, client: client, token: token, moment: moment)
        } completion: { outcome in
            var response = outcome.reply { .error(request.memberId, code: $0) }
            if call.version < firstVersionWithNullProtocol { response.protocolName = response.protocolName ?? "" }
            call.respond(response)
        }
    }
}

enum SyncGroupHandler {
    /// The first version that requires the protocol type and name.
    private static let firstVersionWithProtocolName: Int16 = 5

    static func handle(_ request: SyncGroupRequest, call: Call) {
        if call.version >= firstVersionWithProtocolName, request.protocolType == nil || request.protocolName == nil {
            return call.respond(SyncGroupResponse { $0.errorCode = .inconsistentGroupProtocol })
        }
        call.submitToCoordinator(of: request.groupId, waitsForMembers: true) { coordinator, token, moment in
            coordinator.syncGroup(request, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(let response): call.respond(response)
            // The rebalance state was lost in the failover, so all members must rejoin. Most clients do not expect
            // COORDINATOR_LOAD_IN_PROGRESS here.
            case .failure(.loading): call.respond(SyncGroupResponse { $0.errorCode = .rebalanceInProgress })
            case .failure(let error): call.respond(SyncGroupResponse { $0.errorCode = error.code })
            }
        }
    }
}

enum HeartbeatHandler {
    static func handle(_ request: HeartbeatRequest, call: Call) {
        call.submitToCoordinator(of: request.groupId) { coordinator, token, moment in
            coordinator.leasedHeartbeat(request, token: token, moment: moment)
        } completion: { outcome in
            switch outcome {
            case .success(let reply): call.respond(reply.response, cachedUnder: reply.lease)
            // Report success: session timers start only after loading, so no member can have missed a heartbeat.
            case .failure(.loading): call.respond(HeartbeatResponse())
            case .failure(let error): call.respond(HeartbeatResponse { $0.errorCode = error.code })
            }
        }
    }
}

enum LeaveGroupHandler {
    static func handle(_ request: LeaveGroupRequest, call: Call) {
        let client = call.groupClient()
        call.submitToCoordinator(of: request.groupId) { coordinator, token, moment in
            coordinator.leaveGroup(request, client: client, token: token, moment: moment)
        } completion: { outcome in
            call.respond(outcome.reply { code in LeaveGroupResponse { $0.errorCode = code } })
        }
    }
}
