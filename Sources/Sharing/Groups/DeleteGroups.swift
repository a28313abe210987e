// DeleteGroups for groups of all kinds. Of a share group, the states at the share coordinator go first.

import Coordination
import Groups
import Serving
import WireProtocol

enum DeleteGroupsHandler {
    private typealias Result = DeleteGroupsResponse.DeletableGroupResult

    static func handle(_ request: DeleteGroupsRequest, _ call: Call) {
        var seen: Set<String> = []
        let names = request.groupsNames.filter { seen.insert($0).inserted }
        GroupResponseCollector<Result>.collect(names.count, call) { index in
            failed(names[index], .invalidRequest)
        } request: { index, add in
            delete(names[index], call, then: add)
        } done: { results in
            call.answer(DeleteGroupsResponse { $0.results = results })
        }
    }

    private static func delete(_ groupId: String, _ call: Call, isLastTry: Bool = false, then add: @escaping (Result) -> Void) {
        call.shard.askGroupCoordinator(groupId) { core, token, moment in
            core.deleteGroup(groupId, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.deleteGroup(let result)): add(result)
            // The states of a share group go first.
            case .success(.shareDeletion(.none, let partitions)) where !isLastTry:
                call.waitsForOthers()
                call.shard.deleteShareStates(of: groupId, partitions) { codes in
                    if let code = codes.values.first(where: \.isError) { return add(failed(groupId, code)) }
                    delete(groupId, call, isLastTry: true, then: add)
                }
            case .success(.shareDeletion(let code, _)): add(failed(groupId, code.isError ? code : .nonEmptyGroup))
            case .success: call.failWithMismatchedResult()
            case .failure(let error): add(failed(groupId, error.code))
            }
        }
    }

    private static func failed(_ groupId: String, _ code: ErrorCode) -> Result {
        Result {
            $0.groupId = groupId
            $0.errorCode = code
        }
    }
}
