// DeleteGroups for groups of all kinds. Of a share group, the states at the share coordinator go first.

import Coordination
import Coordinators
import Groups
import Shares
import WireProtocol

enum DeleteGroupsHandler {
    private typealias Result = DeleteGroupsResponse.DeletableGroupResult

    static func handle(_ request: DeleteGroupsRequest, _ call: Call) {
        var seen: Set<String> = []
        let names = request.groupsNames.filter { seen.insert($0).inserted }
        GroupResponseCollector<Result>.collect(names, call) {
            Result(refusing: $0, $1)
        } request: { groupId, add in
            delete(groupId, call, then: add)
        } done: { results in
            call.answer(DeleteGroupsResponse { $0.results = results })
        }
    }

    private static func delete(_ groupId: String, _ call: Call, isLastTry: Bool = false, then add: @escaping (Result) -> Void) {
        call.shard.groups.ask(groupId) { core, token, moment in
            core.deleteGroup(groupId, token, moment)
        } then: { outcome in
            switch outcome {
            case .success(.finished(let code)): add(Result(refusing: groupId, code))
            case .success(.needsDeletionOfStates(let partitions)):
                guard !isLastTry else { return add(Result(refusing: groupId, .nonEmptyGroup)) }
                call.waitsForOthers()
                call.shard.shares.starts.delete(partitions, of: groupId) { codes in
                    if let code = codes.values.first(where: \.isError) { return add(Result(refusing: groupId, code)) }
                    delete(groupId, call, isLastTry: true, then: add)
                }
            case .failure(let error): add(Result(refusing: groupId, error.code))
            }
        }
    }
}
