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
    private typealias Described = DescribeGroupsResponse.DescribedGroup

    static func handle(_ request: DescribeGroupsRequest, _ call: Call) {
        let operations = request.includeAuthorizedOperations ? AuthorizedOperations.group : Int32.min
        let client = call.groupClient()
        GroupResponseCollector<Described>.collect(request.groups.count, call) { index in
            Described(refusing: request.groups[index], .invalidRequest)
        } request: { index, add in
            let groupId = request.groups[index]
            call.askCoordinator(of: groupId) { core, token, moment in
                core.describeGroup(groupId, client, token, moment)
            } then: { outcome in
                switch outcome {
                case .success(var described):
                    if !described.errorCode.isError { described.authorizedOperations = operations }
                    add(described)
                case .failure(let error): add(Described(refusing: groupId, error.code))
                }
            }
        } done: { groups in
            call.answer(DescribeGroupsResponse { $0.groups = groups })
        }
    }
}
