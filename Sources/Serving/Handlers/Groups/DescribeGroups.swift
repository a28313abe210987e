// ListGroups and DescribeGroups: the coordinator of each group handles its part of the request.

import Coordination
import Groups
import WireProtocol

enum ListGroupsHandler {
    static func handle(_ request: ListGroupsRequest, _ call: Call) {
        call.shard.runOnAllCoordinators(GroupCoordinator.self, { core, token, moment in core.listGroups(request, token, moment) }) {
            outcomes in
            var response = ListGroupsResponse()
            for outcome in outcomes {
                switch outcome {
                case .success(.listGroups(let part)): response.groups += part.groups
                case .success, .failure(.notCoordinator): break
                case .failure(let error): response.errorCode = error.code
                }
            }
            if response.errorCode.isError { response.groups = [] }
            response.groups.sort { $0.groupId < $1.groupId }
            call.answer(response)
        }
    }
}

enum DescribeGroupsHandler {
    private typealias Described = DescribeGroupsResponse.DescribedGroup

    static func handle(_ request: DescribeGroupsRequest, _ call: Call) {
        let operations = request.includeAuthorizedOperations ? AuthorizedOperations.group : Int32.min
        let client = call.groupClient()
        GroupResponseCollector<Described>.collect(request.groups.count, call) { index in
            failed(request.groups[index], .invalidRequest)
        } request: { index, add in
            let groupId = request.groups[index]
            call.sendToCoordinator(groupId) { core, token, moment in
                core.describeGroup(groupId, client, token, moment)
            } then: { outcome in
                switch outcome {
                case .success(.describeGroup(var described)):
                    if !described.errorCode.isError { described.authorizedOperations = operations }
                    add(described)
                case .success: call.failWithMismatchedResult()
                case .failure(let error): add(failed(groupId, error.code))
                }
            }
        } done: { groups in
            call.answer(DescribeGroupsResponse { $0.groups = groups })
        }
    }

    private static func failed(_ groupId: String, _ code: ErrorCode) -> Described {
        Described {
            $0.groupId = groupId
            $0.errorCode = code
        }
    }
}
