// ListGroups and DescribeGroups for the groups that this node coordinates; nothing is forwarded to other brokers.
// ListGroups merges the lists of all local coordinators, one per `__consumer_offsets` partition that this node leads.
// DescribeGroups reports errors per group.

import CoordinatorKit
import CoordinatorRuntime
import Groups
import KafkaProtocol

enum ListGroupsHandler {
    static func handle(_ request: ListGroupsRequest, call: Call) {
        call.shard.groups.submitToAll({ $0.listGroups(request, token: $1, moment: $2) }) { outcome in
            switch outcome {
            case .success(let parts):
                call.respond(
                    ListGroupsResponse { $0.groups = parts.flatMap(\.groups).sorted { $0.groupId < $1.groupId } })
            case .failure(let error): call.respond(ListGroupsResponse { $0.errorCode = error.code })
            }
        }
    }
}

enum DescribeGroupsHandler {
    static func handle(_ request: DescribeGroupsRequest, call: Call) {
        let client = call.groupClient()
        call.describeGroups(request.groups, withOperations: request.includeAuthorizedOperations) {
            $0.describeGroup($1, client: client, token: $2, moment: $3)
        } completion: { groups in
            call.respond(DescribeGroupsResponse { $0.groups = groups })
        }
    }
}
