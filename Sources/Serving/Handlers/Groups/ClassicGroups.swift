// JoinGroup, SyncGroup, Heartbeat and LeaveGroup: the requests of members of classic groups to their coordinator.

import Coordination
import Groups
import WireProtocol

enum JoinGroupHandler {
    /// The first version that allows a null protocol name.
    private static let firstVersionWithNullProtocol: Int16 = 7

    static func handle(_ request: JoinGroupRequest, _ call: Call) {
        let client = call.groupClient(isNew: request.memberId.isEmpty)
        call.sendToCoordinator(request.groupId, waitsForMembers: true) { core, token, moment in
            core.joinGroup(request, client, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.joinGroup(let response)): respond(response, call)
            case .success: call.failWithMismatchedResult()
            case .failure(let error): respond(.error(request.memberId, error.code), call)
            }
        }
    }

    private static func respond(_ response: JoinGroupResponse, _ call: Call) {
        var response = response
        if call.version < firstVersionWithNullProtocol { response.protocolName = response.protocolName ?? "" }
        call.answer(response)
    }
}

enum SyncGroupHandler {
    /// The first version in which members name their protocol.
    private static let firstVersionWithProtocolName: Int16 = 5

    static func handle(_ request: SyncGroupRequest, _ call: Call) {
        if call.version >= firstVersionWithProtocolName, request.protocolType == nil || request.protocolName == nil {
            return call.answer(SyncGroupResponse { $0.errorCode = .inconsistentGroupProtocol })
        }
        call.sendToCoordinator(request.groupId, waitsForMembers: true) { core, token, moment in
            core.syncGroup(request, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.syncGroup(let response)): call.answer(response)
            case .success: call.failWithMismatchedResult()
            // The coordinator has lost the rebalance, so all members must join again. Most clients do not expect
            // COORDINATOR_LOAD_IN_PROGRESS here.
            case .failure(.loading): call.answer(SyncGroupResponse { $0.errorCode = .rebalanceInProgress })
            case .failure(let error): call.answer(SyncGroupResponse { $0.errorCode = error.code })
            }
        }
    }
}

enum HeartbeatHandler {
    static func handle(_ request: HeartbeatRequest, _ call: Call) {
        call.sendToCoordinator(request.groupId) { core, token, moment in
            core.leasedHeartbeat(request, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.heartbeat(let response)): call.answer(response)
            case .success(.leased(.heartbeat(let response), let lease)): call.answer(response, repeatedBy: lease)
            case .success: call.failWithMismatchedResult()
            // The sessions of the members begin when the group is loaded, so no member can have missed a heartbeat yet.
            case .failure(.loading): call.answer(HeartbeatResponse())
            case .failure(let error): call.answer(HeartbeatResponse { $0.errorCode = error.code })
            }
        }
    }
}

enum LeaveGroupHandler {
    static func handle(_ request: LeaveGroupRequest, _ call: Call) {
        let client = call.groupClient()
        call.sendToCoordinator(request.groupId) { core, token, moment in
            core.leaveGroup(request, client, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.leaveGroup(let response)): call.answer(response)
            case .success: call.failWithMismatchedResult()
            case .failure(let error): call.answer(LeaveGroupResponse { $0.errorCode = error.code })
            }
        }
    }
}
