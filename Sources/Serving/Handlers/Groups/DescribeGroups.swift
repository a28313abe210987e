// ListGroups and DescribeGroups: the coordinator of each group handles its part of the request.

import Coordination
import Coordinators
import Groups
import WireProtocol

enum ListGroupsHandler {
    static func handle(_ request: ListGroupsRequest, _ call: Call) {
        call.shard.groups.askAll({ $0.listGroups(request, $1, $2) }) { outcome in
            switch outcome {
            case .success(let parts):
                call.answer(ListGroupsResponse { $0.groups = parts.flatMap(\.groups).sorted { $0.groupId < $1.groupId } })
            case .failure(let error): call.answer(ListGroupsResponse { $0.errorCode = error.code })
            }
        }
    }
}

enum DescribeGroupsHandler {
    static func handle(_ request: DescribeGroupsRequest, _ call: Call) {
        let client = call.groupClient()
        call.describeGroups(request.groups, withOperations: request.includeAuthorizedOperations) {
            $0.describeGroup($1, client, $2, $3)
        } done: { groups in
            call.answer(DescribeGroupsResponse { $0.groups = groups })
        }
    }
}
